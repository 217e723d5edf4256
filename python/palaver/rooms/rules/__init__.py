"""Rules of a room: their values, their kinds, and the class `RoomRules` that changes them."""
