"""List of the installed Debian packages that none of the given packages needs: python surplus.py PACKAGE …"""

import re
import subprocess
import sys

ASKED = ["dpkg-query", "--show", "--showformat=${Package}\t${Provides}\t${Pre-Depends},${Depends}\n"]

needs: dict[str, list[str]] = {}
packages: dict[str, set[str]] = {}
"""Packages that provide a name, by the name used in dependencies."""
for line in subprocess.run(ASKED, capture_output=True, text=True, check=True).stdout.splitlines():
    package, provides, depends = line.split("\t")
    needs[package] = re.findall(r"(?:^|[,|])\s*([a-z0-9][a-z0-9+.-]+)", depends)
    for name in (package, *re.findall(r"(?:^|,)\s*([a-z0-9][a-z0-9+.-]+)", provides)):
        packages.setdefault(name, set()).add(package)

kept: set[str] = set()
more = set(sys.argv[1:])
while more:
    kept |= more
    more = {each for package in more for name in needs[package] for each in packages.get(name, ())} - kept
print(*sorted(needs.keys() - kept))
