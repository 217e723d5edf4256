//! Separation of unrelated programs, which share the default name of a cluster unless they give one.
//!
//! A node searches the addresses of lost members and of unused seeds, and any program may have taken such a port. A node's record therefore
//! has a hash of its program, and the searching node decides by the answer to its greeting:
//!
//! | the answer is from | the node |
//! |---|---|
//! | a program that is or was in the cluster, or that has no hash | continues |
//! | another program at a configured seed, during the join or if no member has been there | continues, because its user has named that program |
//! | another program at any other time or address | reports a refusal, and sends nothing that would change the other's view |

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;

use super::Engine;
use super::contact::VerifiedNodeRecord;
use super::join::SeedState;
use super::wire::Message;
use crate::links::SharedPacket;

/// Maximum number of programs that a node remembers.
const MAX_PROGRAMS: usize = 256;
const OTHER_PROGRAM: &str = "it is another program, which has taken the address of a member or seed";

#[derive(Debug, Clone, Default)]
pub(super) struct KnownPrograms {
    /// Programs of the members that this node has known, the one with the latest record last.
    hashes: VecDeque<u64>,
    /// Configured seeds at which a member has been.
    used_seeds: BTreeSet<SocketAddr>,
}

impl Engine {
    /// Remember the program and the address of a member.
    pub(super) fn record_program(&mut self, contact: &VerifiedNodeRecord) {
        let (KnownPrograms { hashes, used_seeds }, Some(program)) = (&mut self.programs, contact.program) else {
            return;
        };
        hashes.retain(|other| *other != program);
        if hashes.len() == MAX_PROGRAMS {
            hashes.pop_front();
        }
        hashes.push_back(program);
        used_seeds.extend(contact.address.filter(|address| self.seeds.configured.contains(address)));
    }

    /// Return whether the user has meant the node at this address by a seed. A seed may announce another address than its configured one.
    fn is_named(&self, address: &SocketAddr) -> bool {
        let SeedState { is_joining, configured, remembered, .. } = &self.seeds;
        if configured.contains(address) {
            *is_joining || !self.programs.used_seeds.contains(address)
        } else {
            *is_joining && !configured.is_empty() && !remembered.contains(address)
        }
    }

    /// Return whether a packet is the answer of an unrelated program to this node's search, and report the refusal if so.
    pub(super) fn refuses_program(&mut self, contact: &VerifiedNodeRecord, packet: &SharedPacket) -> bool {
        let Some((own, other)) = self.config.program.zip(contact.program) else { return false };
        let is_known = own == other || self.programs.hashes.contains(&other) || self.contacts.contains_key(&contact.id);
        let is_answer = packet.header.kind == Message::GREETING_ANSWER.kind() && packet.payload.is_empty();
        let is_refused = is_answer && !is_known && !contact.address.is_some_and(|address| self.is_named(&address));
        if is_refused {
            self.report_refusal(contact.id, OTHER_PROGRAM);
        }
        is_refused
    }
}
