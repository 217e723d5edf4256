//! The part of a pipe's end that senders and receivers have in common: key, route, replay protection of statuses, and detection of silence.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use str0m::net::Protocol;

use crate::outbox::{Outbox, TransportTuple};
use crate::pipe_format::{Header, MessageType, PipeCipher, PipeId};
use crate::sfu::{Datagram, Event};

/// Interval between the statuses of an idle pipe.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// Silence after which the route may be broken, so that statuses go to all addresses again.
pub(crate) const ROUTE_TIMEOUT: Duration = Duration::from_secs(1);
/// Silence after which an end closes, because the other end is gone.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of addresses of the other end that are tried.
const MAX_ADDRESSES: usize = 16;
/// Maximum number of pipes for one track and node: one in use, and the ones that are to replace it.
const MAX_CHANNELS: usize = 4;
/// Limits of the time for which a lost packet can be retransmitted.
const MIN_RECOVERY_TIME: Duration = Duration::from_millis(500);
const MAX_RECOVERY_TIME: Duration = Duration::from_secs(3);
/// Maximum number of packets that a sender keeps for retransmission, and that a receiver holds back behind a lost one.
pub(crate) const MAX_WINDOW: usize = 8192;

/// Parameters for one end of a pipe.
#[derive(Clone)]
pub struct PipeEnd {
    /// Id that both ends share.
    pub id: PipeId,
    /// Secret that both ends share. Using it for a second pipe, or for the same pipe after closing it, would repeat nonces.
    pub key: [u8; 16],
    /// Addresses that this node's UDP sockets are bound to.
    pub local_addresses: Vec<SocketAddr>,
    /// Addresses at which the other end may be reached.
    pub other_addresses: Vec<SocketAddr>,
}

/// Destination of everything that the ends of pipes produce.
pub(crate) struct PipeOutput<'a> {
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) events: &'a mut Vec<Event>,
}

/// Encrypted connection with the other end of one pipe.
pub(crate) struct Channel {
    pub(crate) id: PipeId,
    cipher: PipeCipher,
    /// Routes to all addresses of the other end.
    candidates: Vec<TransportTuple>,
    /// Reverse of the route of an authentic datagram, which therefore also passes a NAT.
    pub(crate) route: Option<TransportTuple>,
    statuses_sent: u64,
    /// Lowest counter that the next status of the other end can have.
    next_status: u64,
    /// Whether datagrams have passed in both directions, as far as this end can tell.
    pub(crate) is_established: bool,
    /// Time without a sign of life from the other end, up to `measured_at`.
    pub(crate) silence: Duration,
    measured_at: Instant,
    pub(crate) is_reported_silent: bool,
}

/// The pipes that carry one track between this node and one other, oldest first. A pipe replaces the older ones when it is established.
#[derive(Default)]
pub(crate) struct Channels(pub(crate) Vec<Channel>);

impl Channel {
    pub(crate) fn new(end: &PipeEnd, now: Instant) -> Self {
        let routes = end.other_addresses.iter().take(MAX_ADDRESSES).flat_map(|&to| {
            let reaches = move |from: &&SocketAddr| {
                from.is_ipv4() == to.is_ipv4() && (to.ip().is_loopback() || !from.ip().is_loopback())
            };
            let from = end.local_addresses.iter().filter(reaches).take(MAX_ADDRESSES);
            from.map(move |&from| TransportTuple { protocol: Protocol::Udp, from, to })
        });
        Self {
            id: end.id,
            cipher: PipeCipher::new(&end.key),
            candidates: routes.collect(),
            route: None,
            statuses_sent: 0,
            next_status: 0,
            is_established: false,
            silence: Duration::ZERO,
            measured_at: now,
            is_reported_silent: false,
        }
    }

    /// Send a status. Without a working route, send it to all addresses of the other end.
    pub(crate) fn send_status(&mut self, message_type: MessageType, message: &[u8], outbox: &mut Outbox) {
        let header = Header { pipe: self.id, message_type, counter: self.statuses_sent };
        self.statuses_sent += 1;
        let is_searching = self.route.is_none() || self.silence >= ROUTE_TIMEOUT;
        let others = self.candidates.iter().filter(|&&route| is_searching && Some(route) != self.route);
        for &route in self.route.iter().chain(others) {
            self.send(route, header, message, outbox);
        }
    }

    /// Send a `Media` message. A counter must always come with the same message.
    pub(crate) fn send_media(&self, counter: u64, message: &[u8], outbox: &mut Outbox) {
        if let Some(route) = self.route {
            self.send(route, Header { pipe: self.id, message_type: MessageType::Media, counter }, message, outbox);
        }
    }

    fn send(&self, route: TransportTuple, header: Header, message: &[u8], outbox: &mut Outbox) {
        outbox.write(route, |_, out| {
            self.cipher.seal(header, message, out);
            Some(())
        });
    }

    /// Decrypt a status into `buffer`. Return None if it is not authentic, or not newer than all earlier ones.
    pub(crate) fn open_status<'a>(
        &mut self,
        header: Header,
        bytes: &[u8],
        buffer: &'a mut Vec<u8>,
    ) -> Option<&'a [u8]> {
        let header = Some(header.near(self.next_status)).filter(|header| header.counter >= self.next_status)?;
        let message = self.cipher.open(header, bytes, buffer)?;
        self.next_status = header.counter + 1;
        Some(message)
    }

    /// Decrypt a `Media` message into `buffer`. `header` must have the whole counter, which the caller checks for replays.
    pub(crate) fn open_media<'a>(&self, header: Header, bytes: &[u8], buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        self.cipher.open(header, bytes, buffer)
    }

    /// Send all further datagrams back along the route of this authentic one.
    pub(crate) fn follow(&mut self, datagram: &Datagram<'_>) {
        self.route = Some(TransportTuple { protocol: Protocol::Udp, from: datagram.to, to: datagram.from });
    }

    pub(crate) fn end_silence(&mut self, now: Instant) {
        (self.silence, self.measured_at) = (Duration::ZERO, now);
    }
}

impl Channels {
    pub(crate) fn add(&mut self, channel: Channel, events: &mut Vec<Event>) {
        if self.0.len() == MAX_CHANNELS {
            events.push(Event::PipeClosed(self.0.remove(1).id)); // the first one may still carry media
        }
        self.0.push(channel);
    }

    pub(crate) fn get(&mut self, id: PipeId) -> Option<&mut Channel> {
        self.0.iter_mut().find(|channel| channel.id == id)
    }

    /// Mark a pipe as established, and close the older ones.
    pub(crate) fn establish(&mut self, id: PipeId, events: &mut Vec<Event>) {
        let Some(index) = self.0.iter().position(|channel| channel.id == id) else { return };
        self.0[index].is_established = true;
        events.extend(self.0.drain(..index).map(|channel| Event::PipeClosed(channel.id)));
    }

    /// Return the pipe that carries media.
    pub(crate) fn established(&self) -> Option<&Channel> {
        self.0.first().filter(|channel| channel.is_established)
    }

    /// Update the silence of each pipe, and close the pipes whose other end is gone. Call this at least every `KEEPALIVE_INTERVAL`: a
    /// longer time counts as a stall of this thread, during which datagrams may have been left unread.
    pub(crate) fn measure_silence(&mut self, events: &mut Vec<Event>, now: Instant) {
        self.0.retain_mut(|channel| {
            let elapsed = now.saturating_duration_since(std::mem::replace(&mut channel.measured_at, now));
            channel.silence += elapsed.min(KEEPALIVE_INTERVAL);
            let is_open = channel.silence < CLOSE_TIMEOUT;
            events.extend((!is_open).then_some(Event::PipeClosed(channel.id)));
            is_open
        });
    }
}

/// Return the time for which a lost packet is worth retransmitting, which allows for about four attempts.
pub(crate) fn recovery_time(round_trip: Duration) -> Duration {
    (round_trip * 5).clamp(MIN_RECOVERY_TIME, MAX_RECOVERY_TIME)
}
