"""Pytest plugins, markers and timeouts, which select and run the tests."""
