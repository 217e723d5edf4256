"""Files of a node's state directory: SQLite databases, files with secrets, and their permission errors."""
