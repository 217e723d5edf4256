"""Parts that know nothing of rooms or clusters: sockets, files, text, tasks, timers and the signing of tokens."""
