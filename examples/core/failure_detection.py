from palaver_core import FailureDetector

detector = FailureDetector(threshold=8.0)
for second in range(10):
    detector.record_heartbeat("carol", now=float(second))
assert not detector.check_suspicion("carol", now=10.0)
assert detector.check_suspicion("carol", now=60.0)
