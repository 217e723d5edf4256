"""Mixing of a recording's files into one MP4, OGG or MP3 file."""
