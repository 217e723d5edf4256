//! Routes of the logs: a member that answers probes only over TCP or through other members gets its messages in the same way.
//!
//! | observation | action |
//! |---|---|
//! | a log to a living member is stuck | test the direct route, TCP, and some relays |
//! | a test is answered | take the first route that answers, and later any better one |
//! | a log uses a detour | test the direct route now and then |
//! | a log stays stuck | report [`Event::DeliveryStalled`], and tell the member in further tests |
//!
//! Only the origin of a log chooses a route, because answers and acknowledgements return the way that their cause has come. A detour wraps
//! the packet that is encrypted for the receiver, so a relay can neither read nor change the packet, and keeps no state. The rounds of the
//! logs drive all tests, so idle members send none.

use std::collections::BTreeMap;

use super::batch::Lane;
use super::packets::Transport;
use super::wire::{MAX_DATA, Message};
use super::{Engine, Event};
use crate::envelope::{HEAD, SENDER};
use crate::{Error, NodeId, Time};

/// Interval between the tests for one member, in seconds: while a log is stuck, and on a working detour or after a reported stall.
const TEST_INTERVALS: (f64, f64) = (0.5, 2.0);
/// Maximum number of members whose routes are tested in one second. A partition makes the logs to many members stuck at once.
const MAX_SEARCHES_PER_SECOND: u32 = 128;
/// Duration of a search after which both applications are told, in seconds. Failure detection finds a crash sooner.
const REPORT_AFTER: f64 = 5.0;
/// Time without a stuck log that ends a search, in seconds. A stuck log has several rounds in this time.
const SEARCH_GAP: f64 = 0.45;

/// Way that packets take between two members. The lesser route is the better one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    #[default]
    Direct,
    /// The bulk connection also carries the datagrams.
    Tcp,
    /// This member forwards datagrams as datagrams, and all other packets on its bulk connection.
    Relay(NodeId),
}

#[derive(Debug, Clone, Copy)]
struct Search {
    began_at: Time,
    /// Latest time at which a log was stuck.
    stuck_at: Time,
    /// Id of the stall once it has been reported: the Unix time of the report, in milliseconds.
    stall: Option<u64>,
}

#[derive(Debug, Clone, Default)]
struct MemberRoute {
    route: Route,
    tested_at: Option<Time>,
    /// Whether none of the search's latest tests has been answered, so that a worse route than the current one is welcome.
    awaits_answer: bool,
    search: Option<Search>,
    /// Id of the latest stall that the member has reported to this node.
    incoming_stall: Option<u64>,
}

/// Routes to the members to which a log has ever been stuck.
#[derive(Debug, Clone, Default)]
pub(super) struct Routes {
    by_member: BTreeMap<NodeId, MemberRoute>,
    second_began_at: Option<Time>,
    searches_this_second: u32,
}

impl Routes {
    pub(super) fn forget(&mut self, id: &NodeId) {
        self.by_member.remove(id);
    }
}

impl Engine {
    /// Send a message that fits into a datagram by a route.
    pub(super) fn send_by(&mut self, route: Route, to: &NodeId, message: &Message<'_>) {
        self.send_packet_by(route, to, message.kind(), message.to_packet(), Transport::Udp, false);
    }

    /// Send a packet as [`Self::send_packet`] does, by a route.
    pub(super) fn send_packet_by(
        &mut self,
        route: Route,
        to: &NodeId,
        kind: u8,
        packet: Vec<u8>,
        transport: Transport,
        introduce: bool,
    ) {
        if route == Route::Direct {
            return self.send_packet(to, kind, packet, transport, introduce);
        }
        let Some((_, mut packet)) = self.seal(to, kind, packet) else { return };
        if let Route::Relay(relay) = route {
            // The relay knows the sender, and a further field for the receiver would exceed the minimum MTU of IPv6.
            packet[SENDER].copy_from_slice(to.as_bytes());
            self.send_as(&relay, &Message::RelayRequest { packet: &packet }, transport, introduce);
        } else {
            self.send_as(to, &Message::Detoured { packet: &packet }, Transport::Bulk, introduce);
        }
    }

    /// Forward a packet from one member to another.
    pub(super) fn relay(&mut self, sender: &NodeId, packet: &[u8], transport: Transport) -> Result<(), Error> {
        let to = NodeId::try_from(packet.get(SENDER).ok_or(Error::Decode("a relayed packet must have a header"))?)?;
        if self.is_current_member(sender) && self.is_current_member(&to) {
            let mut packet = packet.to_vec();
            packet[SENDER].copy_from_slice(sender.as_bytes());
            let transport = if transport == Transport::Udp { Transport::Udp } else { Transport::Bulk };
            self.send_as(&to, &Message::Detoured { packet: &packet }, transport, false);
        }
        Ok(())
    }

    /// Send the tests that are due for a member to which a log is sending, and return the route for that log.
    pub(super) fn maintain_route(&mut self, id: &NodeId, is_stuck: bool) -> Route {
        if is_stuck && self.is_awaited(id) {
            self.search_route(id);
        }
        let Some(member) = self.routes.by_member.get_mut(id) else { return Route::Direct };
        let route = member.route;
        if route != Route::Direct && !is_stuck && self.clock.allows(&mut member.tested_at, TEST_INTERVALS.1) {
            self.test_route(Route::Direct, id, None);
        }
        route
    }

    fn search_route(&mut self, id: &NodeId) {
        let is_suspected = !self.is_reachable(id);
        let (now, routes) = (self.clock.now, &mut self.routes);
        let member = routes.by_member.entry(*id).or_default();
        member.search.take_if(|search| now.since(search.stuck_at) > SEARCH_GAP);
        let search = member.search.get_or_insert(Search { began_at: now, stuck_at: now, stall: None });
        search.stuck_at = now;
        if search.stall.is_none() && !is_suspected && now.since(search.began_at) >= REPORT_AFTER {
            (search.stall, member.tested_at) = (Some(self.clock.unix_millis), None);
            self.output.events.push(Event::DeliveryStalled { node: *id, is_incoming: false });
        }
        if self.clock.allows(&mut routes.second_began_at, 1.0) {
            routes.searches_this_second = 0;
        }
        let stall = search.stall;
        let interval = if stall.is_some() { TEST_INTERVALS.1 } else { TEST_INTERVALS.0 };
        if routes.searches_this_second < MAX_SEARCHES_PER_SECOND && self.clock.allows(&mut member.tested_at, interval) {
            routes.searches_this_second += 1;
            member.awaits_answer = true;
            for route in self.candidate_routes(id) {
                self.test_route(route, id, stall);
            }
        }
    }

    /// Return the routes that a probe of a member would try.
    pub(super) fn candidate_routes(&mut self, to: &NodeId) -> Vec<Route> {
        let members = self.peers.ids();
        let (before, from_there) = members.split_at(self.target_rng.below(members.len().max(1)));
        let can_relay = |id: &&NodeId| *id != to && self.is_reachable(id) && !self.has_stuck_log(id);
        let relays = from_there.iter().chain(before).filter(can_relay).take(self.config.indirect_probes);
        [Route::Direct, Route::Tcp].into_iter().chain(relays.copied().map(Route::Relay)).collect()
    }

    fn has_stuck_log(&self, id: &NodeId) -> bool {
        let mut logs = Lane::ALL.into_iter().filter_map(|lane| self.outgoing.logs.get(&lane.log_to(id)));
        logs.any(|log| log.is_stuck(id, self.clock.now))
    }

    fn test_route(&mut self, route: Route, to: &NodeId, stall: Option<u64>) {
        let test = Message::RouteTest { stall };
        let mut packet = test.to_packet();
        if route == Route::Direct {
            // The direct route wins whenever it answers, so it must prove that it carries full batches.
            packet.resize(HEAD + MAX_DATA, 0);
            if stall.is_some() {
                self.send(to, &test);
            }
        }
        self.send_packet_by(route, to, test.kind(), packet, Transport::Udp, false);
    }

    /// Answer a test of `size` bytes, and report the sender's stall once. A short direct test only carries that news.
    pub(super) fn handle_route_test(&mut self, sender: &NodeId, route: Route, stall: Option<u64>, size: usize) {
        if route != Route::Direct || size >= MAX_DATA {
            self.send_by(route, sender, &Message::RouteAck);
        }
        if let Some(stall) = stall
            && self.routes.by_member.entry(*sender).or_default().incoming_stall.replace(stall) != Some(stall)
        {
            self.output.events.push(Event::DeliveryStalled { node: *sender, is_incoming: true });
        }
    }

    pub(super) fn handle_route_ack(&mut self, sender: &NodeId, route: Route) {
        let (now, is_stuck) = (self.clock.now, self.has_stuck_log(sender));
        let Some(member) = self.routes.by_member.get_mut(sender) else { return };
        let is_needed = std::mem::take(&mut member.awaits_answer) && is_stuck;
        let is_better = route < member.route && !matches!(route, Route::Relay(_));
        if route == member.route || !(is_needed || is_better) {
            return;
        }
        member.route = route;
        for key in Lane::ALL.map(|lane| lane.log_to(sender)) {
            if let Some(log) = self.outgoing.logs.get_mut(&key).filter(|log| log.is_stuck(sender, now))
                && let Some(cursor) = log.cursors.get_mut(sender)
            {
                cursor.retry();
                self.wake_log(key, now);
            }
        }
    }
}
