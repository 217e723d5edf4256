//! Anti-entropy of the shared map: fetching the entries that another holder has, and this node lacks.
//!
//! A node asks one source at a time for its bucket sums, and then for pages of the buckets that differ. Each page request lists the
//! fingerprints that the node has, so only missing entries travel. The source keeps no state. Requests alternate between TCP and UDP
//! until one is answered.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use super::Engine;
use super::map_wire::{MapHeader, MapMessage};
use super::packets::Transport;
use super::timers::Timer;
use crate::map_entry::{KeyHash, MapBatch, MapFormat};
use crate::map_replica::{BucketSet, MergeOutcome};
use crate::{NodeId, Time};

/// Maximum number of sources that wait for their turn. Later comparisons find the others again.
const MAX_QUEUED: usize = 4;
/// Timeout of the first attempt of a request beyond three round trips, in seconds. It doubles with each attempt.
const FIRST_TIMEOUT: f64 = 0.4;
/// Number of attempts of a request: while another source waits, and otherwise.
const MAX_ATTEMPTS: (u32, u32) = (2, 4);
/// Time after which a repair over UDP tries TCP again, whose pages are far larger, in seconds.
const TCP_RETRY_INTERVAL: f64 = 2.0;

/// Return the maximum number of fingerprints in a page request, and the size in bytes at which a page ends.
fn page_limits(transport: Transport) -> (usize, usize) {
    if transport == Transport::Udp { (128, 4 << 10) } else { (2_048, 128 << 10) }
}

#[derive(Debug, Clone)]
struct Repair {
    source: NodeId,
    /// Id of the open request. All attempts share the id, so a late answer counts.
    request: u64,
    attempts: u32,
    transport: Transport,
    last_tcp_attempt: Time,
    /// State of the source when it sent its sums, and the buckets that differed. None until the sums arrive.
    difference: Option<(MapHeader, BucketSet)>,
    /// Lowest key hash that no page has covered.
    next: KeyHash,
    outcome: MergeOutcome,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Repairs {
    current: Option<Repair>,
    /// Sources that wait for their turn, with their roots.
    queued: VecDeque<(NodeId, u64)>,
    /// Whether a writer has arrived or returned since the latest sums, so that earlier pages may have lost its ephemeral entries.
    pub(super) has_new_writer: bool,
}

impl Repairs {
    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none()
    }

    /// Remove and return the repair that waits for this answer.
    fn take_answered(&mut self, sender: &NodeId, id: u64) -> Option<Repair> {
        self.current.take_if(|repair| repair.source == *sender && repair.request == id)
    }
}

impl Engine {
    /// Arrange a repair from a holder, unless its root is that of this node.
    pub(super) fn queue_map_repair(&mut self, source: NodeId, root: u64) {
        let queued = &mut self.map.repairs.queued;
        queued.retain(|(other, other_root)| *other != source && *other_root != root);
        if queued.len() < MAX_QUEUED {
            queued.push_back((source, root));
        }
        self.start_map_repair();
    }

    fn start_map_repair(&mut self) {
        let own_roots = [MapFormat::Plain, MapFormat::Leases].map(|format| self.replica().root_in(format));
        let repairs = &mut self.map.repairs;
        repairs.queued.retain(|(_, root)| !own_roots.contains(root));
        if repairs.current.as_ref().is_none_or(|repair| repair.attempts > MAX_ATTEMPTS.0)
            && let Some((source, _)) = repairs.queued.pop_front()
            && repairs.current.as_ref().is_none_or(|repair| repair.source != source)
        {
            let (transport, outcome) = (Transport::Bulk, MergeOutcome::default());
            self.continue_map_repair(Repair {
                source,
                request: 0,
                attempts: 0,
                transport,
                last_tcp_attempt: self.clock.now,
                difference: None,
                next: 0,
                outcome,
            });
        }
    }

    /// Send the next attempt of a repair's request, and make that repair the current one.
    fn continue_map_repair(&mut self, mut repair: Repair) {
        if repair.attempts == 0 {
            repair.request = self.rng.bits();
            if self.clock.now.since(repair.last_tcp_attempt) >= TCP_RETRY_INTERVAL {
                repair.transport = Transport::Bulk;
            }
        }
        if repair.transport == Transport::Bulk {
            repair.last_tcp_attempt = self.clock.now;
        }
        let id = repair.request;
        let request = repair.difference.map_or(MapMessage::SumsRequest { id }, |(header, buckets)| {
            let replica = self.replica();
            let mut own = replica.scan(buckets, repair.next..=KeyHash::MAX, header.format);
            let listed = own.by_ref().take(page_limits(repair.transport).0);
            let known = listed.map(|(_, slot)| slot.fingerprint[header.format]).collect();
            let last = own.next().map_or(KeyHash::MAX, |(hash, ..)| hash - 1);
            MapMessage::PageRequest { id, buckets, range: repair.next..=last, known }
        });
        self.send_map(&repair.source, &request, repair.transport);
        let round_trip = self.round_trips.smoothed(self.zone_hash(&repair.source)).unwrap_or(0.1);
        self.schedule(3.0 * round_trip + FIRST_TIMEOUT * f64::from(1 << repair.attempts), Timer::MapRepair(id));
        repair.attempts += 1;
        self.map.repairs.current = Some(repair);
    }

    /// Repeat an unanswered request over the other transport, or turn to another source.
    pub(super) fn retry_map_repair(&mut self, id: u64) {
        let Some(repair) = self.map.repairs.current.take_if(|repair| repair.request == id) else { return };
        if repair.attempts < MAX_ATTEMPTS.1 && self.is_awaited(&repair.source) {
            let transport = if repair.transport == Transport::Udp { Transport::Bulk } else { Transport::Udp };
            self.continue_map_repair(Repair { transport, ..repair });
        }
        self.start_map_repair();
    }

    pub(super) fn handle_map_sums(
        &mut self,
        sender: &NodeId,
        id: u64,
        header: MapHeader,
        sums: &[u64],
        transport: Transport,
    ) {
        let Some(mut repair) = self.map.repairs.take_answered(sender, id) else { return };
        let buckets = self.replica().differing_buckets(sums, header.format);
        self.map.repairs.has_new_writer = false;
        repair.difference = Some((header, buckets));
        if buckets == BucketSet::default() {
            self.finish_map_repair(&repair);
        } else {
            self.continue_map_repair(Repair { attempts: 0, transport, ..repair });
        }
    }

    /// Return the last key hash that a page covers, and the entries up to that hash whose fingerprints are not `known`.
    pub(super) fn collect_map_page(
        &mut self,
        buckets: BucketSet,
        range: RangeInclusive<KeyHash>,
        mut known: Vec<u64>,
        format: MapFormat,
        transport: Transport,
    ) -> (KeyHash, MapBatch) {
        self.push_map(); // an unpublished write in the page would make the receiver differ from all other holders
        known.sort_unstable();
        let (mut entries, mut size, mut last) = (Vec::new(), 0, *range.end());
        let mut replica = self.replica();
        for (hash, slot) in replica.scan(buckets, range, format) {
            if known.binary_search(&slot.fingerprint[format]).is_err() {
                size += slot.entry.as_bytes().len();
                entries.push((slot.entry.clone(), slot.written));
                if size >= page_limits(transport).1 {
                    last = hash;
                    break;
                }
            }
        }
        (last, replica.batch(entries, self.map_time()))
    }

    pub(super) fn handle_map_page(
        &mut self,
        sender: &NodeId,
        id: u64,
        last: KeyHash,
        entries: MapBatch,
        transport: Transport,
    ) {
        let outcome = self.merge_map(entries); // on a narrow line, a page can arrive after its repair was given up
        let Some(mut repair) = self.map.repairs.take_answered(sender, id) else { return };
        repair.outcome.has_changed |= outcome.has_changed;
        repair.outcome.has_overflowed |= outcome.has_overflowed;
        match last.checked_add(1) {
            Some(next) => self.continue_map_repair(Repair { attempts: 0, transport, next, ..repair }),
            None => self.finish_map_repair(&repair),
        }
    }

    /// Confirm the source's pushes, pass any news on, and turn to the next source.
    fn finish_map_repair(&mut self, repair: &Repair) {
        if let Some((header, _)) = repair.difference {
            if self.map.repairs.has_new_writer && self.map.loading.is_some() {
                return self.continue_map_repair(Repair { attempts: 0, difference: None, next: 0, ..*repair });
            }
            if header.is_loaded {
                self.record_map_copy(&repair.source);
            }
            self.map.repairs.queued.retain(|(_, root)| *root != header.root);
            if !repair.outcome.has_overflowed
                && let Some(peer) = self.map.peers.get_mut(&repair.source)
                && peer.received < header.pushes
            {
                peer.received = header.pushes;
                self.send_map(&repair.source, &MapMessage::Receipt, repair.transport);
            }
        }
        if repair.outcome.has_changed {
            self.announce_map_root();
        }
        self.start_map_repair();
    }
}
