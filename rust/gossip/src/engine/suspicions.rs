//! Accusations against members, collected until they reach a quorum.

use std::collections::HashMap;

use super::Accusation;
use super::timers::EngineClock;
use crate::{IdHashBuilder, NodeId, Time};

/// Accusations by accused member.
#[derive(Debug, Clone)]
pub(super) struct Suspicions {
    pub(super) by_subject: HashMap<NodeId, Suspicion, IdHashBuilder>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Suspicion {
    pub(super) incarnation: u64,
    pub(super) accusations: Vec<Accusation>,
    /// Whether this node's own probe of the member has failed.
    pub(super) own: bool,
    /// Time of the latest ping to the member outside of the probe schedule.
    pinged_at: Option<Time>,
    started_at: Time,
    /// Time at which the accusations were last sent to the member's observers.
    pub(super) notified_at: Option<Time>,
    /// Whether a quorum from a single zone accuses the member, and the node is waiting for confirmation from another zone.
    pub(super) awaits_second_zone: bool,
}

/// Maximum number of accused members that are tracked, which bounds the memory that other members can make this node use.
const MAX_SUBJECTS: usize = 1 << 14;
/// Maximum number of accusations that are kept against one member.
const MAX_ACCUSERS: usize = 16;

/// Time in seconds after which accusations without a quorum are dropped, and this node's own suspicions verified again.
const SUSPICION_AGE: f64 = 30.0;

impl Suspicions {
    pub(super) fn new(hasher: IdHashBuilder) -> Self {
        Self { by_subject: HashMap::with_hasher(hasher) }
    }

    /// Return whether this node's own probe of `subject` has failed.
    pub(super) fn is_own(&self, subject: &NodeId) -> bool {
        self.by_subject.get(subject).is_some_and(|suspicion| suspicion.own)
    }

    /// Iterate over the members that this node itself suspects.
    pub(super) fn own(&self) -> impl Iterator<Item = &NodeId> {
        self.by_subject.iter().filter(|(_, suspicion)| suspicion.own).map(|(subject, _)| subject)
    }

    /// Return up to `count` members suspected by this node, starting with those whose latest ping is the oldest.
    pub(super) fn longest_unpinged(&self, count: usize) -> Vec<NodeId> {
        let mut suspects: Vec<NodeId> = self.own().copied().collect();
        suspects.sort_unstable_by_key(|subject| (self.by_subject[subject].pinged_at, *subject));
        suspects.truncate(count);
        suspects
    }

    /// Return whether this node suspects `subject` and has not pinged it again for `interval` seconds. If so, record a ping now.
    pub(super) fn may_ping(&mut self, subject: &NodeId, clock: &EngineClock, interval: f64) -> bool {
        let suspicion = self.by_subject.get_mut(subject).filter(|suspicion| suspicion.own);
        suspicion.is_some_and(|suspicion| clock.allows(&mut suspicion.pinged_at, interval))
    }

    pub(super) fn accusers(&self, subject: &NodeId) -> usize {
        self.by_subject.get(subject).map_or(0, |suspicion| suspicion.accusations.len())
    }

    /// Append the accusations against `subject` to `out` as gossip records.
    pub(super) fn write(&self, subject: &NodeId, out: &mut Vec<u8>) {
        let accusations = self.by_subject.get(subject).into_iter().flat_map(|suspicion| &suspicion.accusations);
        accusations.for_each(|accusation| accusation.write(out));
    }

    /// Add an accusation with a valid signature. Return whether it is new.
    pub(super) fn add(&mut self, accusation: Accusation, now: Time) -> bool {
        let subject = accusation.subject();
        if self.by_subject.len() >= MAX_SUBJECTS && !self.by_subject.contains_key(&subject) {
            return false;
        }
        let suspicion = self.by_subject.entry(subject).or_insert_with(|| Suspicion {
            incarnation: accusation.incarnation(),
            started_at: now,
            ..Suspicion::default()
        });
        let accuser = accusation.accuser();
        let known = suspicion.accusations.iter().any(|stored| stored.accuser() == accuser);
        if known || suspicion.incarnation != accusation.incarnation() || suspicion.accusations.len() >= MAX_ACCUSERS {
            return false;
        }
        suspicion.accusations.push(accusation);
        true
    }

    /// Drop other members' accusations after [`SUSPICION_AGE`]. Return the members that this node has suspected for that long, by id.
    pub(super) fn sweep(&mut self, own: &NodeId, now: Time) -> Vec<NodeId> {
        let mut again = Vec::new();
        self.by_subject.retain(|subject, suspicion| {
            if now.since(suspicion.started_at) < SUSPICION_AGE {
                return true;
            }
            if suspicion.own {
                suspicion.accusations.retain(|accusation| accusation.accuser() == *own);
                suspicion.started_at = now;
                again.push(*subject);
            }
            suspicion.own
        });
        again.sort_unstable();
        again
    }
}
