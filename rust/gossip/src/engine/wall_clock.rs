//! Detection of wrong wall clocks, and recovery after their correction.
//!
//! A node cannot tell whether a jump of its clock is an error or a correction, so nothing that follows from a jump is final:
//!
//! | effect of a wrong clock | rule |
//! |---|---|
//! | the own record is dated in the future | it is signed again at the next incarnation, unless all reachable members have such dates |
//! | the records of dead members look expired | a member is removed only if its record has also expired by the clock before the jump |
//! | an earlier process of this key has a higher epoch | a node that knows no member yet continues above that epoch |
//!
//! Some acks carry the sender's time, which is compared but never adopted.

use super::contact::VerifiedNodeRecord;
use super::links::RealOrSimulatedLinks;
use super::packets::REFUSAL_REPORT_INTERVAL;
use super::{ClockReading, Engine, Event};
use crate::{Error, IdHashBuilder, NodeId, Status, Time, first_incarnation, record};

/// Difference between two clocks above which it is reported, in seconds.
const MAX_SKEW: f64 = 10.0;
const CLOCKS_DIFFER: &str = "its clock and the one here differ by more than 10 s";
/// Minimum interval between acks with this node's time while all clocks agree, in seconds.
const SAMPLE_INTERVAL: f64 = 10.0;
/// Time for which all acks have this node's time after a jump or a difference, in seconds.
const ALERT_DURATION: f64 = 60.0;
/// Maximum number of remembered jumps.
const MAX_JUMPS: usize = 16;

/// Recent jumps of the wall clock, and its comparisons with the clocks of members.
#[derive(Debug, Clone, Default)]
pub(super) struct WallClockMonitor {
    /// Wall clock minus the caller's monotonic clock, in seconds.
    offset: Option<f64>,
    /// Time of each jump by more than `resign_interval`, and the offset before the jump. A smaller jump expires no current record.
    jumps: Vec<(Time, f64)>,
    /// Whether a member has had the same time since the latest jump.
    is_confirmed: bool,
    alerted_at: Option<Time>,
    sampled_at: Option<Time>,
    reported_at: Option<Time>,
}

impl Engine {
    pub(super) fn detect_clock_jump(&mut self, moment: ClockReading) {
        let (monitor, offset) = (&mut self.wall_clock, moment.unix_millis as f64 / 1e3 - moment.now.seconds());
        let before = monitor.offset.replace(offset).unwrap_or(offset);
        let jump = (offset - before).abs();
        if jump > MAX_SKEW {
            (monitor.is_confirmed, monitor.alerted_at) = (false, Some(self.clock.now));
        }
        if jump > self.config.resign_interval && monitor.jumps.len() < MAX_JUMPS {
            monitor.jumps.push((self.clock.now, before));
        }
    }

    /// Forget the jumps that are older than any valid record, unless this node is isolated.
    pub(super) fn sweep_clock_jumps(&mut self) {
        if !self.may_be_isolated_by_clock() {
            self.wall_clock.jumps.retain(|(at, _)| self.clock.now.since(*at) < self.config.record_age);
        }
    }

    fn may_be_isolated_by_clock(&self) -> bool {
        !self.wall_clock.jumps.is_empty() && !self.peers.ids().iter().any(|id| self.is_reachable(id))
    }

    /// Return whether the record of a dead or departed member has expired, whichever of this node's recent clocks is right.
    pub(super) fn has_surely_expired(&self, contact: &VerifiedNodeRecord) -> bool {
        let age = self.clock.future_to_caller(self.clock.now).seconds() - contact.issued_at as f64 / 1e3;
        self.is_expired(contact.issued_at)
            && self.wall_clock.jumps.iter().all(|(_, offset)| (age + offset).abs() > self.config.record_age)
            && (contact.precedence.status() == Status::Left || !self.may_be_isolated_by_clock())
    }

    /// Return whether this node's record must be replaced by one with an earlier date. If the records of all reachable members are from
    /// the future, too, then this node's clock may be behind, and those members would refuse the replacement.
    pub(super) fn is_own_record_postdated(&self) -> bool {
        let latest = self.clock.unix_millis.saturating_add((self.config.resign_interval * 1e3) as u64);
        if self.own.contact.issued_at <= latest {
            return false;
        }
        let reachable = self.peers.ids().iter().filter(|id| self.is_reachable(id));
        let earliest = reachable.filter_map(|id| self.contacts.get(id)).map(|contact| contact.issued_at).min();
        self.wall_clock.is_confirmed || earliest.is_none_or(|issued_at| issued_at <= latest)
    }

    /// Return whether `other`, a record of this node's key, owes its higher epoch to a wrong clock: a process that has started after this
    /// one has an epoch between this one's start and now.
    pub(super) fn is_misdated_predecessor(&self, other: &VerifiedNodeRecord) -> bool {
        let uptime = self.clock.future_to_caller(self.clock.now).since(self.own.started_at);
        let epoch_in = |seconds: f64| first_incarnation(None, (self.clock.unix_millis as f64 / 1e3 + seconds) as u64);
        // The margins cover the rounding to seconds, and synchronized clocks of two machines.
        matches!((epoch_in(-uptime - 1.0), epoch_in(2.0)), (Ok(start), Ok(now)) if !(start..now).contains(&other.epoch))
    }

    /// Return whether nothing depends on this process's epoch yet: no member, no message and no link of the application.
    pub(super) fn may_change_epoch(&self) -> bool {
        self.contacts.is_empty() && self.outgoing.logs.is_empty() && !self.config.takes_links
    }

    /// Continue like a new process that has started after `predecessor`.
    pub(super) fn raise_epoch_above(&mut self, predecessor: &VerifiedNodeRecord) -> Result<(), Error> {
        let taken = predecessor.precedence.incarnation().max(self.incarnation());
        self.identity.incarnation = first_incarnation(Some(taken), 0)?;
        // Packet numbers start anew, so the link keys must change.
        self.identity.exchange_secret = blake3::derive_key("palaver next epoch v1", &self.identity.exchange_secret);
        let hasher = IdHashBuilder::new(self.rng.bits());
        self.links = RealOrSimulatedLinks::new(&self.config, &self.identity, self.cluster, hasher)?;
        self.update_own_map_writer();
        self.advance_incarnation(taken)
    }

    /// Append this node's time to the records of an ack, if that is due and fits into `room` bytes.
    pub(super) fn write_clock_sample(&mut self, records: &mut Vec<u8>, room: usize) {
        let (monitor, length) = (&mut self.wall_clock, records.len());
        let is_alert = monitor.alerted_at.is_some_and(|at| self.clock.now.since(at) < ALERT_DURATION);
        if is_alert || self.clock.allows(&mut monitor.sampled_at, SAMPLE_INTERVAL) {
            record::write(records, record::KIND_CLOCK, &self.clock.unix_millis.to_le_bytes());
        }
        if records.len() > room {
            records.truncate(length);
        }
    }

    /// Compare this node's time with the one among the records of an ack, and report a difference that no delay explains.
    pub(super) fn compare_clocks(&mut self, sender: &NodeId, records: &[u8], pinged_at: Time) {
        let sample = record::split(records).map_while(Result::ok).find(|part| part.kind == record::KIND_CLOCK);
        let Some(theirs) = sample.and_then(|part| part.body().try_into().ok()).map(u64::from_le_bytes) else { return };
        let round_trip = self.clock.now.since(pinged_at);
        if self.clock.recent_stall(round_trip + 1.0) > 0.0 {
            return;
        }
        let monitor = &mut self.wall_clock;
        if self.clock.unix_millis.abs_diff(theirs) as f64 / 1e3 <= MAX_SKEW + round_trip {
            monitor.is_confirmed = true;
            return;
        }
        monitor.alerted_at = Some(self.clock.now);
        if self.clock.allows(&mut monitor.reported_at, REFUSAL_REPORT_INTERVAL) {
            self.output.events.push(Event::Refused { node: *sender, reason: CLOCKS_DIFFER });
        }
    }
}
