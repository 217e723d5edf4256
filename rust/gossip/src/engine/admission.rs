//! Admission of members: which keys may join and stay, the reason for a refusal, and whose bans count.

use std::collections::HashSet;

use super::Engine;
use super::contact::VerifiedNodeRecord;
use crate::signature::verify_with_key;
use crate::{AdmissionTicket, ClusterTag, Error, KeyManager, NodeId};

const TICKET_CONTEXT: &[u8] = b"palaver admission v1\0";
pub(super) const NOT_ADMITTED: Error = Error::Decode("the node is not admitted");

/// Policy for which node keys may join the cluster, and which keys may sign bans.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdmissionPolicy {
    /// Every key may join. Use this only on loopback addresses.
    Open {
        /// Public keys that may sign bans.
        administrators: Vec<[u8; 32]>,
    },
    /// Only the listed keys may join.
    Keys {
        /// Public keys that may join.
        members: HashSet<[u8; 32]>,
        /// Public keys that may sign bans.
        administrators: Vec<[u8; 32]>,
    },
    /// Keys with a ticket signed by one of these authorities may join. The authorities may also sign bans. A list allows key rotation.
    Authorities(Vec<[u8; 32]>),
}

impl AdmissionPolicy {
    /// Return rules that admit every key and accept no bans.
    pub fn open() -> Self {
        Self::Open { administrators: Vec::new() }
    }

    /// Build the admission policy from public keys: either `authorities` alone, or `administrators` and `members` (None admits all keys).
    ///
    /// # Errors
    /// The authorities are empty, so nobody could join, or given together with another list.
    pub fn of(
        authorities: Option<Vec<[u8; 32]>>,
        members: Option<HashSet<[u8; 32]>>,
        administrators: Vec<[u8; 32]>,
    ) -> Result<Self, Error> {
        match (authorities, members) {
            (None, None) => Ok(Self::Open { administrators }),
            (None, Some(members)) => Ok(Self::Keys { members, administrators }),
            (Some(_), Some(_)) => Err(Error::AuthoritiesAlone),
            (Some(_), None) if !administrators.is_empty() => Err(Error::AuthoritiesAlone),
            (Some(authorities), None) if authorities.is_empty() => Err(Error::NoAuthority),
            (Some(authorities), None) => Ok(Self::Authorities(authorities)),
        }
    }

    /// Return the reason why the node of a record may not join, or None if it may.
    pub(super) fn refusal(
        &self,
        contact: &VerifiedNodeRecord,
        cluster: ClusterTag,
        unix_seconds: u64,
    ) -> Option<&'static str> {
        match self {
            Self::Open { .. } => None,
            Self::Keys { members, .. } => {
                (!members.contains(&contact.public_key)).then_some("its key is not on the list")
            }
            Self::Authorities(authorities) => {
                let Some(ticket) = &contact.ticket else { return Some("it has no ticket") };
                if ticket.not_after < unix_seconds {
                    return Some("its ticket has expired");
                }
                let data = ticket_data(cluster, &contact.public_key, ticket.not_after);
                let is_signed =
                    authorities.iter().any(|authority| verify_with_key(authority, &data, &ticket.signature));
                (!is_signed).then_some("its ticket is not signed by a known authority")
            }
        }
    }

    pub(super) fn may_ban(&self, public_key: &[u8; 32]) -> bool {
        match self {
            Self::Open { administrators } | Self::Keys { administrators, .. } => administrators.contains(public_key),
            Self::Authorities(authorities) => authorities.contains(public_key),
        }
    }
}

impl Engine {
    /// Replace the admission rules. Members have `resign_interval` to announce a ticket that the new rules accept.
    pub(super) fn set_admission(&mut self, admission: AdmissionPolicy) {
        if admission == self.config.admission {
            return;
        }
        self.config.admission = admission;
        let deadline = self.clock.now.after(self.config.resign_interval);
        for id in self.contacts.keys() {
            self.admission_deadlines.entry(*id).or_insert(deadline);
        }
    }

    /// Return an error if the sender of a packet is forgotten, has an expired ticket, or has missed the deadline of new rules.
    ///
    /// The caller drops the packet, so the failure detector removes the member. A record with a valid ticket brings the member back.
    pub(super) fn check_still_admitted(&mut self, sender: &NodeId) -> Result<(), Error> {
        let contact = self.contacts.get(sender).ok_or(Error::NoLink)?;
        let unix_seconds = self.clock.unix_seconds();
        let has_expired = contact.ticket.as_ref().is_some_and(|ticket| ticket.not_after < unix_seconds);
        let is_due = self.admission_deadlines.get(sender).is_some_and(|deadline| *deadline <= self.clock.now);
        if !has_expired && !is_due {
            return Ok(()); // verifying the ticket's signature would cost more than handling the packet
        }
        if let Some(reason) = self.config.admission.refusal(contact, self.cluster, unix_seconds) {
            self.report_refusal(*sender, reason);
            return Err(NOT_ADMITTED);
        }
        self.admission_deadlines.remove(sender);
        Ok(())
    }
}

/// Sign a ticket that admits a public key to the cluster until `not_after`, in seconds of Unix time.
pub fn sign_ticket(
    authority: &KeyManager,
    cluster: ClusterTag,
    public_key: &[u8; 32],
    not_after: u64,
) -> AdmissionTicket {
    let signature = authority.sign(&ticket_data(cluster, public_key, not_after));
    AdmissionTicket { not_after, signature }
}

fn ticket_data(cluster: ClusterTag, public_key: &[u8; 32], not_after: u64) -> Vec<u8> {
    [TICKET_CONTEXT, cluster.as_bytes(), public_key, &not_after.to_le_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeMetadata, NodeRecord, Status, VersionedStatus};

    fn record(ticket: Option<&AdmissionTicket>) -> VerifiedNodeRecord {
        let alive = VersionedStatus::new(1, Status::Alive).unwrap();
        let keys = KeyManager::from_seed(&[5; 32]);
        let place = NodeMetadata::default();
        VerifiedNodeRecord::of(
            &NodeRecord::sign_full(&keys, alive, 0, "", "", &place, None, ticket, &Default::default()).unwrap(),
        )
    }

    #[test]
    fn an_admission_ticket_admits_one_node_key_to_one_cluster_until_it_expires() {
        let (authority, cluster) = (KeyManager::from_seed(&[1; 32]), ClusterTag::of("c"));
        let key = *KeyManager::from_seed(&[5; 32]).public_key().as_bytes();
        let admission = AdmissionPolicy::Authorities(vec![*authority.public_key().as_bytes()]);
        let ticket = sign_ticket(&authority, cluster, &key, 100);
        assert_eq!(admission.refusal(&record(Some(&ticket)), cluster, 100), None);
        assert!(admission.refusal(&record(Some(&ticket)), cluster, 101).is_some());
        assert!(admission.refusal(&record(Some(&ticket)), ClusterTag::of("d"), 100).is_some());
        assert!(admission.refusal(&record(None), cluster, 100).is_some());
        let stranger = sign_ticket(&KeyManager::from_seed(&[2; 32]), cluster, &key, 100);
        assert!(admission.refusal(&record(Some(&stranger)), cluster, 100).is_some());
        let other = sign_ticket(&authority, cluster, &[9; 32], 100);
        assert!(admission.refusal(&record(Some(&other)), cluster, 100).is_some());
    }
}
