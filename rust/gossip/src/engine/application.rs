//! Gossiped broadcasts, which are the only ones that members of release 0.2 know, and the gossip of the node's own load.
//!
//! While such a member is in the view, an origin gossips a copy of each broadcast in its log. Copies are numbered from 2^63, and members
//! with logs forward them without delivering them. A gossiped broadcast is a record whose body is signed by its origin:
//!
//! | bytes | field |
//! |---|---|
//! | 0–31 | public key of the origin |
//! | 32–39 | epoch of the origin's run |
//! | 40–47 | sequence number within the epoch |
//! | 48–55 | signing time, milliseconds of Unix time |
//! | 56 | priority, 1 or 4 |
//! | 57–… | payload, at most 850 bytes |
//! | last 64 | Ed25519 signature over a context string and all before |

use super::gossip::NO_LIMIT;
use super::timers::Timer;
use super::{Engine, EngineConfig, Event};
use crate::record::{self, RawTlvRecord, read_u64};
use crate::signed_body::{MIN_BYTES, SignedBody};
use crate::{
    Error, IdHashBuilder, MessageCache, MessageId, NodeId, Priority, ReplayGuard, SignedVitals, Status, Vitals,
};

const HEAD: usize = 25;
const CONTEXT: &[u8] = b"palaver broadcast v1\0";

const FIRST_COPY: u64 = 1 << 63;

/// Minimum interval between gossiped load reports, in seconds. In between, only pings and acks carry the load.
const VITALS_INTERVAL: f64 = 5.0;

/// Duplicate detection for received broadcasts, and the sequence number of this node's next one.
#[derive(Debug, Clone)]
pub(super) struct BroadcastTracker {
    seen: MessageCache,
    /// Replay windows by origin node, which reject old broadcasts whose ids the duplicate cache has evicted.
    pub(super) replay_guard: ReplayGuard,
    next_seq: u64,
}

impl BroadcastTracker {
    pub(super) fn new(capacity: usize, origins: usize, hasher: IdHashBuilder) -> Result<Self, Error> {
        let seen = MessageCache::new(capacity, hasher)?;
        Ok(Self { seen, replay_guard: ReplayGuard::new(origins, hasher)?, next_seq: 0 })
    }
}

impl Engine {
    /// Sign a broadcast and queue it for gossip, unless it is too long. A flush reports the members that depend on gossip as unconfirmed.
    pub(super) fn gossip_broadcast(&mut self, urgent: bool, payload: &[u8]) {
        self.outgoing.missed.extend(&self.outgoing.earlier_members);
        if payload.len() > EngineConfig::MAX_GOSSIPED {
            return;
        }
        let seq = self.broadcasts.next_seq + if self.has_logs() { FIRST_COPY } else { 0 };
        let mut content = Vec::with_capacity(HEAD + payload.len());
        content.extend_from_slice(&self.identity.incarnation.to_le_bytes());
        content.extend_from_slice(&seq.to_le_bytes());
        content.extend_from_slice(&self.clock.unix_millis.to_le_bytes());
        let priority = Priority::of_broadcast(urgent);
        content.push(priority as u8);
        content.extend_from_slice(payload);
        let body = SignedBody::sign(CONTEXT, &self.identity.keys, &content);
        self.broadcasts.next_seq += 1;
        let id = message_id(&body);
        self.broadcasts.seen.track(id);
        self.queue(subject(id), priority, &record::framed(record::KIND_BROADCAST, body.as_bytes()), NO_LIMIT);
    }

    pub(super) fn handle_broadcast(&mut self, part: &RawTlvRecord<'_>) -> Result<(), Error> {
        let bytes = part.body();
        if !(MIN_BYTES + HEAD..=MIN_BYTES + HEAD + EngineConfig::MAX_GOSSIPED).contains(&bytes.len()) {
            return Err(Error::Decode("a broadcast must have 121 to 971 bytes"));
        }
        let body = SignedBody::unchecked(CONTEXT, bytes);
        let id = message_id(&body);
        if self.config.rules.deduplicate && self.broadcasts.seen.is_duplicate(&id) {
            return Ok(());
        }
        let content = body.content();
        let (epoch, seq, issued_at) = (read_u64(content, 0), read_u64(content, 8), read_u64(content, 16));
        let origin = body.signer();
        let is_member = self.precedence_of(&origin).is_some_and(|stored| stored.status() < Status::Banned);
        if !is_member || origin == self.id || (self.config.rules.refuse_old && self.is_expired(issued_at)) {
            return Ok(()); // unknown or banned; a broadcast of a member that has left since is still valid
        }
        if !self.signatures.verify(&body) {
            return Err(Error::Signature);
        }
        self.broadcasts.seen.track(id);
        if !self.broadcasts.replay_guard.accept(origin, epoch, seq)? && self.config.rules.deduplicate {
            return Ok(());
        }
        let urgent = content[24] == Priority::Gone as u8;
        if seq < FIRST_COPY || !self.has_logs() {
            self.output.events.push(Event::Broadcast {
                origin,
                epoch,
                urgent,
                payload: content[HEAD..].to_vec().into(),
                number: None,
            });
        }
        self.queue(subject(id), Priority::of_broadcast(urgent), part.whole, NO_LIMIT);
        Ok(())
    }

    /// Set this node's load, which is piggybacked on pings and acks. A significant change is also gossiped.
    pub(super) fn set_vitals(&mut self, vitals: Vitals) {
        self.own.vitals = vitals;
        if !self.own.is_load_report_scheduled && differs_significantly(&vitals, &self.own.gossiped_vitals) {
            self.gossip_vitals();
        }
    }

    /// Gossip a signed load report if this node's load has changed significantly since the last one.
    pub(super) fn gossip_vitals(&mut self) {
        self.own.is_load_report_scheduled = false;
        if !differs_significantly(&self.own.vitals, &self.own.gossiped_vitals) || self.leaving.is_leaving() {
            return;
        }
        self.own.vitals_seq += 1;
        let (incarnation, seq) = (self.incarnation(), self.own.vitals_seq);
        if let Ok(report) = SignedVitals::sign(&self.identity.keys, incarnation, seq, self.own.vitals) {
            self.own.gossiped_vitals = self.own.vitals;
            self.own.is_load_report_scheduled = true;
            self.schedule(VITALS_INTERVAL, Timer::LoadReport);
            self.queue(self.id, Priority::Application, &report.framed(), NO_LIMIT);
        }
    }
}

/// Return whether the load has changed enough to gossip it: the draining flag, 10 % of the capacity, or about 20 % of the sessions.
fn differs_significantly(now: &Vitals, gossiped: &Vitals) -> bool {
    now.draining != gossiped.draining
        || now.load.abs_diff(gossiped.load) >= 100
        || now.sessions.abs_diff(gossiped.sessions) > 10 + gossiped.sessions / 5
}

/// Convert the id of a broadcast to a key for the gossip buffer, whose keys have the type of node ids.
fn subject(id: MessageId) -> NodeId {
    NodeId::from_bytes(*id.as_bytes())
}

/// Return the id of a broadcast, which does not depend on the signature.
fn message_id(body: &SignedBody) -> MessageId {
    MessageId::of(&[CONTEXT, body.public_key(), body.content()].concat())
}
