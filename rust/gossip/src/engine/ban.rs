//! Bans and their effects: other members forget the node's record, and the banned node receives the ban and stops.
//!
//! A banned node gets no more answers, and would regard all others as unreachable. So the members that monitor it (its observers) send it
//! the ban once, and any member repeats the ban, at most once a second, when the node sends its record. That reply is shorter than the
//! request, and goes to the address in the signed record. The banned node verifies and logs the ban, notifies its application and stops.

use super::contact::VerifiedNodeRecord;
use super::gossip::NO_LIMIT;
use super::packets::{BAN, Transport};
use super::{Engine, Event};
use crate::signed_body::{MIN_BYTES, SignedBody};
use crate::{ClusterTag, Error, KeyManager, MAX_INCARNATION, NodeId, Priority, Status, VersionedStatus, record};

const CONTEXT: &[u8] = b"palaver ban v1\0";
const CONTENT: usize = 24;

/// Ban of a node, signed by an administrator. It never expires.
///
/// | bytes | field |
/// |---|---|
/// | 0–31 | public key of the administrator |
/// | 32–47 | id of the banned node |
/// | 48–55 | cluster tag |
/// | 56–119 | Ed25519 signature over a context string and all before |
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ban {
    body: SignedBody,
}

impl Ban {
    /// Sign a ban.
    pub fn sign(administrator: &KeyManager, cluster: ClusterTag, subject: &NodeId) -> Self {
        let content = [&subject.as_bytes()[..], cluster.as_bytes()].concat();
        Self { body: SignedBody::sign(CONTEXT, administrator, &content) }
    }

    /// Parse an encoded ban and check that it is for `cluster`, without verifying the signature.
    pub fn decode(bytes: &[u8], cluster: ClusterTag) -> Result<Self, Error> {
        let ban = Self::decode_for_any_cluster(bytes)?;
        if ban.body.content()[16..] != *cluster.as_bytes() {
            return Err(Error::Decode("the ban is for another cluster"));
        }
        Ok(ban)
    }

    /// Parse an encoded ban, without checking its cluster or its signature.
    pub fn decode_for_any_cluster(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.len() != MIN_BYTES + CONTENT {
            return Err(Error::Decode("a ban must have 120 bytes"));
        }
        Ok(Self { body: SignedBody::unchecked(CONTEXT, bytes) })
    }

    /// Return the id of the banned node.
    pub fn subject(&self) -> NodeId {
        NodeId::from_bytes(*self.body.content().first_chunk().expect("24 is more than 16"))
    }

    /// Return the encoded ban, without a record header.
    pub fn as_bytes(&self) -> &[u8] {
        self.body.as_bytes()
    }

    /// Append the ban to `out` as a gossip record.
    pub fn write(&self, out: &mut Vec<u8>) {
        record::write(out, record::KIND_BAN, self.body.as_bytes());
    }
}

impl Engine {
    /// Check that an administrator has signed a ban.
    pub(super) fn verify_ban(&self, ban: &Ban) -> Result<(), Error> {
        let is_valid = self.config.admission.may_ban(ban.body.public_key()) && self.signatures.verify(&ban.body);
        if is_valid { Ok(()) } else { Err(Error::Signature) }
    }

    /// Verify and apply an administrator's ban.
    pub(super) fn handle_ban(&mut self, ban: Ban) -> Result<(), Error> {
        let subject = ban.subject();
        if self.bans.contains_key(&subject) {
            return Ok(());
        }
        self.verify_ban(&ban)?;
        let banned = VersionedStatus::new(MAX_INCARNATION, Status::Banned)?;
        let current = self.precedence_of(&subject);
        self.table.check_capacity_for(&subject)?;
        let is_own = subject == self.id;
        let is_observer = !is_own && !self.is_restoring && self.observers(&subject).contains(&self.id);
        // Drop the node's record, so that all members have the same row whether or not they had the record.
        self.table.forget(&subject);
        let contact = self.contacts.remove(&subject);
        self.merge_status(&subject, banned);
        self.status_changed(&subject, current);
        self.log_and_gossip(subject, Priority::Gone, &record::framed(record::KIND_BAN, ban.as_bytes()), NO_LIMIT);
        self.bans.insert(subject, ban);
        if is_own {
            self.report_view();
            self.leaving.has_stopped = true;
            self.output.events.push(Event::Stopped { acknowledged: 0, banned: true, is_flushed: false });
        } else if let Some(contact) = contact.filter(|_| is_observer) {
            self.send_ban(&contact, usize::MAX);
        }
        Ok(())
    }

    /// Notify a banned node of its ban. Send at most `received` bytes, the size of the node's own packet, to prevent amplification.
    pub(super) fn send_ban(&mut self, contact: &VerifiedNodeRecord, received: usize) {
        let (Some(address), Some(ban)) = (contact.address, self.bans.get(&contact.id)) else { return };
        let packet = self.introduction_header(BAN, ban.as_bytes());
        if packet.len() <= received && self.may_answer(&contact.id) {
            self.transmit(address, packet, Transport::Udp);
        }
    }

    pub(super) fn handle_own_ban(&mut self, body: &[u8]) -> Result<(), Error> {
        let ban = Ban::decode(body, self.cluster)?;
        if ban.subject() != self.id {
            return Err(Error::Decode("the ban is for another node"));
        }
        self.handle_ban(ban)
    }
}
