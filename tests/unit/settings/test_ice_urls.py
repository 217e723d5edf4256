import pytest

from harness.inputs.ice_urls import RIGHT, WRONG
from palaver.settings import Override, read


def problems(path: str, *urls: str) -> list[str]:
    secret = Override("--set", "media.turn_secret", "x")
    return [str(problem) for problem in read(overrides=[Override("--set", path, list(urls)), secret])[1]]


@pytest.mark.parametrize("path", ["media.ice_servers", "media.turn_servers"])
def test_valid_ice_server_urls_are_accepted(path: str) -> None:
    assert problems(path, *RIGHT) == []


@pytest.mark.parametrize(("url", "meant"), WRONG.items())
def test_invalid_ice_server_url_is_refused_with_a_suggestion(url: str, meant: str | None) -> None:
    (found,) = problems("media.ice_servers", RIGHT[0], url)
    assert found.startswith("--set: media.ice_servers must be stun:host[:port] or turn:host[:port]")
    assert found.endswith(f"not {url!r}" + (f"; did you mean {meant}?" if meant else ""))


def test_bare_host_in_turn_servers_gets_a_turn_url_suggestion() -> None:
    assert problems("media.turn_servers", "a.example")[0].endswith("did you mean turn:a.example?")
