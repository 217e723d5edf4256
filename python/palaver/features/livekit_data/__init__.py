"""State of the LiveKit clients that get a room's messages as data packets."""
