"""Subsystems of a node.

The constructor of each takes finished subsystems, and creates its components from them. Its method `steps` says what those
components do when the node starts, ticks and closes (`palaver.node.lifecycle`). A component is None if the settings disable it.
`Operations` and `Clustering` in `palaver.node` are built in the same way, from all of these.
"""
