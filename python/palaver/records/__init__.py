"""Records that outlast a room: bans, invitations, rules, messages and ends of sessions, and their stores. Does no I/O."""
