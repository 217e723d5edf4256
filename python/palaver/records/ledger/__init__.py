"""Persistent storage of bans, token revocations, invitations, and rooms that were configured in advance ("prepared rooms").

The members that an authority has admitted to a cluster are stored elsewhere (palaver.cluster.membership.authority).
"""

from palaver.records.ledger.memory import MemoryBanStorage as MemoryBanStorage
from palaver.records.ledger.sqlite import SqliteBanStorage as SqliteBanStorage
