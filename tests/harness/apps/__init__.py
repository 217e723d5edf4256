"""Applications that embed a node, authorize its joins or receive its events, and their web servers."""
