"""List of the requirements of the installed palaver, one per line: python needs.py "EXTRA …" "PACKAGE TO LEAVE OUT …"."""

import re
import sys
from importlib.metadata import requires

extras, without = (each.split() for each in sys.argv[1:])
for requirement in requires("palaver-rtc") or ():
    needed, _, marker = requirement.partition(";")
    extra = re.search(r"extra == ['\"](.+?)['\"]", marker)
    if (extra is None or extra[1] in extras) and re.split(r"[^\w.-]", needed)[0] not in without:
        print(needed.strip())
