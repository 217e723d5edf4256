from palaver.gateway.keepalive import CHECKS_PER_PING, KeepaliveAction, keepalive_action


def test_silent_client_is_pinged_each_interval_and_disconnected_after_2_5_intervals() -> None:
    assert CHECKS_PER_PING == 2
    course = [keepalive_action(beats) for beats in range(7)]
    assert course == [
        KeepaliveAction.NONE,
        KeepaliveAction.NONE,
        KeepaliveAction.PING,
        KeepaliveAction.NONE,
        KeepaliveAction.PING,
        KeepaliveAction.CLOSE,
        KeepaliveAction.CLOSE,
    ]
