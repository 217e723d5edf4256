"""Optional features of rooms, one in each folder. `catalog.py` registers them with a node. Does no I/O."""
