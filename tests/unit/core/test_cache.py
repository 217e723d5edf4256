from palaver.core import MessageCache


def test_gossip_deduplication_cache_treats_text_as_its_utf8_bytes() -> None:
    cache = MessageCache(10)
    cache.track("ü")
    assert "ü".encode() in cache
    assert bytearray("ü".encode()) in cache
