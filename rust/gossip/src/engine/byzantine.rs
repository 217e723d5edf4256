//! Byzantine member for tests, which constantly sends every false statement that its key allows.

use super::wire::Message;
use super::{Accusation, Engine, FailureCertificate};
use crate::{NodeId, Status, VersionedStatus, record};

/// Byte range of the incarnation number in the body of a node record.
const INCARNATION: std::ops::Range<usize> = 32..40;
/// Offset of the status byte in the body of a node record.
const STATUS: usize = 48;

impl Engine {
    /// Accuse a random member without reason, and send false records about it: dead without proof, dead at a future incarnation, a
    /// certificate with one accuser repeated, and a forged departure. Claim that a dead member is alive.
    pub(super) fn send_false_records(&mut self) {
        let members = self.peers.ids().to_vec();
        let Some(subject) = self.target_rng.sample(&members, 1).pop() else { return };
        let Some(incarnation) = self.incarnation_of(&subject) else { return };
        self.suspect(&subject, incarnation);
        let records = self.false_records(&subject, incarnation);
        for member in self.target_rng.sample(&members, 4) {
            self.send(&member, &Message::Gossip { records: &records });
            // Malformed and forged records end the processing of a message, so each is sent alone.
            self.send(&member, &Message::Gossip { records: &status_out_of_range(&subject) });
            if let Some(forged_departure) = self.forged_departure(&subject, incarnation) {
                self.send(&member, &Message::Gossip { records: &forged_departure });
            }
        }
    }

    fn false_records(&self, subject: &NodeId, incarnation: u64) -> Vec<u8> {
        let mut records = Vec::new();
        let mut state = |subject: &NodeId, incarnation: u64, status: Status| {
            if let Ok(precedence) = VersionedStatus::new(incarnation, status) {
                record::write_status(&mut records, subject, precedence);
            }
        };
        state(subject, incarnation, Status::Dead);
        state(subject, incarnation + 5, Status::Dead);
        if let Some(dead) = self.table.iter().find(|entry| entry.precedence.status() == Status::Dead) {
            state(&dead.id, dead.precedence.incarnation() + 1, Status::Alive);
        }
        let accusation = Accusation::sign(&self.identity.keys, subject, incarnation);
        let count = self.config.quorum.clamp(1, FailureCertificate::MAX_ACCUSERS);
        FailureCertificate { accusations: vec![accusation; count] }.write(&mut records);
        records
    }

    fn forged_departure(&self, subject: &NodeId, incarnation: u64) -> Option<Vec<u8>> {
        let mut body = self.contacts.get(subject)?.bytes().to_vec();
        body[INCARNATION].copy_from_slice(&(incarnation + 1).to_le_bytes());
        body[STATUS] = Status::Left as u8;
        Some(record::framed(record::KIND_NODE, &body))
    }
}

/// Return a malformed status record, with an incarnation number above the maximum.
fn status_out_of_range(subject: &NodeId) -> Vec<u8> {
    record::framed(record::KIND_STATUS, &[&subject.as_bytes()[..], &u64::MAX.to_le_bytes()].concat())
}
