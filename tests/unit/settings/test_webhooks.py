"""Names of webhook receivers, which are distinct and contain no secrets."""

from palaver.settings.groups import receiver_names


def test_webhook_receiver_is_named_by_host_and_numbered_if_ambiguous() -> None:
    urls = (
        "https://hooks.example.org/palaver?key=secret",
        "http://user:secret@127.0.0.1:1/secret",
        "http://127.0.0.1:2/secret",
        "http://[::1/",
    )
    assert list(receiver_names(urls).values()) == ["hooks.example.org", "127.0.0.1 #2", "127.0.0.1 #3", "#4"]
