"""Former name of `palaver.recording.upload`.

A running node of release 0.4.0 imports and starts this module after an upgrade has replaced its files. Such a node does not know
today's `palaver.moved`, so the name needs a file.
"""

import importlib
import runpy
import sys

if __name__ == "__main__":
    runpy.run_module("palaver.recording.upload", run_name="__main__")
else:
    sys.modules[__name__] = importlib.import_module("palaver.recording.upload")
