"""Records that outlast a room: bans, invitations, saved rules and ends of sessions, and their replicated stores. Does no I/O."""
