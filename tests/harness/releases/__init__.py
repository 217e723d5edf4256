"""Wheels, first runs and earlier releases, and the programs that tests run in those installations."""
