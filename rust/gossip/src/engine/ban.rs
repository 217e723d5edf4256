//! Bans and their effects: other members forget the node's record, and the banned node receives the ban and stops.
//!
//! A banned node gets no more answers, and would regard all others as unreachable. So the members that monitor it (its observers) send it
//! the ban once, and any member repeats the ban, at most once a second, when the node sends its record. That reply is shorter than the
//! request, and goes to the address in the signed record. The banned node verifies and logs the ban, notifies its application and stops.

use super::contact::VerifiedNodeRecord;
use super::gossip::NO_LIMIT;
use super::packets::BAN;
use super::{Ban, Engine, Event};
use crate::{Error, MAX_INCARNATION, Priority, Status, VersionedStatus, record};

impl Engine {
    /// Verify and apply an administrator's ban.
    pub(super) fn handle_ban(&mut self, ban: Ban) -> Result<(), Error> {
        let subject = ban.subject();
        if self.bans.contains_key(&subject) {
            return Ok(());
        }
        if !self.config.admission.may_ban(ban.body.public_key()) || !self.checks.body(&ban.body) {
            return Err(Error::Signature);
        }
        let banned = VersionedStatus::new(MAX_INCARNATION, Status::Banned)?;
        let current = self.precedence_of(&subject);
        self.table.reserve_one(&subject)?;
        let own = subject == self.id;
        let watches = !own && !self.restoring && self.observers(&subject).contains(&self.id);
        // Drop the node's record, so that all members have the same row whether or not they had the record.
        self.table.forget(&subject);
        let contact = self.contacts.remove(&subject);
        self.merge_status(&subject, banned);
        self.status_changed(&subject, current);
        self.log_and_gossip(subject, Priority::Gone, &record::framed(record::KIND_BAN, ban.as_bytes()), NO_LIMIT);
        self.bans.insert(subject, ban);
        if own {
            self.report_view();
            self.leaving.has_stopped = true;
            self.output.events.push(Event::Stopped { acknowledged: 0, banned: true });
        } else if let Some(contact) = contact.filter(|_| watches) {
            self.send_ban(&contact, usize::MAX);
        }
        Ok(())
    }

    /// Notify a banned node of its ban. Send at most `received` bytes, the size of the node's own packet, to prevent amplification.
    pub(super) fn send_ban(&mut self, contact: &VerifiedNodeRecord, received: usize) {
        let (Some(address), Some(ban)) = (contact.address, self.bans.get(&contact.id)) else { return };
        let packet = self.introduction_header(BAN, ban.as_bytes());
        if packet.len() <= received && self.may_answer(&contact.id) {
            self.transmit(address, packet, false);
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
