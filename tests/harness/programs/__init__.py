"""Builds and runs of other programs: those of the manual and of tools/, Go modules, npm projects and Python packages."""
