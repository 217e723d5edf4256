"""Normalization of untrusted strings: control characters, lone surrogates, and pasted secrets. Needs only Python."""
