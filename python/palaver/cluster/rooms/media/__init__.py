"""Media nodes that serve rooms of other nodes."""
