"""Files of a node's state directory: SQLite databases, files with secrets, format versions, and unreadable files."""
