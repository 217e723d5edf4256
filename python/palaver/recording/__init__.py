"""Recording of rooms: the recorder, and a node's supervision, repair, mix, upload and removal of recordings.

This file imports nothing: every node imports the supervision, and only child processes may load FFmpeg and botocore.
"""
