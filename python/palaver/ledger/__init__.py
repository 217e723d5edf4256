"""Persistent storage of bans, token revocations, invitations, and rooms that were configured in advance ("prepared rooms").

The members that an authority has admitted to a cluster are stored elsewhere (palaver.gossip.authority).
"""

from palaver.ledger.memory import MemoryBanStorage as MemoryBanStorage
from palaver.ledger.sqlite import SqliteBanStorage as SqliteBanStorage
