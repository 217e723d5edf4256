from palaver.core import FailureDetector


def test_failure_detector_suspects_no_other_node_after_a_stall_of_its_own_process() -> None:
    detector = FailureDetector()
    detector.record_heartbeat("a", now=1.0)
    assert detector.check_suspicion("a", now=61.0)
    detector.shift(60.0)
    assert not detector.check_suspicion("a", now=61.0)
