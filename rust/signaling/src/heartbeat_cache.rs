//! Cache that lets a node answer the heartbeats of a client whose room another node owns, without a round trip to the owner.
//!
//! A heartbeat is still forwarded to the owner at intervals, and at once if the client's acknowledged or last sent event has changed.

/// Limits on how often a client's heartbeats are forwarded to the node that owns its room, in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HeartbeatIntervals {
    /// Maximum interval between forwarded heartbeats.
    pub max_interval: f64,
    /// Minimum interval between heartbeats that are answered locally. Faster ones are forwarded, so that the owner's rate limit applies.
    pub min_interval: f64,
}

/// Record of what the room's owner knows about one client, for deciding which of its heartbeats this node can answer itself.
#[derive(Clone, Debug)]
pub struct HeartbeatReplyCache {
    intervals: HeartbeatIntervals,
    /// Latest event acknowledged by the client, and latest event sent to it, as the owner knows them.
    owner_state: Option<(Option<u64>, u64)>,
    last_forwarded: f64,
    last_heartbeat: f64,
}

impl HeartbeatReplyCache {
    /// Create the cache for a client none of whose heartbeats has been forwarded yet.
    pub fn new(intervals: HeartbeatIntervals) -> Self {
        let never = f64::NEG_INFINITY;
        Self { intervals, owner_state: None, last_forwarded: never, last_heartbeat: never }
    }

    /// Return whether a heartbeat at `now` follows the previous one so closely that the owner's rate limit must apply.
    pub fn is_early(&self, now: f64) -> bool {
        now - self.last_heartbeat < self.intervals.min_interval
    }

    /// Record a heartbeat, and return whether this node may answer it. If not, forward it to the room's owner and call
    /// [`record_forwarded`](Self::record_forwarded). `seq_seen` is the last event acknowledged by the client, `last_seq` the last one sent.
    pub fn may_answer(&mut self, now: f64, seq_seen: Option<u64>, last_seq: u64) -> bool {
        let is_early = self.is_early(now);
        self.last_heartbeat = now;
        !is_early
            && now - self.last_forwarded < self.intervals.max_interval
            && self.owner_state == Some((seq_seen, last_seq))
    }

    /// Record that the heartbeat is forwarded to the owner.
    pub fn record_forwarded(&mut self, now: f64, seq_seen: Option<u64>, last_seq: u64) {
        self.owner_state = Some((seq_seen, last_seq));
        self.last_forwarded = now;
    }
}

#[cfg(test)]
mod tests {
    use super::{HeartbeatIntervals, HeartbeatReplyCache};

    #[test]
    fn client_heartbeats_are_forwarded_to_the_room_owner_on_new_events_or_after_the_maximum_interval() {
        let mut cache = HeartbeatReplyCache::new(HeartbeatIntervals { max_interval: 30.0, min_interval: 1.0 });
        assert!(!cache.may_answer(0.0, Some(4), 5), "the first one");
        cache.record_forwarded(0.0, Some(4), 5);
        assert!(cache.may_answer(5.0, Some(4), 5));
        assert!(!cache.may_answer(10.0, Some(5), 5), "the client has seen more");
        assert!(!cache.may_answer(15.0, Some(4), 6), "the client was told more");
        assert!(!cache.may_answer(15.5, Some(4), 5), "too soon after the last");
        assert!(cache.may_answer(29.0, Some(4), 5));
        assert!(!cache.may_answer(31.0, Some(4), 5), "the owner has heard nothing for half a minute");
    }
}
