//! Survival of the shared map in restarts: the handover before a departure, and the search for a founder that has restarted.
//!
//! A leaving holder chooses *heirs*, and reports one more push to them than it has sent. An heir can confirm that push only with an equal
//! root or after a complete repair, so its receipt covers the whole map. A *founder* has a fixed address and no seeds, so the other holders
//! must find it after its restart.

use std::collections::VecDeque;
use std::net::SocketAddr;

use super::Engine;
use super::map_wire::MapMessage;
use super::packets::Transport;
use super::shared_map::{MapPeer, RETRY_INTERVAL};
use crate::map_entry::MapFormat;
use crate::{NodeId, Time};

/// Time after its start for which a member that founds a cluster waits to be found, in seconds: three greetings of a vacant address.
const FOUNDER_WAIT: f64 = 1.5;
/// Time for which one holder greets the address of a founder that has left, in seconds. It covers the reboot of a machine.
const FOUNDER_SEARCH: f64 = 600.0;
/// Time for which the last holder greets the addresses of former holders before it leaves, in seconds.
const LAST_SEARCH: f64 = 0.45;
/// Maximum number of addresses of former holders.
const MAX_FORMER_HOLDERS: usize = 8;

#[derive(Debug, Clone, Default)]
pub(super) struct Handover {
    /// Whether an earlier process may have had this node's address.
    pub(super) has_fixed_address: bool,
    pub(super) has_known_holder: bool,
    /// Whether an heir has confirmed the whole map before beginning to leave itself.
    pub(super) is_confirmed: bool,
    begun_at: Option<Time>,
    /// Addresses of holders that have left, and may return without seeds. The latest is first.
    former_holders: VecDeque<SocketAddr>,
    /// Founder that this node has searched for last, and the end of that search.
    search: Option<(NodeId, Time)>,
}

impl Engine {
    pub(super) fn is_map_founder(&self) -> bool {
        self.map.handover.has_fixed_address && self.seeds.may_found && self.seeds.configured.is_empty()
    }

    /// Return whether holders that knew an earlier process at this address may still be about to make contact.
    pub(super) fn awaits_former_cluster(&self) -> bool {
        let is_new = self.clock.now.since(self.own.started_at) < FOUNDER_WAIT;
        is_new && self.is_map_founder() && !self.seeds.has_met_cluster
    }

    /// Remember the address of a holder that has left. The holder with the lowest id searches for a founder.
    pub(super) fn record_holder_departure(&mut self, id: &NodeId) {
        let (Some(peer), Some(address)) = (self.map_peer(id), self.address(id)) else { return };
        let is_founder = peer.is_founder;
        // A seed that had seeds of its own is no founder, but may return without any.
        if is_founder || (peer.is_holder && !self.seeds.may_found && self.seeds.configured.contains(&address)) {
            self.remember_former_holder(address);
        }
        if is_founder && self.staying_holders().all(|(other, _)| other > self.id) {
            self.search_for_founder(*id, FOUNDER_SEARCH);
        }
    }

    fn remember_former_holder(&mut self, address: SocketAddr) {
        let addresses = &mut self.map.handover.former_holders;
        addresses.retain(|other| *other != address);
        addresses.push_front(address);
        addresses.truncate(MAX_FORMER_HOLDERS);
    }

    /// Greet the address in a founder's last record until a member is there. A leaving holder passes this task on to its heirs.
    pub(super) fn search_for_founder(&mut self, founder: NodeId, seconds: f64) {
        if let Some(address) = self.vacant_address_of(&founder) {
            let seconds = seconds.min(FOUNDER_SEARCH);
            self.map.handover.search = Some((founder, self.clock.after(seconds)));
            self.remember_former_holder(address);
            self.watch_vacant_address(address, seconds);
        }
    }

    fn vacant_address_of(&self, founder: &NodeId) -> Option<SocketAddr> {
        let address = self.address(founder)?;
        let mut others = self.peers.ids().iter().filter(|id| *id != founder);
        (address != self.identity.address && !others.any(|id| self.address(id) == Some(address))).then_some(address)
    }

    fn pass_search_on(&mut self, heir: &NodeId) {
        let Some((founder, until)) = self.map.handover.search else { return };
        if self.clock.now < until {
            let seconds = until.since(self.clock.now) as u64;
            self.send_map(heir, &MapMessage::Search { founder, seconds }, Transport::Udp);
        }
    }

    fn staying_holders(&self) -> impl Iterator<Item = (NodeId, &MapPeer)> {
        self.holders().filter(|(id, peer)| !peer.is_leaving && self.is_awaited(id))
    }

    /// Begin the handover. All writes must have been pushed.
    pub(super) fn begin_map_handover(&mut self) {
        self.map.handover.begun_at = Some(self.clock.now);
        self.widen_map_handover();
    }

    /// Return whether this node is leaving with entries that no other holder has confirmed, although it has known one.
    fn owes_map_handover(&self) -> bool {
        let Handover { begun_at, has_known_holder, is_confirmed, .. } = self.map.handover;
        begun_at.is_some() && has_known_holder && !is_confirmed && self.replica().has_lasting_entries()
    }

    /// Return whether the handover is incomplete, and can still succeed.
    pub(super) fn awaits_map_handover(&self) -> bool {
        let Handover { begun_at, former_holders, .. } = &self.map.handover;
        let is_searching =
            !former_holders.is_empty() && begun_at.is_some_and(|at| self.clock.now.since(at) < LAST_SEARCH);
        self.owes_map_handover()
            && (is_searching || self.staying_holders().next().is_some() || self.possible_holders().next().is_some())
    }

    /// End the handover of a departure that is otherwise complete. Return whether the handover has succeeded or was unnecessary.
    pub(super) fn finish_map_handover(&self) -> bool {
        let has_failed = self.owes_map_handover();
        if has_failed {
            self.replica().was_last_copy = self.holders().all(|(_, peer)| peer.is_leaving);
        }
        !has_failed
    }

    /// Iterate over the heirs whose receipt would complete the handover.
    pub(super) fn heirs(&self) -> impl Iterator<Item = NodeId> {
        let is_owed = self.owes_map_handover();
        self.staying_holders().filter(move |(_, peer)| is_owed && peer.is_heir).map(|(id, _)| id)
    }

    /// Double the number of heirs, because some may have crashed. Greet the former holders if no holder stays.
    pub(super) fn widen_map_handover(&mut self) {
        if self.owes_map_handover() {
            self.appoint_heirs(self.heirs().count().max(1));
            if self.heirs().next().is_none() {
                self.map.handover.former_holders.clone().into_iter().for_each(|address| self.send_greeting(address));
            }
            self.schedule_map_round(RETRY_INTERVAL);
        }
    }

    /// Ask another holder at once if no heir stays.
    pub(super) fn replace_lost_heirs(&mut self) {
        if self.owes_map_handover() && !self.leaving.is_leaving() && self.heirs().next().is_none() {
            for id in self.appoint_heirs(1) {
                self.ask_about_map(id, MapMessage::ReceiptRequest, Transport::Udp);
            }
        }
    }

    fn appoint_heirs(&mut self, count: usize) -> Vec<NodeId> {
        // A holder that knows no leases would confirm the map without the entries that expire.
        let knows_leases = |id: &NodeId| self.map_format(id) == MapFormat::Leases;
        let needs_leases = self.replica().has_deadlines() && self.staying_holders().any(|(id, _)| knows_leases(&id));
        let others = self.staying_holders().filter(|(_, peer)| !peer.is_heir).map(|(id, _)| id);
        let candidates: Vec<_> = others.filter(|id| !needs_leases || knows_leases(id)).collect();
        let heirs = self.target_rng.sample(&candidates, count);
        for id in &heirs {
            self.map.peers.entry(*id).and_modify(|peer| peer.is_heir = true);
            self.pass_search_on(id);
        }
        heirs
    }
}
