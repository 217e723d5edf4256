"""Links between nodes: ordered message streams that report when they break."""
