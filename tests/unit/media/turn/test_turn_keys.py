"""Keys and revocations of the built-in TURN servers."""

from harness.processes.settings import node_settings
from palaver.cluster.rooms.wire import TurnKey
from palaver.media.turn.credentials import MAX_KEYS, TurnCredentials, key_id
from palaver.records.ledger import MemoryBanStorage
from palaver.records.replicated_store import ReplicatedEntryStore
from palaver.settings import LiveSettings

NOW, TTL = 1_800_000_000.0, 600.0


def new_store():
    return ReplicatedEntryStore(MemoryBanStorage().entries, LiveSettings(node_settings()), lambda: NOW)


def issuer(store=None):
    credentials = TurnCredentials(new_store() if store is None else store)
    credentials.add_key(TurnKey(5.0, b"first"))
    return credentials


def expiry(credentials, now=NOW, seconds=TTL):
    return int(credentials.issue("garden", "ann", now, seconds)[0].partition(":")[0])


def test_oldest_key_signs_and_is_never_dropped():
    credentials, oldest = issuer(), TurnKey(1.0, b"oldest")
    credentials.add_key(oldest)
    for number in range(2 * MAX_KEYS):
        credentials.add_key(TurnKey(9.0, b"%d" % number))
    assert credentials.key == oldest
    assert key_id(oldest) in credentials.accepted
    assert len(credentials.accepted) == MAX_KEYS


def test_each_revocation_covers_earlier_credentials_and_spares_later_ones_within_one_second():
    credentials = issuer()
    for identity in ("ann", None, "ann", "ann", None):
        before = expiry(credentials)
        revocation = credentials.revoke("garden", identity, NOW, TTL)
        assert before <= revocation.until < expiry(credentials)


def test_revocation_covers_credentials_from_before_their_lifetime_was_shortened():
    credentials = issuer()
    assert expiry(credentials, seconds=43_200) <= credentials.revoke("garden", "ann", NOW, TTL).until


def test_revocation_that_covers_more_wins_over_a_later_one_of_another_node():
    here, there = new_store(), new_store()
    longer = issuer(here).revoke("garden", "ann", NOW, 2 * TTL)
    issuer(there).revoke("garden", "ann", NOW + 1, TTL)
    here.apply_replicated(there.records())
    there.apply_replicated(here.records())
    assert issuer(here).list_revocations(NOW) == issuer(there).list_revocations(NOW) == [longer]
    assert issuer(here).list_revocations(NOW + 3 * TTL) == []
