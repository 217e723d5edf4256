"""Rules of a room: their kinds, and the class `RoomRules` that changes them."""
