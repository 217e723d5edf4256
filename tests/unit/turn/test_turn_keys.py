"""Keys and revocations of the built-in TURN servers."""

from palaver.sharing.wire import TurnKey
from palaver.turn.credentials import MAX_KEYS, MAX_REVOCATIONS, TurnCredentials, key_id

NOW, TTL = 1_800_000_000.0, 600.0


def issuer():
    credentials = TurnCredentials()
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
        (revocation,) = credentials.add_revocations([credentials.make_revocation("garden", identity, NOW, TTL)], NOW)
        assert before <= revocation.until < expiry(credentials)


def test_revocation_covers_credentials_from_before_their_lifetime_was_shortened():
    credentials = issuer()
    assert expiry(credentials, seconds=43_200) <= credentials.make_revocation("garden", "ann", NOW, TTL).until


def test_revocations_are_bounded_and_apply_once():
    credentials = issuer()
    many = [credentials.make_revocation("garden", str(number), NOW, TTL) for number in range(MAX_REVOCATIONS + 1)]
    credentials.add_revocations(many, NOW)
    assert credentials.list_revocations(NOW) == many[1:]
    assert credentials.add_revocations(many[-1:], NOW) == []
    assert credentials.list_revocations(NOW + 2 * TTL) == []
