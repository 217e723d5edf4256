//! Anti-entropy: pings and acks carry a hash of the membership table. If two nodes' hashes keep differing, the nodes exchange records.
//!
//! The node that notices the difference sends its 256 bucket sums. The other one answers with its records in the differing buckets. The
//! first one merges them and returns the records that the other lacks. All messages use streams. If many records were exchanged, as after a
//! partition, the node starts another exchange with any member: gossip has room for only a few records in each packet, and pings are rare
//! when many members have been unreachable.

use std::collections::HashMap;

use super::timers::Timer;
use super::wire::Message;
use super::{Engine, Event, FailureCertificate};
use crate::signed_body::SignedBody;
use crate::{Error, MemberEntry, NodeId, NodeRecord, Status, Time, record};

/// State of the anti-entropy exchanges that this node initiates.
#[derive(Debug, Clone, Default)]
pub(super) struct AntiEntropyState {
    mismatch_since: Option<Time>,
    started_at: Option<Time>,
    current: Option<AntiEntropyRound>,
}

#[derive(Debug, Clone)]
struct AntiEntropyRound {
    peer: NodeId,
    theirs: HashMap<NodeId, MemberVersion>,
    /// Number of records from the peer that were new to this node.
    merged: u64,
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
        if root == self.table.cached_root() {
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
        let wait = if self.syncs.current.is_some() { ROUND_TIMEOUT } else { self.config.sync_interval };
        if !self.clock.allows(&mut self.syncs.started_at, wait) {
            return;
        }
        self.counters.syncs += 1;
        self.syncs.current = Some(AntiEntropyRound { peer: *peer, theirs: HashMap::new(), merged: 0 });
        let sums = Box::new(self.table.buckets());
        self.send_stream(peer, &Message::SyncRequest { sums });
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
        if std::mem::take(&mut self.seeds.is_joining) {
            self.output.events.push(Event::Joined);
            self.seeds.has_met_cluster = true;
            self.finish_join();
            self.subscribe();
        }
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
    fn entries_in_buckets(&self, buckets: &[u8; 32]) -> Vec<MemberEntry> {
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
