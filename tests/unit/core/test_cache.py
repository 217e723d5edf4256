from palaver.core import MessageCache


def test_gossip_deduplication_cache_treats_text_as_its_utf8_bytes() -> None:
    cache = MessageCache(10)
    cache.track("ü")
    assert "ü".encode() in cache
    assert bytearray("ü".encode()) in cache


def test_cache_tells_apart_ids_that_differ_only_in_their_length_or_in_one_bit() -> None:
    ids = {bytes(length) + end for length in range(140) for end in (b"", b"\1", b"\1\0", b"\0\0\0\1")}
    ids |= {(1 << bit).to_bytes(length) for length in (3, 16, 126, 127, 128, 129) for bit in range(8 * length)}
    cache = MessageCache()
    assert all(cache.track_many(list(ids)))
    assert all(map(cache.is_duplicate, ids))
