"""Recordings of a room, as far as the room knows them. `palaver.recording` runs the recorders."""
