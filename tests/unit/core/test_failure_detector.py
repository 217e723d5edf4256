from palaver.core import FailureDetector


def test_local_stall_causes_no_suspicion_of_other_nodes() -> None:
    detector = FailureDetector()
    detector.record_heartbeat("a", now=1.0)
    assert detector.check_suspicion("a", now=61.0)
    detector.shift(60.0)
    assert not detector.check_suspicion("a", now=61.0)
