from palaver.gateway.client_gateway import redirect_reason, run_staggered
from unit.gateway.raw_websocket import on_uvloop

URLS = ("wss://a.example/v1", "wss://b.example/v1", "wss://c.example/v1")


def test_redirect_on_shutdown_rotates_the_order_of_alternative_node_urls() -> None:
    assert redirect_reason(URLS, 0) == "go to wss://a.example/v1 wss://b.example/v1 wss://c.example/v1"
    assert redirect_reason(URLS, 4) == "go to wss://b.example/v1 wss://c.example/v1 wss://a.example/v1"
    assert redirect_reason((), 4) == "the node shuts down"


def test_redirect_urls_that_do_not_fit_a_close_frame_are_left_out_whole() -> None:
    long = [f"wss://{name * 60}/v1" for name in "abc"]
    reason = redirect_reason([*long, "wss://short/v1"], 0)
    assert reason == f"go to {long[0]} wss://short/v1"
    assert len(reason.encode()) <= 123


@on_uvloop
async def test_staggered_disconnect_with_zero_duration_closes_clients_in_order() -> None:
    left: list[int] = []
    await run_staggered(range(5), left.append, 0.0)
    assert left == [0, 1, 2, 3, 4]


@on_uvloop
async def test_staggered_disconnect_on_shutdown_closes_every_client() -> None:
    left: list[int] = []
    await run_staggered(range(7), left.append, 0.2)
    assert sorted(left) == list(range(7))
