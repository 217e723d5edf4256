//! Replication of the shared map: finding its holders, pushing writes, comparing roots, and receipts for flushes.
//!
//! A *holder* is a member that has opened the map. Pushes are neither acknowledged nor repeated, because [`super::map_repair`] fetches
//! whatever is missing from any holder. docs/internals/shared-map.md explains the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::sync::MutexGuard;

use super::Engine;
use super::links::OVERHEAD;
use super::map_handover::Handover;
use super::map_loading::Loading;
use super::map_repair::Repairs;
use super::map_wire::{FRAGMENT, MapHeader, MapMessage, Reassembly, encoded_size, fragments};
use super::packets::Transport;
use super::routes::Route;
use super::timers::{Alarm, Timer};
use super::wire::Message;
use crate::map_entry::{MapBatch, MapFormat, Writer};
use crate::map_replica::MergeOutcome;
use crate::{Error, MapHandle, MapReplica, MapTime, NodeId, Time};

/// Interval between comparisons with a random holder, in seconds.
const ROUND_INTERVAL: f64 = 2.0;
/// Interval between rounds while the replica loads or a flush waits, in seconds.
pub(super) const RETRY_INTERVAL: f64 = 0.25;
/// Maximum number of members that one round asks whether they are holders, so that the answers fit into the socket's buffer.
const QUESTIONS_PER_ROUND: usize = 128;
/// Shortest interval between two timers of expiry, in seconds, so that many entries do not wake the node once each.
const EXPIRY_INTERVAL: f64 = 0.01;
/// Shortest and longest pause after a push, in seconds. The pause doubles while writes continue, since packets cost far more than entries.
const PUSH_PAUSE: (f64, f64) = (0.005, 1.0);
/// Limit of the pause after a push for each member that is writing, in seconds.
const PAUSE_PER_WRITER: f64 = 0.25;
/// Maximum size of a push in bytes: of one message, and of the messages to all holders. More writes spread by repair, which is paced.
const MAX_PUSH: (usize, usize) = (256 << 10, 8 << 20);
/// Size of the entries up to which a push is a datagram, in bytes.
const DATAGRAM_PUSH: usize = 1_000;
const MAP_TOO_OLD: &str = "it holds the shared map of Palaver 0.7, whose entries are no longer accepted";

/// Knowledge of one start of another member.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they occur in any combination")]
pub(super) struct MapPeer {
    pub(super) epoch: u64,
    pub(super) is_holder: bool,
    /// Whether the replica accepts the member's ephemeral entries: the member has sent a message since it was last unreachable.
    is_present: bool,
    format: MapFormat,
    pub(super) is_founder: bool,
    pub(super) is_leaving: bool,
    /// Whether this node has asked the member to confirm the whole map: see [`super::map_handover`].
    pub(super) is_heir: bool,
    pub(super) is_loaded: bool,
    has_lost_source: bool,
    /// Whether the member has asked this node for entries.
    has_fetched: bool,
    /// Number of the member's pushes whose entries this node has.
    pub(super) received: u64,
    /// Number of this node's pushes whose entries the member has.
    confirmed: u64,
    last_push: Option<Time>,
    /// Route of the member's latest question or answer, which all messages but questions take.
    route: Route,
}

impl MapPeer {
    fn format(&self) -> MapFormat {
        if self.is_holder { self.format } else { MapFormat::Leases }
    }
}

/// State of the replication, which stays empty unless the application opens the map.
#[derive(Debug, Clone, Default)]
pub(super) struct MapReplication {
    replica: Option<MapHandle>,
    pub(super) peers: BTreeMap<NodeId, MapPeer>,
    pub(super) repairs: Repairs,
    pub(super) handover: Handover,
    pub(super) loading: Option<Loading>,
    /// Questions since the latest round that have got no answer. The next round repeats them over TCP and through a relay.
    unanswered: BTreeMap<NodeId, MapMessage>,
    round_alarm: Alarm,
    expiry_alarm: Alarm,
    last_round: Time,
    pushes: u64,
    /// Number of pushes that the latest flush waits for.
    flushed_pushes: u64,
    last_push: Time,
    was_bulk_push: bool,
    /// Current pause after a push, in seconds.
    push_pause: f64,
    reassembly: Reassembly,
}

impl Engine {
    /// Become a holder of the map, unless this node is one already.
    pub(super) fn open_map(&mut self, replica: MapHandle, has_fixed_address: bool) -> Result<(), Error> {
        if self.leaving.has_begun() {
            return Err(Error::Stopped);
        }
        if self.map.replica.is_none() {
            self.map.replica = Some(replica);
            self.map.handover.has_fixed_address = has_fixed_address;
            self.map.loading = Some(Loading::new(self.clock.now));
            self.update_own_map_writer();
            self.schedule_map_round(0.0);
        }
        Ok(())
    }

    /// Pass this node's epoch to the replica, if the map is open.
    pub(super) fn update_own_map_writer(&self) {
        if self.map.replica.is_some() {
            self.replica().set_own_writer((self.id, self.identity.incarnation));
        }
    }

    pub(super) fn is_living_writer(&self, (id, epoch): Writer) -> bool {
        self.contacts.get(&id).is_some_and(|contact| contact.epoch == epoch) && self.is_awaited(&id)
    }

    /// End the ephemeral entries of a member that has become unreachable, has left or has restarted. Ask a returning holder for its own.
    pub(super) fn update_map_writer(&mut self, id: &NodeId) {
        let Some(&MapPeer { epoch, is_holder, is_present, .. }) = self.map.peers.get(id) else { return };
        let is_living = self.is_living_writer((*id, epoch));
        if is_present && !is_living {
            self.map.peers.entry(*id).and_modify(|peer| peer.is_present = false);
            self.replica().remove_writer((*id, epoch));
        } else if is_holder && is_living && !is_present {
            self.schedule_map_round(RETRY_INTERVAL);
        }
    }

    /// End the entries that are older than their time to live, and set a timer for the next one.
    fn expire_map(&mut self) {
        let Some(seconds) = self.replica().expire(self.map_time()) else { return };
        let seconds = seconds.max(EXPIRY_INTERVAL);
        // A later deadline is found by a round, so that superseded timers do not pile up.
        if seconds <= ROUND_INTERVAL && self.map.expiry_alarm.advance_to(self.clock.after(seconds)) {
            self.schedule(seconds, Timer::MapExpiry);
        }
    }

    pub(super) fn handle_map_expiry(&mut self) {
        if self.map.expiry_alarm.rings(self.clock.now) {
            self.expire_map();
            self.request_map_push();
        }
    }

    /// Catch up after a stall of this process, during which entries have aged and timers have not.
    pub(super) fn resume_map(&mut self) {
        if self.map.replica.is_some() {
            self.schedule_map_round(0.0);
        }
    }

    /// Return the replica. Only a holder has timers and peers of the map, and handles its messages.
    pub(super) fn replica(&self) -> MutexGuard<'_, MapReplica> {
        self.map.replica.as_ref().expect("the map is open").lock()
    }

    pub(super) fn map_time(&self) -> MapTime {
        MapTime {
            now: self.clock.future_to_caller(self.clock.now),
            unix_micros: self.clock.unix_millis.saturating_mul(1_000),
        }
    }

    /// Merge received entries, and push the local writes that have got new timestamps.
    pub(super) fn merge_map(&mut self, batch: MapBatch) -> MergeOutcome {
        let has_ages = !batch.ages.is_empty();
        let outcome = self.replica().merge(batch, self.map_time());
        if has_ages {
            self.expire_map();
            if self.leaving.has_begun() {
                self.push_map();
            } else {
                self.request_map_push();
            }
        }
        outcome
    }

    /// Return the knowledge of a member's current start.
    pub(super) fn map_peer(&self, id: &NodeId) -> Option<&MapPeer> {
        let epoch = self.contacts.get(id)?.epoch;
        self.map.peers.get(id).filter(|peer| peer.epoch == epoch)
    }

    /// Return the format of the messages to a member. A member that has not answered yet gets no entries, so a wrong guess does no harm.
    pub(super) fn map_format(&self, id: &NodeId) -> MapFormat {
        self.map_peer(id).map_or(MapFormat::Leases, MapPeer::format)
    }

    /// Iterate over the holders that are alive or unreachable.
    pub(super) fn holders(&self) -> impl Iterator<Item = (NodeId, &MapPeer)> {
        let members = self.map.peers.keys().filter(|id| self.peers.ids().binary_search(id).is_ok());
        members.filter_map(|id| Some((*id, self.map_peer(id).filter(|peer| peer.is_holder)?)))
    }

    pub(super) fn living_holders(&self) -> Vec<NodeId> {
        self.holders().map(|(id, _)| id).filter(|id| self.is_awaited(id)).collect()
    }

    /// Iterate over the living members that have not said whether they are holders.
    pub(super) fn possible_holders(&self) -> impl Iterator<Item = NodeId> {
        let members = self.peers.ids().iter().copied();
        members.filter(|id| self.map_peer(id).is_none() && self.is_awaited(id))
    }

    pub(super) fn schedule_map_round(&mut self, seconds: f64) {
        if self.map.round_alarm.advance_to(self.clock.after(seconds)) {
            self.schedule(seconds, Timer::MapRound);
        }
    }

    /// Compare roots with a random holder and with new or returning members, and repeat the questions that have got no answer.
    pub(super) fn run_map_round(&mut self) {
        let now = self.clock.now;
        if !self.map.round_alarm.rings(now) || self.leaving.is_leaving() {
            return;
        }
        self.replica().age_deletions(now.since(self.map.last_round));
        self.map.last_round = now;
        self.expire_map();
        // A writer that has just departed is kept until the report of the view has ended its entries.
        self.map.peers.retain(|id, peer| peer.is_present || self.peers.ids().binary_search(id).is_ok());
        for (id, question) in take(&mut self.map.unanswered) {
            self.send_map_by(Route::Direct, &id, &question, Transport::Tcp);
            if let Some(relay @ Route::Relay(_)) = self.candidate_routes(&id).pop() {
                self.send_map_by(relay, &id, &question, Transport::Udp);
            }
        }
        let returning = self.holders().filter(|(id, peer)| !peer.is_present && self.is_awaited(id)).map(|(id, _)| id);
        let unknown: Vec<_> = self.possible_holders().chain(returning).collect();
        let sources: Vec<_> = self.map_sources().collect();
        let holders = if sources.is_empty() { self.living_holders() } else { sources };
        for id in [self.target_rng.sample(&holders, 1), self.target_rng.sample(&unknown, QUESTIONS_PER_ROUND)].concat()
        {
            self.ask_about_map(id, MapMessage::Compare, Transport::Udp);
        }
        if !self.flushes.is_empty() {
            self.widen_map_handover();
            self.request_receipts(Transport::Udp);
            self.complete_flushes();
        }
        self.check_map_loaded();
        self.schedule_map_round(if self.map.loading.is_some() { RETRY_INTERVAL } else { ROUND_INTERVAL });
    }

    /// Push the application's writes now, unless the pause after the previous push still lasts.
    pub(super) fn request_map_push(&mut self) {
        if self.map.replica.is_some() && self.replica().needs_push() {
            self.push_map_and_pause();
        }
    }

    /// Push the application's writes. If there were any, collect further ones during a pause.
    pub(super) fn push_map_and_pause(&mut self) {
        let now = self.clock.now;
        let is_recent = |push: Time| now.since(push) < 2.0 * PUSH_PAUSE.1;
        let pause = if is_recent(self.map.last_push) { 2.0 * self.map.push_pause } else { 0.0 };
        let has_pushed = self.push_map();
        self.replica().is_push_scheduled = has_pushed;
        if has_pushed {
            let writers = 1 + self.map.peers.values().filter(|peer| peer.last_push.is_some_and(is_recent)).count();
            self.map.push_pause = pause.min(PAUSE_PER_WRITER * writers as f64).clamp(PUSH_PAUSE.0, PUSH_PAUSE.1);
            self.schedule(self.map.push_pause, Timer::MapPush);
        }
    }

    /// Send the unpublished writes to all living holders. Return whether there were any.
    pub(super) fn push_map(&mut self) -> bool {
        let batch = self.replica().publish(self.map_time());
        if batch.entries.is_empty() {
            return false;
        }
        let (size, holders) = (encoded_size(&batch), self.living_holders());
        self.map.pushes += 1;
        (self.map.last_push, self.map.was_bulk_push) = (self.clock.now, size > DATAGRAM_PUSH);
        if size > MAX_PUSH.0 || size * holders.len() > MAX_PUSH.1 {
            self.announce_map_root();
        } else {
            let push = MapMessage::Push(batch);
            holders.iter().for_each(|id| self.send_map(id, &push, self.push_transport()));
        }
        self.expire_map();
        true
    }

    fn push_transport(&self) -> Transport {
        if self.map.was_bulk_push { Transport::Bulk } else { Transport::Udp }
    }

    /// Send the root to as many holders as the fanout of gossip, so that entries which no push has delivered spread like a rumour.
    pub(super) fn announce_map_root(&mut self) {
        let holders = self.living_holders();
        for id in self.target_rng.sample(&holders, self.config.gossip_fanout) {
            self.send_map(&id, &MapMessage::Root, Transport::Udp);
        }
    }

    /// Push all writes, and ask for receipts. Return the number of pushes that the flush must wait for.
    pub(super) fn flush_map(&mut self, is_departure: bool) -> u64 {
        if self.map.replica.is_some() {
            self.push_map();
            self.map.flushed_pushes = self.map.pushes;
            if is_departure {
                self.begin_map_handover();
            }
            self.request_receipts(self.push_transport()); // a request that overtook the push would cause a repair
        }
        self.map.pushes
    }

    /// Iterate over the holders that have not confirmed the first `pushes` of this node, or depend on this node for their first copy.
    pub(super) fn map_debtors(&self, pushes: u64) -> impl Iterator<Item = NodeId> {
        let is_source =
            self.map.replica.is_some() && self.map.loading.is_none() && self.replica().has_lasting_entries();
        let is_only_source = !self.holders().any(|(id, peer)| peer.is_loaded && self.is_awaited(&id));
        let is_copying = move |peer: &MapPeer| {
            is_source && !peer.is_loaded && !peer.has_lost_source && (peer.has_fetched || is_only_source)
        };
        self.holders().filter(move |(_, peer)| peer.confirmed < pushes || is_copying(peer)).map(|(id, _)| id)
    }

    fn request_receipts(&mut self, transport: Transport) {
        let debtors: BTreeSet<_> =
            self.map_debtors(self.map.flushed_pushes).filter(|id| self.is_awaited(id)).chain(self.heirs()).collect();
        for id in debtors {
            self.ask_about_map(id, MapMessage::ReceiptRequest, transport);
            self.schedule_map_round(RETRY_INTERVAL);
        }
    }

    pub(super) fn ask_about_map(&mut self, id: NodeId, question: MapMessage, transport: Transport) {
        self.send_map_by(Route::Direct, &id, &question, transport);
        self.map.unanswered.insert(id, question);
    }

    pub(super) fn send_map(&mut self, to: &NodeId, message: &MapMessage, transport: Transport) {
        self.send_map_by(self.map_peer(to).map_or(Route::Direct, |peer| peer.route), to, message, transport);
    }

    /// Send a message with this node's header, in fragments if it is too long for a datagram.
    fn send_map_by(&mut self, route: Route, to: &NodeId, message: &MapMessage, transport: Transport) {
        let peer = self.map_peer(to);
        let received = peer.map(|peer| peer.received);
        let (format, replica) = (peer.map_or(MapFormat::Leases, MapPeer::format), self.replica());
        let header = MapHeader {
            is_loaded: self.map.loading.is_none(),
            reads_ages: true,
            is_founder: self.is_map_founder(),
            is_leaving: self.leaving.has_begun(),
            format,
            has_lost_source: replica.has_lost_source(),
            root: replica.root_in(format),
            pushes: self.map.pushes + u64::from(peer.is_some_and(|peer| peer.is_heir)),
            received: received.unwrap_or(0),
        };
        drop(replica);
        let payload = message.encode(header);
        let room = self.config.packet_bytes - 2 * OVERHEAD; // a relayed packet is wrapped in another
        if transport != Transport::Udp || payload.len() <= room {
            return self.send_map_payload(route, to, &payload, transport, received.is_none());
        }
        for fragment in fragments(&payload, self.rng.bits(), room) {
            self.send_map_payload(route, to, &fragment, transport, false);
        }
    }

    fn send_map_payload(&mut self, route: Route, to: &NodeId, payload: &[u8], transport: Transport, introduce: bool) {
        let message = Message::Map { payload };
        self.send_packet_by(route, to, message.kind(), message.to_packet(), transport, introduce);
    }

    /// Handle a message or a fragment from the start `epoch` of a member.
    pub(super) fn handle_map_packet(
        &mut self,
        sender: &NodeId,
        epoch: u64,
        payload: &[u8],
        transport: Transport,
        route: Route,
    ) -> Result<(), Error> {
        let (header, mut message) = match payload {
            [FRAGMENT, fragment @ ..] => match self.map.reassembly.add(*sender, fragment)? {
                Some(message) => MapMessage::decode(&message)?,
                None => return Ok(()),
            },
            _ => MapMessage::decode(payload)?,
        };
        let is_current = self.contacts.get(sender).is_some_and(|contact| contact.epoch == epoch);
        if !is_current || self.bans.contains_key(sender) {
            return Ok(());
        }
        if self.map.replica.is_some() {
            if !header.reads_ages && message != MapMessage::Closed {
                // Such a holder would adopt a timestamp from the future for all its keys.
                self.report_refusal(*sender, MAP_TOO_OLD);
                message = MapMessage::Closed;
            }
            self.record_map_header(sender, epoch, (message != MapMessage::Closed).then_some(header));
            if !matches!(message, MapMessage::Push(_)) {
                self.map.peers.entry(*sender).and_modify(|peer| peer.route = route);
            }
            let reply_transport = if transport == Transport::Udp { transport } else { Transport::Bulk };
            self.handle_map_message(sender, header, message, reply_transport);
            self.check_map_loaded();
            self.replace_lost_heirs();
            self.complete_flushes();
        } else if message == MapMessage::Compare {
            let payload = MapMessage::Closed.encode(MapHeader::default());
            self.send_map_payload(route, sender, &payload, transport, false);
        }
        Ok(())
    }

    /// Record the state of a member, which has no header unless it is a holder. The counters only grow, so messages may arrive in any order.
    fn record_map_header(&mut self, sender: &NodeId, epoch: u64, header: Option<MapHeader>) {
        if self.map.peers.get(sender).is_none_or(|peer| peer.epoch != epoch) {
            self.update_map_writer(sender); // the entries of an earlier start
            self.map.peers.insert(*sender, MapPeer { epoch, ..MapPeer::default() });
        }
        let Some(header) = header else { return };
        let is_covered = self.replica().covers(header.root);
        let has_arrived = !self.map.peers[sender].is_present && self.is_awaited(sender);
        let peer = self.map.peers.entry(*sender).or_default();
        let is_new = !replace(&mut peer.is_holder, true);
        (peer.format, peer.has_lost_source) = (header.format, header.has_lost_source);
        peer.is_present |= has_arrived;
        peer.is_founder |= header.is_founder;
        peer.is_leaving |= header.is_leaving;
        self.map.handover.has_known_holder = true;
        self.map.handover.is_confirmed |= peer.is_heir && !header.is_leaving && header.received > self.map.pushes;
        peer.is_loaded |= header.is_loaded;
        peer.confirmed = peer.confirmed.max(header.received);
        if is_covered {
            peer.received = peer.received.max(header.pushes);
        }
        if has_arrived {
            self.replica().add_writer((*sender, epoch));
            self.map.repairs.has_new_writer = true;
        }
        if header.is_loaded && self.map.loading.is_some() {
            self.record_map_source((*sender, epoch), is_new);
            if is_covered {
                self.record_map_copy(sender);
            }
        }
    }

    fn handle_map_message(&mut self, sender: &NodeId, header: MapHeader, message: MapMessage, transport: Transport) {
        match message {
            MapMessage::Closed | MapMessage::Receipt => drop(self.map.unanswered.remove(sender)),
            MapMessage::Compare => self.answer_comparison(sender, header, transport),
            MapMessage::Root => {
                self.map.unanswered.remove(sender);
                self.compare_map_roots(sender, header);
            }
            MapMessage::ReceiptRequest => {
                self.send_map(sender, &MapMessage::Receipt, transport);
                if self.map_peer(sender).is_some_and(|peer| peer.received < header.pushes) {
                    self.queue_map_repair(*sender, header.root);
                }
            }
            MapMessage::Push(entries) => self.handle_map_push(sender, header, entries),
            MapMessage::SumsRequest { id } => {
                self.map.peers.entry(*sender).and_modify(|peer| peer.has_fetched = true);
                let sums = self.replica().sums(header.format);
                self.send_map(sender, &MapMessage::Sums { id, sums }, transport);
            }
            MapMessage::Sums { id, sums } => self.handle_map_sums(sender, id, header, &sums, transport),
            MapMessage::PageRequest { id, buckets, range, known } => {
                let (last, entries) = self.collect_map_page(buckets, range, known, header.format, transport);
                self.send_map(sender, &MapMessage::Page { id, last, entries }, transport);
            }
            MapMessage::Page { id, last, entries } => self.handle_map_page(sender, id, last, entries, transport),
            MapMessage::Search { founder, seconds } => self.search_for_founder(founder, seconds as f64),
        }
    }

    fn answer_comparison(&mut self, sender: &NodeId, header: MapHeader, transport: Transport) {
        if !header.is_loaded {
            self.push_map(); // the first copy should have all writes so far
        }
        self.send_map(sender, &MapMessage::Root, transport);
        self.compare_map_roots(sender, header);
    }

    fn compare_map_roots(&mut self, sender: &NodeId, header: MapHeader) {
        if header.is_loaded && !self.map.loading.as_ref().is_some_and(|loading| loading.is_overdue(self.clock.now)) {
            self.queue_map_repair(*sender, header.root);
        }
    }

    fn handle_map_push(&mut self, sender: &NodeId, header: MapHeader, entries: MapBatch) {
        let outcome = self.merge_map(entries);
        let is_equal = self.replica().covers(header.root);
        let Some(peer) = self.map.peers.get_mut(sender) else { return };
        peer.last_push = Some(self.clock.now);
        if is_equal || (header.pushes == peer.received.saturating_add(1) && !outcome.has_overflowed) {
            peer.received = peer.received.max(header.pushes);
        }
    }
}
