"""Histories of the shipped TypeScript and Python clients at a simulated cluster, and the judge of the clients' laws."""
