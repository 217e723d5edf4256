//! The φ-accrual failure detector (Hayashibara et al., 2004), with constant memory for each node.
//!
//! φ is −log10 of the probability that a heartbeat still arrives this late. The intervals are assumed to be normally distributed, with
//! exponentially decaying moments. φ ranks nodes for probing and routing, and never removes a node by itself.

use std::collections::HashMap;

use palaver_gossip::{Error, IdHashBuilder, NodeId, Time};

/// Statistics of a node's heartbeat intervals, in 24 bytes.
#[derive(Debug, Clone, Copy)]
struct IntervalStatistics {
    last: Time,
    mean: f64,
    variance: f64,
}

/// Weight of the newest heartbeat interval in the moving mean and variance.
const DECAY: f64 = 1.0 / 32.0;

/// Minimum standard deviation relative to the mean, so that a very regular node is not suspected for a small delay.
const MIN_RELATIVE_DEVIATION: f64 = 0.25;

/// Minimum standard deviation in seconds. Schedulers, garbage collectors and network queues cause delays whatever the interval is. The same
/// as Akka's `min-std-deviation` (akka.remote.watch-failure-detector, reference.conf).
const MIN_DEVIATION: f64 = 0.1;

/// Failure detector that compares the silence of each node with its usual heartbeat interval.
#[derive(Debug, Clone)]
pub struct FailureDetector {
    threshold: f64,
    expected_interval: f64,
    max_nodes: usize,
    intervals: HashMap<NodeId, IntervalStatistics, IdHashBuilder>,
}

impl FailureDetector {
    /// Default threshold, as in Cassandra: one false alarm in 10^8 intervals.
    pub const DEFAULT_THRESHOLD: f64 = 8.0;
    /// Default of the expected heartbeat interval, in seconds: SWIM's probe period.
    pub const DEFAULT_INTERVAL: f64 = 1.0;

    /// Create a detector that suspects nodes from φ = `threshold` on. Until intervals are measured, `expected_interval` is used, in
    /// seconds.
    pub fn new(threshold: f64, expected_interval: f64, max_nodes: usize, hasher: IdHashBuilder) -> Result<Self, Error> {
        Error::check_positive("threshold", threshold)?;
        Error::check_positive("expected_interval", expected_interval)?;
        Error::check_capacity("failure detector", max_nodes, usize::MAX)?;
        let intervals = HashMap::with_hasher(hasher);
        Ok(Self { threshold, expected_interval, max_nodes, intervals })
    }

    /// Fail if the node `id` is new and the detector already tracks its maximum number of nodes. Nothing is stored.
    pub fn check_capacity_for(&self, id: &NodeId) -> Result<(), Error> {
        if self.intervals.len() < self.max_nodes || self.intervals.contains_key(id) {
            Ok(())
        } else {
            Err(Error::Full { what: "failure detector", limit: self.max_nodes })
        }
    }

    /// Record a heartbeat of `id` at `now`. A time before the latest heartbeat is ignored.
    pub fn record_heartbeat(&mut self, id: NodeId, now: Time) -> Result<(), Error> {
        if let Some(intervals) = self.intervals.get_mut(&id) {
            if now > intervals.last {
                let surprise = now.since(intervals.last) - intervals.mean;
                intervals.mean += DECAY * surprise;
                intervals.variance = (1.0 - DECAY) * (intervals.variance + DECAY * surprise * surprise);
                intervals.last = now;
            }
            return Ok(());
        }
        self.check_capacity_for(&id)?;
        let deviation = self.expected_interval * MIN_RELATIVE_DEVIATION;
        let intervals = IntervalStatistics { last: now, mean: self.expected_interval, variance: deviation * deviation };
        self.intervals.insert(id, intervals);
        Ok(())
    }

    /// Return φ of `id` at `now`: 0.3 when a heartbeat is just due, and above 8 when it is very unlikely to come. Zero for an unknown node.
    pub fn phi(&self, id: &NodeId, now: Time) -> f64 {
        self.intervals.get(id).map_or(0.0, |intervals| intervals.phi(now))
    }

    /// Return whether φ of `id` has reached the threshold, so that the node has probably failed.
    pub fn check_suspicion(&self, id: &NodeId, now: Time) -> bool {
        self.phi(id, now) >= self.threshold
    }

    /// Return all suspicious nodes, starting with the most suspicious. Equal ones are ordered by id.
    pub fn suspects(&self, now: Time) -> Vec<NodeId> {
        let mut suspects: Vec<(f64, NodeId)> = self
            .intervals
            .iter()
            .map(|(id, intervals)| (intervals.phi(now), *id))
            .filter(|(phi, _)| *phi >= self.threshold)
            .collect();
        suspects.sort_unstable_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        suspects.into_iter().map(|(_, id)| id).collect()
    }

    /// Move the last heartbeat of all nodes forward by `pause`, so that a stall of this process makes no node suspicious.
    pub fn shift(&mut self, pause: Time) -> Result<(), Error> {
        let shifted: Result<Vec<Time>, Error> =
            self.intervals.values().map(|intervals| Time::new(intervals.last.seconds() + pause.seconds())).collect();
        for (intervals, last) in self.intervals.values_mut().zip(shifted?) {
            intervals.last = last;
        }
        Ok(())
    }

    /// Forget a node that is gone. Return whether it was known.
    pub fn forget(&mut self, id: &NodeId) -> bool {
        self.intervals.remove(id).is_some()
    }

    /// Return the number of known nodes.
    pub fn len(&self) -> usize {
        self.intervals.len()
    }

    /// Return whether no node is known.
    pub fn is_empty(&self) -> bool {
        self.intervals.is_empty()
    }
}

impl IntervalStatistics {
    /// Return −log10 of the upper tail of the normal distribution. Uses the logistic approximation of Akka and Cassandra (relative error
    /// below 0.02), in a form that neither overflows nor loses the tail.
    fn phi(&self, now: Time) -> f64 {
        let deviation = self.variance.sqrt().max(self.mean * MIN_RELATIVE_DEVIATION).max(MIN_DEVIATION);
        let y = (now.since(self.last) - self.mean) / deviation;
        let exponent = (y * (1.5976 + 0.070566 * y * y)).clamp(-700.0, f64::MAX);
        exponent * std::f64::consts::LOG10_E + (-exponent).exp().ln_1p() * std::f64::consts::LOG10_E
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(seconds: f64) -> Time {
        Time::new(seconds).unwrap()
    }

    fn id(name: &str) -> NodeId {
        name.parse().unwrap()
    }

    fn detector() -> FailureDetector {
        FailureDetector::new(8.0, 1.0, 10, IdHashBuilder::new(1)).unwrap()
    }

    /// Return a detector with a heartbeat every `interval` seconds until `until`.
    fn detector_after(interval: f64, until: f64) -> FailureDetector {
        let mut detector = detector();
        for beat in 0..(until / interval) as u32 {
            detector.record_heartbeat(id("a"), time(f64::from(beat) * interval)).unwrap();
        }
        detector.record_heartbeat(id("a"), time(until)).unwrap();
        detector
    }

    #[test]
    fn a_node_is_suspected_only_after_missing_heartbeats() {
        let detector = detector_after(1.0, 100.0);
        assert!(!detector.check_suspicion(&id("a"), time(101.5)));
        assert!(detector.check_suspicion(&id("a"), time(104.0)));
    }

    #[test]
    fn failure_detector_compares_a_nodes_silence_with_that_nodes_heartbeat_interval() {
        assert!(!detector_after(5.0, 500.0).check_suspicion(&id("a"), time(508.0)));
        assert!(detector_after(0.1, 100.0).check_suspicion(&id("a"), time(101.0)));
    }

    #[test]
    fn failure_detector_phi_is_about_0_3_when_a_heartbeat_is_due_and_grows_with_the_silence() {
        let detector = detector_after(1.0, 100.0);
        assert!((detector.phi(&id("a"), time(101.0)) - 0.301).abs() < 0.01);
        let mut last = -1.0;
        for tenth in 0..200_000 {
            let phi = detector.phi(&id("a"), time(100.0 + f64::from(tenth) * 0.1));
            assert!(phi >= last && phi.is_finite());
            last = phi;
        }
    }

    #[test]
    fn a_burst_of_heartbeats_does_not_make_a_short_delay_suspicious() {
        let mut detector = detector_after(1.0, 20.0);
        for beat in 0..300 {
            detector.record_heartbeat(id("a"), time(20.0 + f64::from(beat) * 1e-5)).unwrap();
        }
        assert!(detector.phi(&id("a"), time(20.053)) < 1.0);
        assert!(detector.check_suspicion(&id("a"), time(21.0)));
    }

    #[test]
    fn failure_detector_does_not_suspect_an_unknown_node() {
        assert_eq!(detector().phi(&id("x"), time(1e9)), 0.0);
    }

    #[test]
    fn failure_detector_ignores_a_heartbeat_older_than_the_previous_one() {
        let mut detector = detector_after(1.0, 100.0);
        let before = detector.phi(&id("a"), time(103.0));
        detector.record_heartbeat(id("a"), time(50.0)).unwrap();
        assert_eq!(detector.phi(&id("a"), time(103.0)), before);
    }

    #[test]
    fn failure_detector_suspects_no_node_after_a_stall_of_its_own_process() {
        let mut detector = detector_after(1.0, 100.0);
        assert!(detector.check_suspicion(&id("a"), time(160.5)));
        detector.shift(time(60.0)).unwrap();
        assert!(!detector.check_suspicion(&id("a"), time(160.5)));
    }

    #[test]
    fn failure_detector_sorts_suspects_by_phi_and_excludes_removed_nodes() {
        let mut detector = detector();
        for (name, beat) in [("a", 20.0), ("b", 10.0), ("c", 59.5)] {
            detector.record_heartbeat(id(name), time(beat)).unwrap();
        }
        assert_eq!(detector.suspects(time(60.0)), [id("b"), id("a")]);
        assert!(detector.forget(&id("b")));
        assert_eq!(detector.suspects(time(60.0)), [id("a")]);
    }

    #[test]
    fn failure_detector_tracks_a_bounded_number_of_nodes() {
        let mut detector = detector();
        for n in 0..10 {
            detector.record_heartbeat(id(&n.to_string()), time(1.0)).unwrap();
        }
        assert!(detector.record_heartbeat(id("x"), time(1.0)).is_err());
        assert!(detector.record_heartbeat(id("3"), time(2.0)).is_ok());
    }
}
