//! Anti-entropy: pings and acks carry a hash of the membership table. If two nodes' hashes keep differing, the nodes exchange records.
//!
//! The node that notices the difference sends its 256 bucket sums. The other one answers with its records in the differing buckets. The
//! first one merges them and returns the records that the other lacks. All messages use streams. If many records were exchanged, as after a
//! partition, the node starts another exchange with any member: gossip has room for only a few records in each packet, and pings are rare
//! when many members have been unreachable.
//!
//! If the reply is late, the node also fetches the records [in datagrams](super::sync_pages), because TCP may be blocked. A joining node
//! turns to another seed if the first one is silent.

use std::collections::HashMap;

use super::packets::Transport;
use super::probe::NO_PROBE;
use super::timers::{Alarm, Timer};
use super::wire::{Message, PagePosition};
use super::{Engine, Event, FailureCertificate, JoinCause};
use crate::signed_body::SignedBody;
use crate::{Error, MemberEntry, NodeId, NodeRecord, Status, Time, record};

/// State of the anti-entropy exchanges that this node initiates.
#[derive(Debug, Clone, Default)]
pub(super) struct AntiEntropyState {
    mismatch_since: Option<Time>,
    started_at: Option<Time>,
    current: Option<AntiEntropyRound>,
    /// Time of the next check of the current exchange.
    alarm: Alarm,
    /// Whether [`JoinCause::Tcp`] has been reported.
    has_reported_tcp: bool,
}

impl AntiEntropyState {
    /// Return the peer of the current exchange.
    pub(super) fn peer(&self) -> Option<NodeId> {
        self.current.as_ref().map(|round| round.peer)
    }

    pub(super) fn is_running(&self) -> bool {
        self.current.is_some()
    }
}

#[derive(Debug, Clone)]
struct AntiEntropyRound {
    peer: NodeId,
    theirs: HashMap<NodeId, MemberVersion>,
    /// Number of records from the peer that were new to this node.
    merged: u64,
    /// Whether the exchange is that of a join.
    is_join: bool,
    /// Time at which the exchange ends. Each page postpones it.
    deadline: Time,
    /// Position of the next page. None until the reply over TCP is late.
    page: Option<PagePosition>,
    /// Time of the peer's latest ping, ack or page during the exchange.
    heard_at: Option<Time>,
}

/// Version of a node's data about one member. The greater value is newer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MemberVersion {
    incarnation: u64,
    issued_at: u64,
    status: Status,
}

impl AntiEntropyRound {
    /// Record the status that the other node has for a member.
    fn record_status(&mut self, id: &NodeId, incarnation: u64, status: Status) {
        if let Some(theirs) = self.theirs.get_mut(id)
            && theirs.incarnation == incarnation
        {
            theirs.status = theirs.status.max(status);
        }
    }
}

/// Time for which two membership hashes must differ before anti-entropy starts, in seconds. Gossip in transit explains shorter ones.
const MISMATCH_GRACE: f64 = 0.5;

/// Timeout of an anti-entropy exchange, in seconds.
const ROUND_TIMEOUT: f64 = 5.0;

/// Time after which a reply over TCP is late, in seconds: for a join, and for other exchanges.
const LATE_REPLY: (f64, f64) = (0.25, 2.0);

/// Interval at which an exchange with a late reply repeats its datagrams, in seconds.
const RETRY_INTERVAL: f64 = 0.25;

/// Time for which an answer shows that a peer is running, in seconds.
const RECENT_ANSWER: f64 = 1.0;

/// Number of records transferred in one anti-entropy exchange above which another exchange follows. A missed renewal stays below it.
const REPEAT_THRESHOLD: u64 = 3;

/// Approximate size of the records in one stream message, in bytes.
const CHUNK_BYTES: usize = 256 << 10;

impl Engine {
    /// Compare a peer's membership hash with this node's, and start anti-entropy if the hashes have differed for a while.
    pub(super) fn compare_roots(&mut self, peer: &NodeId, root: u128) {
        if !self.config.rules.anti_entropy {
            return;
        }
        let is_equal = root == self.table.cached_root();
        if let Some(round) = self.syncs.current.as_mut().filter(|round| round.peer == *peer) {
            round.heard_at = Some(self.clock.now);
            // Gossip may have brought all of the peer's records before the pages.
            if is_equal && round.page.is_some() {
                round.page = Some(PagePosition::END);
                self.complete_join();
            }
        }
        if is_equal {
            self.syncs.mismatch_since = None;
            return;
        }
        let since = *self.syncs.mismatch_since.get_or_insert(self.clock.now);
        if self.clock.now.since(since) >= MISMATCH_GRACE {
            self.begin_sync(peer);
        }
    }

    /// Start an anti-entropy exchange with `peer`, unless one is running or has just been started.
    pub(super) fn begin_sync(&mut self, peer: &NodeId) {
        if !self.syncs.is_running() && self.clock.allows(&mut self.syncs.started_at, self.config.sync_interval) {
            self.start_round(peer);
        }
    }

    /// Start an anti-entropy exchange with `peer`, in place of a running one.
    pub(super) fn start_round(&mut self, peer: &NodeId) {
        let is_join = self.seeds.is_joining;
        self.counters.syncs += 1;
        self.syncs.current = Some(AntiEntropyRound {
            peer: *peer,
            theirs: HashMap::new(),
            merged: 0,
            is_join,
            deadline: self.clock.after(ROUND_TIMEOUT),
            page: None,
            heard_at: None,
        });
        let sums = Box::new(self.table.buckets());
        self.send_stream(peer, &Message::SyncRequest { sums });
        self.syncs.alarm = Alarm::default();
        self.schedule_sync_check(if is_join { LATE_REPLY.0 } else { LATE_REPLY.1 });
    }

    fn schedule_sync_check(&mut self, seconds: f64) {
        let at = self.clock.after(seconds);
        if self.syncs.alarm.advance_to(at) {
            self.timers.set(at, Timer::SyncCheck);
        }
    }

    /// Continue an exchange that has no reply over TCP: ask for a page, turn to another seed, or give up.
    pub(super) fn check_sync(&mut self) {
        if !self.syncs.alarm.rings(self.clock.now) {
            return;
        }
        let Some(round) = &mut self.syncs.current else { return };
        if self.clock.after(1e-5) >= round.deadline || self.leaving.is_leaving() {
            self.abandon_round();
            return;
        }
        let is_silent =
            round.page.is_some() && round.heard_at.is_none_or(|at| self.clock.now.since(at) > RECENT_ANSWER);
        let (peer, is_join, page) = (round.peer, round.is_join, *round.page.get_or_insert(PagePosition::START));
        if is_silent && self.seeds.is_joining && self.turn_to_reserve() {
            return;
        }
        if page < PagePosition::END && self.is_reachable(&peer) && !self.is_other_protocol() {
            self.request_page(&peer, page);
        }
        if is_join && self.is_reachable(&peer) {
            self.ping_with_own_record(&peer, NO_PROBE, Transport::Udp);
        }
        self.schedule_sync_check(RETRY_INTERVAL);
    }

    /// End an exchange without a reply over TCP. Report a seed that answers datagrams, because TCP is then at fault.
    fn abandon_round(&mut self) {
        let Some(round) = self.syncs.current.take() else { return };
        let is_answering = round.heard_at.is_some_and(|at| self.clock.now.since(at) <= RECENT_ANSWER);
        if round.is_join
            && is_answering
            && !self.leaving.is_leaving()
            && let Some(seed) = self.address(&round.peer)
            && !std::mem::replace(&mut self.syncs.has_reported_tcp, true)
        {
            self.output.events.push(Event::JoinProblem { seed, address: self.identity.address, cause: JoinCause::Tcp });
        }
        if self.seeds.is_joining && !self.leaving.is_leaving() {
            self.release_broadcasts();
            self.turn_to_reserve();
        }
    }

    /// Merge a page, and ask for the next one if the current exchange has waited for this page.
    pub(super) fn handle_page(
        &mut self,
        sender: &NodeId,
        from: PagePosition,
        next: PagePosition,
        records: &[u8],
    ) -> Result<(), Error> {
        self.ingest(records)?;
        let is_awaited =
            |round: &&mut AntiEntropyRound| round.peer == *sender && round.page == Some(from) && next > from;
        let Some(round) = self.syncs.current.as_mut().filter(is_awaited) else { return Ok(()) };
        (round.page, round.heard_at) = (Some(next), Some(self.clock.now));
        if next < PagePosition::END {
            round.deadline = round.deadline.max(self.clock.after(LATE_REPLY.1));
            self.request_page(sender, next);
        } else {
            self.complete_join();
        }
        Ok(())
    }

    pub(super) fn handle_sync_request(&mut self, sender: &NodeId, sums: &[u128; 256]) {
        let mut buckets = [0; 32];
        for (bucket, (own, theirs)) in self.table.buckets().iter().zip(sums).enumerate() {
            if own != theirs {
                buckets[bucket / 8] |= 1 << (bucket % 8);
            }
        }
        let mut chunks = self.encode_chunks(&self.entries_in_buckets(&buckets));
        let mut last = chunks.pop().unwrap_or_default();
        self.write_expected_size(&mut last);
        self.write_hold_notice(sender, &mut last);
        for records in chunks {
            self.send_stream(sender, &Message::SyncReply { more: true, buckets, records: &records });
        }
        self.send_stream(sender, &Message::SyncReply { more: false, buckets, records: &last });
    }

    pub(super) fn handle_sync_reply(
        &mut self,
        sender: &NodeId,
        more: bool,
        buckets: &[u8; 32],
        records: &[u8],
    ) -> Result<(), Error> {
        let before = self.counters.records;
        self.ingest(records)?;
        let merged = self.counters.records - before;
        let Some(round) = self.syncs.current.as_mut().filter(|current| current.peer == *sender) else {
            if !more {
                self.complete_join(); // a seed that was given up has replied after all
            }
            return Ok(());
        };
        round.merged += merged;
        for part in record::split(records) {
            let part = part?;
            match part.kind {
                record::KIND_NODE => {
                    let id = SignedBody::signer_of(part.body())?;
                    let (incarnation, issued_at) = NodeRecord::peek_version(part.body()).unwrap_or_default();
                    round.theirs.insert(id, MemberVersion { incarnation, issued_at, status: Status::Alive });
                }
                record::KIND_STATUS => {
                    let (id, precedence) = part.status()?;
                    round.record_status(&id, precedence.incarnation(), precedence.status());
                }
                record::KIND_CERTIFICATE => {
                    let certificate = FailureCertificate::decode(part.body())?;
                    round.record_status(&certificate.subject(), certificate.incarnation(), Status::Unreachable);
                }
                _ => {}
            }
        }
        if more {
            return Ok(());
        }
        let Some(AntiEntropyRound { theirs, merged, .. }) = self.syncs.current.take() else { return Ok(()) };
        let pushed = self.push_records(sender, buckets, &theirs);
        if merged + pushed as u64 > REPEAT_THRESHOLD && !self.is_other_protocol() {
            let wait = self.config.sync_interval * (1.0 + 0.5 * self.rng.unit());
            self.schedule(wait, Timer::AntiEntropy);
        }
        self.complete_join();
        Ok(())
    }

    /// Start anti-entropy with a random reachable member, because the previous exchange transferred many records.
    pub(super) fn sync_again(&mut self) {
        if !self.leaving.is_leaving()
            && let Some(peer) = self.random_member(true)
        {
            self.begin_sync(&peer);
        }
    }

    /// Send an anti-entropy peer the records that it lacks in the hash buckets that differ. Return the number of members sent.
    fn push_records(&mut self, peer: &NodeId, buckets: &[u8; 32], theirs: &HashMap<NodeId, MemberVersion>) -> usize {
        let mut rows = self.entries_in_buckets(buckets);
        rows.retain(|entry| {
            let issued_at = self.contact_of(&entry.id).map_or(0, |contact| contact.issued_at);
            let (incarnation, status) = (entry.precedence.incarnation(), entry.precedence.status());
            let own = MemberVersion { incarnation, issued_at, status };
            theirs.get(&entry.id).is_none_or(|theirs| *theirs < own)
        });
        for records in self.encode_chunks(&rows) {
            self.send_stream(peer, &Message::SyncPush { records: &records });
        }
        rows.len()
    }

    /// Return the members in the hash buckets whose bits are set in `buckets`, in ascending order of id.
    pub(super) fn entries_in_buckets(&self, buckets: &[u8; 32]) -> Vec<MemberEntry> {
        let marked = |id: &NodeId| {
            let bucket = usize::from(id.as_bytes()[0]);
            buckets[bucket / 8] & 1 << (bucket % 8) != 0
        };
        let mut rows: Vec<MemberEntry> = self.table.iter().filter(|entry| marked(&entry.id)).collect();
        rows.sort_unstable_by_key(|entry| entry.id);
        rows
    }

    /// Encode the records of these members in chunks, one per stream message. Node records come first, because a failure certificate counts
    /// only if the receiver already knows its signers.
    fn encode_chunks(&self, rows: &[MemberEntry]) -> Vec<Vec<u8>> {
        let (mut chunks, mut records) = (Vec::new(), Vec::new());
        let mut end_full_chunk = |records: &mut Vec<u8>| {
            if records.len() >= CHUNK_BYTES {
                chunks.push(std::mem::take(records));
            }
        };
        for contact in rows.iter().filter_map(|row| self.contact_of(&row.id)) {
            record::write(&mut records, record::KIND_NODE, contact.bytes());
            end_full_chunk(&mut records);
        }
        for row in rows {
            self.write_evidence(&row.id, &mut records);
            end_full_chunk(&mut records);
        }
        if !records.is_empty() {
            chunks.push(records);
        }
        chunks
    }

    /// Encode the whole membership as records for [`super::Command::Restore`].
    pub fn snapshot(&self) -> Vec<u8> {
        self.encode_chunks(&self.entries_in_buckets(&[0xFF; 32])).concat()
    }

    /// Encode the part of [`Self::snapshot`] that is about these members.
    pub fn snapshot_of(&self, rows: &[MemberEntry]) -> Vec<u8> {
        self.encode_chunks(rows).concat()
    }
}
