"""Chromium and Firefox, and the pages and calls that tests run in them."""
