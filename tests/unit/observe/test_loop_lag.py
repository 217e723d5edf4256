import pytest

from palaver.observe import LoopLag


def test_event_loop_lag_is_zero_when_timers_fire_on_time() -> None:
    lag = LoopLag(0.05)
    for _ in range(100):
        lag.record_tick(0.05)
    assert (lag.seconds, lag.longest) == (0.0, 0.0)


def test_event_loop_lag_weights_a_single_stall_by_its_length_and_then_decays() -> None:
    lag = LoopLag(0.05)
    assert lag.record_tick(2.05) == pytest.approx(2.0 * (1 - 0.1287), rel=0.01)
    for _ in range(100):  # five seconds
        lag.record_tick(0.05)
    assert lag.seconds < 0.02
    assert lag.longest == pytest.approx(2.0)


def test_smoothed_event_loop_lag_converges_to_a_constant_delay() -> None:
    lag = LoopLag(0.05)
    for _ in range(100):
        lag.record_tick(0.35)
    assert lag.seconds == pytest.approx(0.3)
