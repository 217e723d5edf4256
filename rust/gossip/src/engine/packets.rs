//! Incoming and outgoing packets: order of checks, handshake between unknown nodes, and rejection of old records and other versions.
//!
//! A packet is encrypted for one member with a key derived from both nodes' signed records, so two nodes that have each other's record can
//! communicate at once. If the receiver may not know the sender, the packet is prefixed with the sender's record:
//!
//! | bytes | field |
//! |---|---|
//! | 0–1 | magic `PC` |
//! | 2 | version, 1 |
//! | 3 | flags: bit 0 = a greeting, followed only by padding; bit 1 = the body is the receiver's ban, and nothing follows |
//! | 4–11 | cluster tag |
//! | 12–13 | length of the record |
//! | 14–… | the body of the sender's node record |
//! | … | an encrypted packet, or padding |
//!
//! A greeting is a handshake request to an unknown node, such as a seed. The answer is never longer, is sent to the address in the signed
//! record instead of the source address, and changes no state: a record counts only after a packet encrypted with its key has been
//! received. So a replayed greeting has no effect.

use std::net::SocketAddr;
use std::sync::Arc;

use super::admission::NOT_ADMITTED;
use super::batch::{Batch, Lane};
use super::budget::SignatureBudgetKey;
use super::contact::VerifiedNodeRecord;
use super::join_diagnosis::{INQUIRY, NOTICE};
use super::links::{OVERHEAD, RealOrSimulatedLinks};
use super::routes::Route;
use super::wire::{BATCH_KINDS, BULK_HEAD, DETOURED, Message};
use super::{Engine, EngineConfig, Event, OutgoingMessage, burst};
use crate::envelope::PAIRWISE;
use crate::links::SharedPacket;
use crate::signed_body::SignedBody;
use crate::{Error, NodeId, PacketHeader};

const MAGIC: [u8; 2] = *b"PC";
const VERSION: u8 = 1;
const GREETING: u8 = 1;
pub(super) const BAN: u8 = 2;
const HEAD: usize = 14;

/// Size to which handshake requests are padded in bytes, so that no answer is longer (no amplification). An answer has up to 747 bytes.
const GREETING_BYTES: usize = 768;

/// Minimum interval between rate-limited replies to one node, such as handshake answers and ban notices, in seconds.
pub(super) const ANSWER_INTERVAL: f64 = 1.0;

/// Minimum interval between reports of refused nodes, in seconds.
pub(super) const REFUSAL_REPORT_INTERVAL: f64 = 60.0;

/// Time after the start during which packets are prefixed with this node's record, because members may not have it yet, in seconds.
const RECORD_PROPAGATION: f64 = 10.0;

/// Reason for rejecting an expired record, shown to the operator.
const RECORD_EXPIRED: &str = "its record was issued too long ago, or its clock and the one here differ by hours";
const BANNED: Error = Error::Decode("the node is banned");
const VERSIONS_DIFFER: &str = "the peer supports none of this node's protocol versions";
const RELEASE_TOO_OLD: &str = "it runs Palaver 0.6 or earlier, whose protocol is no longer supported";

/// Protocol over which a packet is sent or was received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
    /// TCP connection that stays open and keeps the order of its messages. Received messages count as [`Self::Tcp`].
    Bulk,
}

impl Engine {
    /// Return whether a datagram claims to carry the application's messages. A busy caller should pass other datagrams first, because
    /// members take a late answer to a probe for a failure.
    pub fn carries_messages(&self, datagram: &[u8]) -> bool {
        let introduced = datagram.starts_with(&MAGIC).then(|| self.parse_introduction(datagram).ok()).flatten();
        let packet = introduced.map_or(datagram, |(_, _, packet)| packet);
        let header = packet.first_chunk().and_then(|head| PacketHeader::read(head, PAIRWISE, self.cluster).ok());
        header.is_some_and(|(header, _)| BATCH_KINDS.contains(&header.kind))
    }

    pub(super) fn receive(&mut self, from: SocketAddr, bytes: &[u8], transport: Transport) {
        self.counters.received += 1;
        let result = if bytes.starts_with(&MAGIC) {
            self.handle_introduction(from, bytes, transport)
        } else if bytes.starts_with(INQUIRY) {
            self.handle_inquiry(from, bytes, transport)
        } else if bytes.starts_with(NOTICE) {
            self.handle_notice(bytes, transport)
        } else {
            self.receive_sealed(bytes, transport)
        };
        if result.is_err() {
            self.counters.refused += 1;
        }
    }

    fn receive_sealed(&mut self, packet: &[u8], transport: Transport) -> Result<(), Error> {
        self.open(packet)?.map_or(Ok(()), |opened| self.handle_opened(&opened, transport))
    }

    /// Decrypt a member's packet. Return None for a duplicate, which networks may produce.
    fn open(&mut self, packet: &[u8]) -> Result<Option<SharedPacket>, Error> {
        let sender = RealOrSimulatedLinks::claimed_sender(packet, self.cluster)?;
        if !self.links.contains(&sender) {
            let contact = Arc::clone(self.contacts.get(&sender).ok_or(Error::NoLink)?);
            self.links.establish(&contact, self.cluster)?;
        }
        self.links.open(packet)
    }

    /// Process a packet that is prefixed with its sender's record. `from` may be forged, so answers go to the address in the record.
    fn handle_introduction(&mut self, from: SocketAddr, bytes: &[u8], transport: Transport) -> Result<(), Error> {
        let (flags, body, rest) = self.parse_introduction(bytes)?;
        let stranger = SignatureBudgetKey::Stranger(from);
        if flags & BAN != 0 {
            return self.with_budget(stranger, |engine| engine.handle_own_ban(body));
        }
        if self.bans.contains_key(&SignedBody::signer_of(body)?) {
            return self.with_budget(stranger, |engine| {
                engine.send_ban(&*engine.signatures.verify_node_record(body)?, bytes.len());
                Err(BANNED)
            });
        }
        let contact = match self.check_newcomer(stranger, body) {
            Err(Error::Version) if flags & GREETING != 0 => {
                // The other node finds the same mismatch in this node's record, and can report it to its operator.
                let contact = self.signatures.verify_node_record(body)?;
                self.links.establish(&contact, self.cluster)?;
                self.answer_greeting(&contact, bytes.len());
                return Err(Error::Version);
            }
            candidate => candidate?,
        };
        if contact.id == self.id {
            return self.handle_own_introduction(&contact);
        }
        // If the node is known to have restarted, a replayed or relayed packet of its earlier epoch gets no answer.
        if let Err(error) = self.links.establish(&contact, self.cluster) {
            if error == Error::StaleHello {
                self.send_later_record(&contact, bytes.len());
            }
            return Err(error);
        }
        if flags & GREETING != 0 {
            self.answer_greeting(&contact, bytes.len());
            return Ok(());
        }
        match self.links.open(rest) {
            Ok(Some(opened)) if opened.sender == contact.id => {
                if self.refuses_program(&contact, &opened) {
                    return Err(NOT_ADMITTED);
                }
                self.handle_node_record(body)?; // the encrypted packet proves that the sender owns the record
                if transport == Transport::Udp {
                    self.record_seed_address(from, &contact);
                }
                self.handle_opened(&opened, transport)?;
                if self.seeds.is_joining {
                    self.join_through(&contact.id);
                }
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(error) => {
                // The packet was encrypted for an earlier epoch of this node, so the sender needs the new record.
                self.answer_greeting(&contact, bytes.len());
                Err(error)
            }
        }
    }

    /// Handle a packet that starts with a record of this node's own key.
    fn handle_own_introduction(&mut self, contact: &VerifiedNodeRecord) -> Result<(), Error> {
        let own = &self.own.contact;
        if contact.exchange_key != own.exchange_key && contact.epoch >= own.epoch {
            if self.may_change_epoch() && self.is_misdated_predecessor(contact) {
                return self.raise_epoch_above(contact);
            }
            if self.clock.allows(&mut self.last_refusal_report, REFUSAL_REPORT_INTERVAL) {
                self.output.events.push(Event::IdentityConflict);
            }
        }
        Err(Error::StaleHello)
    }

    fn parse_introduction<'a>(&self, bytes: &'a [u8]) -> Result<(u8, &'a [u8], &'a [u8]), Error> {
        const FORM: Error = Error::Decode("a contact message must have a 14-byte header and a node record");
        let (head, rest) = bytes.split_first_chunk::<HEAD>().ok_or(FORM)?;
        if head[2] != VERSION || head[4..12] != *self.cluster.as_bytes() {
            return Err(Error::Decode("the contact is of another version or for another cluster"));
        }
        let length = usize::from(u16::from_le_bytes([head[12], head[13]]));
        let (body, rest) = rest.split_at_checked(length).ok_or(FORM)?;
        Ok((head[3], body, rest))
    }

    /// Verify the record at the start of a packet, and check that its sender may join. Known records are not verified again.
    fn check_newcomer(&mut self, stranger: SignatureBudgetKey, body: &[u8]) -> Result<Arc<VerifiedNodeRecord>, Error> {
        let id = SignedBody::signer_of(body)?;
        if let Some(known) = self.contacts.get(&id)
            && known.bytes() == body
        {
            return Ok(Arc::clone(known));
        }
        self.with_budget(stranger, |engine| {
            let contact = engine.signatures.verify_node_record(body)?;
            engine.admit(&contact)?;
            Ok(contact)
        })
    }

    /// Check whether a verified record is acceptable: its age, its admission and its protocol versions.
    pub(super) fn admit(&mut self, contact: &VerifiedNodeRecord) -> Result<(), Error> {
        if self.bans.contains_key(&contact.id) {
            return Err(BANNED);
        }
        let Some((reason, error)) = self.refusal_of(contact) else { return Ok(()) };
        self.report_refusal(contact.id, reason);
        Err(error)
    }

    pub(super) fn report_refusal(&mut self, node: NodeId, reason: &'static str) {
        // Records from the log may be of any age.
        if !self.is_restoring && self.clock.allows(&mut self.last_refusal_report, REFUSAL_REPORT_INTERVAL) {
            self.output.events.push(Event::Refused { node, reason });
        }
    }

    /// Return the reason and the error if a record is too old, not admitted or of another protocol version.
    pub(super) fn refusal_of(&self, contact: &VerifiedNodeRecord) -> Option<(&'static str, Error)> {
        let (low, high) = contact.versions;
        let (own_low, own_high) = self.config.rules.versions;
        let admission = &self.config.admission;
        Some(if self.config.rules.refuse_old && self.is_expired(contact.issued_at) {
            (RECORD_EXPIRED, Error::Decode(RECORD_EXPIRED))
        } else if let Some(reason) = admission.refusal(contact, self.cluster, self.clock.unix_seconds()) {
            (reason, NOT_ADMITTED)
        } else if low > own_high || high < own_low {
            (if high < EngineConfig::VERSIONS.0 { RELEASE_TOO_OLD } else { VERSIONS_DIFFER }, Error::Version)
        } else {
            return None;
        })
    }

    /// Return whether the signing time of a record is too far from now.
    pub(super) fn is_expired(&self, issued_at: u64) -> bool {
        self.clock.unix_millis.abs_diff(issued_at) as f64 > self.config.record_age * 1000.0
    }

    fn answer_greeting(&mut self, contact: &VerifiedNodeRecord, received: usize) {
        let Some(address) = contact.address else { return };
        if !self.may_answer(&contact.id) {
            return;
        }
        let message = Message::GREETING_ANSWER;
        if let Ok(sealed) = self.links.seal(&contact.id, message.kind(), message.to_packet()) {
            let packet = self.prepend_own_record(&sealed);
            if packet.len() <= received {
                self.transmit(address, packet, Transport::Udp);
            }
        }
    }

    /// Send the newest known record of a node key to a sender that uses an outdated record of that key. The sender can then detect that
    /// another process uses its key, or that it has lost its saved incarnation.
    fn send_later_record(&mut self, earlier: &VerifiedNodeRecord, received: usize) {
        let Some(later) = self.contacts.get(&earlier.id).map(Arc::clone) else { return };
        let Some(address) = earlier.address else { return };
        let packet = self.introduction_header(GREETING, later.bytes());
        let is_other_process = later.epoch >= earlier.epoch && later.exchange_key != earlier.exchange_key;
        if is_other_process && packet.len() <= received && self.may_answer(&earlier.id) {
            self.transmit(address, packet, Transport::Udp);
        }
    }

    /// Return whether the rate limit allows a reply to `id` now, and count the reply if so.
    pub(super) fn may_answer(&mut self, id: &NodeId) -> bool {
        let now = self.clock.now;
        if self.last_replies.get(id).is_some_and(|last| now.since(*last) < ANSWER_INTERVAL)
            || self.last_replies.len() >= self.config.max_members
        {
            return false;
        }
        self.last_replies.insert(*id, now);
        true
    }

    /// Send this node's record as an unencrypted handshake request to an address whose node is unknown, such as a seed.
    pub(super) fn send_greeting(&mut self, address: SocketAddr) {
        let mut packet = self.introduction_header(GREETING, self.own.contact.bytes());
        packet.resize(packet.len().max(GREETING_BYTES), 0);
        self.transmit(address, packet, Transport::Udp);
    }

    /// Send an encrypted message to a member. Nothing happens if its address or key is unknown.
    pub(super) fn send(&mut self, to: &NodeId, message: &Message<'_>) {
        self.send_as(to, message, Transport::Udp, false);
    }

    pub(super) fn send_stream(&mut self, to: &NodeId, message: &Message<'_>) {
        self.send_as(to, message, Transport::Tcp, false);
    }

    /// Encrypt and send a message. If `introduce` is set or this node has just started, prefix the packet with this node's record, which
    /// the receiver needs to derive the key.
    pub(super) fn send_as(&mut self, to: &NodeId, message: &Message<'_>, transport: Transport, introduce: bool) {
        self.send_packet(to, message.kind(), message.to_packet(), transport, introduce);
    }

    /// Encrypt and send a packet in the form of [`Message::to_packet`].
    pub(super) fn send_packet(
        &mut self,
        to: &NodeId,
        kind: u8,
        packet: Vec<u8>,
        transport: Transport,
        introduce: bool,
    ) {
        let Some((address, packet)) = self.seal(to, kind, packet) else { return };
        let fits = transport != Transport::Udp
            || HEAD + self.own.contact.bytes().len() + packet.len() <= self.config.packet_bytes;
        let may_be_unknown = self.has_just_started() && transport != Transport::Bulk;
        let packet = if (introduce || may_be_unknown) && fits { self.prepend_own_record(&packet) } else { packet };
        self.transmit(address, packet, transport);
    }

    /// Encrypt a packet for a member, and return it with the member's address. Return None if address or key is unknown.
    pub(super) fn seal(&mut self, to: &NodeId, kind: u8, packet: Vec<u8>) -> Option<(SocketAddr, Vec<u8>)> {
        let contact = self.contacts.get(to)?;
        let address = contact.address?;
        // Needed even if there is a link, which may belong to an earlier epoch.
        self.links.establish(contact, self.cluster).ok()?;
        Some((address, self.links.seal(to, kind, packet).ok()?))
    }

    /// Return how many bytes of records fit into a datagram that already has `used` bytes of payload.
    pub(super) fn record_space(&self, used: usize) -> usize {
        let introduction = if self.has_just_started() { HEAD + self.own.contact.bytes().len() } else { 0 };
        self.config.packet_bytes.saturating_sub(OVERHEAD + used + introduction)
    }

    fn has_just_started(&self) -> bool {
        self.clock.now.since(self.own.started_at) < RECORD_PROPAGATION
    }

    pub(super) fn introduction_header(&self, flags: u8, body: &[u8]) -> Vec<u8> {
        let mut packet = Vec::with_capacity(GREETING_BYTES.max(HEAD + body.len() + 128));
        packet.extend_from_slice(&MAGIC);
        packet.extend_from_slice(&[VERSION, flags]);
        packet.extend_from_slice(self.cluster.as_bytes());
        packet.extend_from_slice(&(body.len() as u16).to_le_bytes()); // at most NodeRecord::MAX_LENGTH
        packet.extend_from_slice(body);
        packet
    }

    fn prepend_own_record(&self, sealed: &[u8]) -> Vec<u8> {
        let mut packet = self.introduction_header(0, self.own.contact.bytes());
        packet.extend_from_slice(sealed);
        packet
    }

    pub(super) fn transmit(&mut self, to: SocketAddr, bytes: Vec<u8>, transport: Transport) {
        let is_bulk = transport == Transport::Bulk;
        if transport != Transport::Udp {
            self.counters.streams += 1;
            self.counters.stream_bytes += bytes.len() as u64;
            self.output.streams.push(OutgoingMessage { to, bytes, is_bulk });
        } else {
            self.counters.sent += 1;
            self.counters.sent_bytes += bytes.len() as u64;
            self.output.datagrams.push(OutgoingMessage { to, bytes, is_bulk });
        }
    }

    fn handle_opened(&mut self, opened: &SharedPacket, transport: Transport) -> Result<(), Error> {
        let wrapped;
        let (opened, route) = if opened.header.kind == DETOURED {
            let Some(inner) = self.open(&opened.payload)? else { return Ok(()) };
            wrapped = inner;
            (&wrapped, if wrapped.sender == opened.sender { Route::Tcp } else { Route::Relay(opened.sender) })
        } else {
            (opened, Route::Direct)
        };
        self.with_budget(SignatureBudgetKey::Member(opened.sender), |engine| engine.dispatch(opened, transport, route))
    }

    fn dispatch(&mut self, opened: &SharedPacket, transport: Transport, route: Route) -> Result<(), Error> {
        let sender = opened.sender;
        self.check_still_admitted(&sender)?;
        let Some(message) = Message::decode(opened.header.kind, &opened.payload)? else { return Ok(()) };
        self.seeds.attempts = 0;
        let needs_evidence = !matches!(message, Message::Ping(_) | Message::Ack(_));
        match message {
            Message::Ping(ping) => self.handle_ping(&sender, &ping, transport)?,
            Message::Ack(ack) => {
                self.handle_ack(&sender, &ack, transport)?;
                self.confirm_seed_address(&sender);
            }
            Message::PingRequest { nonce, subject } => self.handle_ping_request(&sender, nonce, &subject),
            Message::Nack { nonce } => self.probes.record_nack(nonce, &sender),
            Message::Gossip { records } | Message::SyncPush { records } => self.ingest(records)?,
            Message::Accuse { records } => self.handle_accusations(&sender, records)?,
            Message::Leave { records } => self.handle_leave(&sender, records)?,
            Message::LeaveAck => self.handle_leave_ack(&sender),
            Message::Data { header, batches } => {
                let batches = Batch::decode_all(batches, header.lane)?;
                self.handle_data(&sender, opened.header.epoch, &header, batches, false, route)?;
            }
            Message::Bulk { sent_at, header, is_burst, batches } => {
                if header.lane == Lane::Request {
                    self.record_origin_clock((sender, opened.header.epoch, header.lane), sent_at);
                }
                let batches = if is_burst {
                    burst::decode(&opened.payload, BULK_HEAD)
                } else {
                    Batch::decode_all(batches, header.lane)
                }?;
                self.handle_data(&sender, opened.header.epoch, &header, batches, true, route)?;
            }
            Message::ForwardedBurst { .. } => self.handle_forwarded_burst(&opened.payload)?,
            Message::RelayRequest { packet } => self.relay(&sender, packet, transport)?,
            Message::Detoured { .. } => return Err(Error::Decode("a detoured packet must not contain another")),
            Message::RouteTest { stall } => self.handle_route_test(&sender, route, stall, opened.payload.len()),
            Message::RouteAck => self.handle_route_ack(&sender, route),
            Message::DataAck(ack) => self.handle_acknowledgement(&sender, opened.header.epoch, &ack),
            Message::RepairRequest(request) => self.handle_repair_request(&sender, &request),
            Message::Forwarded { batch } => self.handle_forwarded(batch, false)?,
            Message::TagsRequest { subject, hash } => self.handle_tags_request(&sender, subject, &hash, route),
            Message::Tags { subject, tags } => self.handle_tags(&subject, tags),
            Message::StartsRequest => self.handle_starts_request(&sender, opened.header.epoch),
            Message::Starts { starts, records } => {
                self.handle_starts(&sender, opened.header.epoch, &starts, records)?
            }
            Message::TimedData { sent_at, header, batches } => {
                self.record_origin_clock((sender, opened.header.epoch, header.lane), sent_at);
                let batches = Batch::decode_all(batches, header.lane)?;
                self.handle_data(&sender, opened.header.epoch, &header, batches, false, route)?;
            }
            Message::Map { payload } => {
                self.handle_map_packet(&sender, opened.header.epoch, payload, transport, route)?
            }
            Message::SyncRequest { sums } => self.handle_sync_request(&sender, &sums),
            Message::PageRequest { from, sums } => self.handle_page_request(&sender, from, &sums),
            Message::Page { from, next, records } => self.handle_page(&sender, from, next, records)?,
            Message::SyncReply { more, buckets, records } => {
                self.handle_sync_reply(&sender, more, &buckets, records)?;
            }
        }
        self.recheck_sender(&sender, needs_evidence);
        if self.self_view.is_hidden {
            self.hear_while_hidden(&sender);
        }
        Ok(())
    }
}
