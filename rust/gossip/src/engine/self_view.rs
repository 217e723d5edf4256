//! This node's knowledge of how the others see it. While they show it as unreachable, the node is *hidden*: it shows itself so, too.
//!
//! | the node becomes hidden when it receives | and stays hidden |
//! |---|---|
//! | a failure certificate against itself | until a member answers its ping, and for `return_hold` more |
//! | a notice that it is down, while it reaches nobody | likewise |
//! | a notice of a hold time, just after its start, its return or a pause | for that time |
//!
//! A *hold notice* is a record in the pings, acks and sync replies of a member that hides the receiver, so a healthy cluster sends none.
//! Outside the cases above, notices are ignored: a member with a bad network sends them to everyone.
//!
//! Members count failures differently, and a newcomer has seen none. So no member applies more than `return_hold` by itself. The node
//! announces a longer hold in its signed record, and all members follow the record. They therefore agree on who is hidden.
//!
//! A hold must not leave the cluster without members. It ends early if most members are hidden, or if all others seem to have failed.

use super::flap::MAX_HOLD;
use super::packets::Transport;
use super::probe::NO_PROBE;
use super::timers::{Alarm, ROUNDING, Timer};
use super::{Engine, Event, FailureCertificate};
use crate::{NodeId, Status, Time, record};

/// Time after a start or return during which notices of a hold time count, in seconds.
const NOTICE_WINDOW: f64 = 3.0;

/// Interval of a hidden node's checks and extra pings, in seconds.
const CHECK_INTERVAL: f64 = 0.5;

/// Silence after which a hidden node takes itself for the last survivor, in heal intervals. A dead member is contacted about once in each.
const MAX_SILENCE: f64 = 4.0 / 3.0;

/// [`MAX_SILENCE`] for a node that has heard members for [`NOTICE_WINDOW`] without being heard. Contacts are random, and can pause for long.
const MAX_ONE_WAY_SILENCE: f64 = 4.0;

/// State of this node in the view of the others.
#[derive(Debug, Clone, Default)]
pub(super) struct SelfView {
    pub(super) is_hidden: bool,
    /// Whether this node's record says that the node is hidden.
    pub(super) is_announced: bool,
    /// Time at which the node learned that it is unreachable, if no member has answered since.
    unanswered_since: Option<Time>,
    /// Time of the node's latest join, return or pause.
    returned_at: Option<Time>,
    /// End of the hold time.
    until: Time,
    /// Time of the latest packet from a member that is not hidden itself. Updated only while this node is hidden.
    heard_at: Time,
    pinged_at: Option<Time>,
    alarm: Alarm,
}

impl Engine {
    /// Append a hold notice to `out` if this node hides `receiver`: empty while the receiver is down, and else with the remaining time.
    pub(super) fn write_hold_notice(&self, receiver: &NodeId, out: &mut Vec<u8>) {
        let Some(stored) = self.precedence_of(receiver).filter(|_| !self.is_other_protocol()) else { return };
        if matches!(stored.status().max(self.verdicts.status(receiver)), Status::Unreachable | Status::Dead) {
            record::write(out, record::KIND_HOLD, &[]);
        } else if let millis @ 1.. = (self.remaining_hold(receiver) * 1000.0) as u32 {
            record::write(out, record::KIND_HOLD, &millis.to_le_bytes());
        }
    }

    pub(super) fn handle_hold_notice(&mut self, body: &[u8]) {
        let Some(millis) = body.first_chunk().copied().map(u32::from_le_bytes) else {
            if self.reachable_count() == 1 {
                self.hide_until_answered();
            }
            return;
        };
        if self.seeds.is_joining {
            self.self_view.returned_at = Some(self.clock.now);
        }
        if self.is_returning() {
            let seconds = (f64::from(millis) / 1000.0).min(MAX_HOLD.max(self.config.return_hold));
            self.self_view.until = self.self_view.until.max(self.clock.after(seconds));
            self.update_self_view();
        }
    }

    /// Hide this node because of a valid certificate, unless the certificate comes from the smaller side of a healed partition.
    pub(super) fn accept_own_failure(&mut self, certificate: &FailureCertificate) {
        let is_on_own_side = |id: &&NodeId| self.is_stable(id) && self.verdicts.status(id) == Status::Alive;
        let own_side = 1 + self.peers.ids().iter().filter(is_on_own_side).count();
        // The other side may already be dead in this view, and then no longer counts in the size.
        let other_side = (self.size() - own_side).max(certificate.accusations.len());
        if !self.is_other_protocol() && (own_side <= other_side || self.has_stable_accuser(certificate)) {
            self.hide_until_answered();
        }
    }

    /// Accept hold notices after a pause of this node. Without a quorum, no certificate tells the node that the others have missed it.
    pub(super) fn expect_hold_notices(&mut self) {
        self.self_view.returned_at = Some(self.clock.now);
    }

    fn hide_until_answered(&mut self) {
        self.self_view.unanswered_since.get_or_insert(self.clock.now);
        self.update_self_view();
    }

    /// Start the hold time if this node has waited for an ack, which shows that the node is heard again.
    pub(super) fn confirm_return(&mut self) {
        if self.self_view.unanswered_since.take().is_some() {
            self.self_view.returned_at = Some(self.clock.now);
            self.self_view.until = self.self_view.until.max(self.clock.after(self.config.return_hold));
            self.update_self_view();
        }
    }

    fn is_returning(&self) -> bool {
        let is_recent = |time: Time| self.clock.now.since(time) < NOTICE_WINDOW;
        self.self_view.unanswered_since.is_some() || self.self_view.returned_at.is_some_and(is_recent)
    }

    /// Record a packet that this node has received while hidden. A returning node pings the sender, because its own probes are slowed down.
    pub(super) fn hear_while_hidden(&mut self, sender: &NodeId) {
        if !self.flaps.is_announced(sender) {
            self.self_view.heard_at = self.clock.now;
        }
        if self.is_returning() && self.clock.allows(&mut self.self_view.pinged_at, CHECK_INTERVAL) {
            self.ping_with_own_record(sender, NO_PROBE, Transport::Udp);
        }
    }

    pub(super) fn check_self_view(&mut self) {
        if self.self_view.alarm.rings(self.clock.now) {
            self.update_self_view();
        }
    }

    /// Decide whether this node is hidden, and report and announce a change.
    fn update_self_view(&mut self) {
        if self.leaving.is_leaving() {
            return;
        }
        let now = self.clock.now;
        if !self.self_view.is_hidden {
            self.self_view.heard_at = now;
        }
        self.shorten_needless_hold();
        let remaining = self.self_view.until.seconds() - now.seconds() - ROUNDING;
        let is_hidden = self.self_view.unanswered_since.is_some() || remaining > 0.0;
        if is_hidden != self.self_view.is_hidden {
            let id = self.id;
            self.record_local_change(&id);
            self.self_view.is_hidden = is_hidden;
            self.output.events.push(if is_hidden { Event::Hidden } else { Event::Unhidden });
        }
        let is_announced = is_hidden && (self.self_view.is_announced || remaining > self.config.return_hold);
        if std::mem::replace(&mut self.self_view.is_announced, is_announced) != is_announced
            && self.publish_record(self.incarnation(), Status::Alive).is_err()
        {
            self.self_view.is_announced = false; // the record has no room for the field
        }
        let next = self.clock.after(CHECK_INTERVAL);
        let next = if remaining > 0.0 { next.min(self.self_view.until) } else { next };
        if is_hidden && self.self_view.alarm.advance_to(next) {
            self.timers.set(next, Timer::SelfView);
        }
    }

    /// Cut the hold down to `return_hold` if this node may be the last survivor, or if the whole network has flapped.
    fn shorten_needless_hold(&mut self) {
        let view = &self.self_view;
        let is_one_way = view.unanswered_since.is_some_and(|since| view.heard_at.since(since) > NOTICE_WINDOW);
        let max_silence = self.config.heal_interval * if is_one_way { MAX_ONE_WAY_SILENCE } else { MAX_SILENCE };
        let is_alone = self.clock.now.since(view.heard_at) > max_silence;
        let short_end = view.returned_at.map_or(Time::ZERO, |time| time.after(self.config.return_hold));
        if is_alone || (view.unanswered_since.is_none() && view.until > short_end && self.are_most_hidden()) {
            self.self_view.unanswered_since = None;
            self.self_view.until = self.self_view.until.min(short_end);
        }
    }

    /// Return whether more than half of the living members are hidden, if this node is.
    fn are_most_hidden(&self) -> bool {
        let living = || self.peers.ids().iter().filter(|id| self.has_status(id, Status::Alive));
        2 * (1 + living().filter(|id| self.flaps.is_announced(id)).count()) > 1 + living().count()
    }
}
