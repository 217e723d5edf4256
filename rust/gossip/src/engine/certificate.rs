//! Failure certificate: signed accusations of a quorum against one member, which prove the statuses "unreachable" and "dead".
//!
//! | bytes | field |
//! |---|---|
//! | 0–15 | id of the accused member |
//! | 16–23 | the incarnation |
//! | 24–… | for each accuser in ascending order of id: public key (32), signature (64) |
//!
//! The idea is from Rapid (Suresh et al., 2018), whose view changes need reports of many observers. Certificates with different accusers
//! prove the same status, so certificates are not part of the membership hash that nodes compare.

use super::Accusation;
use crate::{Error, NodeId, record};

const HEAD: usize = 24;
const KEY: usize = 32;
const PART: usize = 96;

/// Proof that a member is unreachable: signed accusations of several members against the same incarnation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureCertificate {
    /// Accusations of the certificate, never empty. Their number and signatures have not been verified.
    pub(super) accusations: Vec<Accusation>,
}

impl FailureCertificate {
    /// Maximum number of accusers in one certificate. Equals the default number of observers per member.
    pub const MAX_ACCUSERS: usize = 8;

    /// Build a certificate from accusations against one incarnation, keeping one per accuser and at most [`Self::MAX_ACCUSERS`].
    pub(super) fn of(mut accusations: Vec<Accusation>) -> Self {
        accusations.sort_by_key(Accusation::accuser);
        accusations.dedup_by_key(|accusation| accusation.accuser());
        accusations.truncate(Self::MAX_ACCUSERS);
        Self { accusations }
    }

    /// Parse an encoded certificate without verifying the signatures.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        const FORM: Error = Error::Decode("a certificate must have 24 bytes and 96 for each of 1 to 8 accusers");
        let (head, parts) = bytes.split_at_checked(HEAD).ok_or(FORM)?;
        if parts.is_empty() || parts.len() % PART != 0 || parts.len() > PART * Self::MAX_ACCUSERS {
            return Err(FORM);
        }
        let accusation = |part: &[u8]| Accusation::decode(&[&part[..KEY], head, &part[KEY..]].concat());
        Ok(Self { accusations: parts.chunks(PART).map(accusation).collect::<Result<_, _>>()? })
    }

    /// Return the id of the accused member.
    pub fn subject(&self) -> NodeId {
        self.accusations[0].subject()
    }

    /// Return the incarnation number that the accused member had when it failed to answer.
    pub fn incarnation(&self) -> u64 {
        self.accusations[0].incarnation()
    }

    /// Append the certificate to `out` as a gossip record.
    pub fn write(&self, out: &mut Vec<u8>) {
        let mut body = self.accusations[0].body.content().to_vec();
        for accusation in &self.accusations {
            body.extend_from_slice(accusation.body.public_key());
            body.extend_from_slice(accusation.body.signature());
        }
        record::write(out, record::KIND_CERTIFICATE, &body);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyManager;
    use crate::signed_body::SignedBody;

    #[test]
    fn a_member_failure_certificate_round_trips_with_unique_accusers_and_valid_signatures() {
        let subject = NodeId::from_bytes([9; 16]);
        let accusation = |n| Accusation::sign(&KeyManager::from_seed(&[n; 32]), &subject, 5);
        let certificate = FailureCertificate::of([1, 2, 1, 3].map(accusation).into());
        assert_eq!(certificate.accusations.len(), 3);
        let mut record = Vec::new();
        certificate.write(&mut record);
        let read = FailureCertificate::decode(&record[3..]).unwrap();
        assert_eq!((read.subject(), read.incarnation()), (subject, 5));
        assert_eq!(read, certificate);
        let bodies: Vec<_> = read.accusations.iter().map(|accusation| &accusation.body).collect();
        assert!(SignedBody::verify_all(&bodies));
        for length in 0..record.len() - 3 {
            let cut = FailureCertificate::decode(&record[3..3 + length]);
            assert!(cut.is_err() || cut.is_ok_and(|cut| cut.accusations.len() < 3));
        }
    }
}
