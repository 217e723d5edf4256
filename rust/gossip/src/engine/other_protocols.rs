//! Failure detection of other protocols, for simulations: one accusation makes a member suspect, all are informed, and a timeout follows.

use super::gossip::NO_LIMIT;
use super::{Accusation, DetectionProtocol, Engine};
use crate::{Priority, Status, VersionedStatus};

impl Engine {
    /// Return whether a simulation has selected SWIM or memberlist instead of Palaver's failure detection.
    pub(super) fn is_other_protocol(&self) -> bool {
        self.config.rules.detection != DetectionProtocol::Observers
    }

    pub(super) fn handle_simulated_accusation(&mut self, accusation: Accusation) {
        let (subject, incarnation) = (accusation.subject(), accusation.incarnation());
        let Some(current) = self.precedence_of(&subject) else { return };
        if current.incarnation() != incarnation || current.status() > Status::Suspect {
            return;
        }
        if subject == self.id {
            self.refute_failure(incarnation);
            return;
        }
        let mut record = Vec::new();
        accusation.write(&mut record);
        let new = self.suspicions.add(accusation, self.clock.now);
        let accusers = self.suspicions.accusers(&subject);
        let confirmations = if self.config.rules.detection == DetectionProtocol::Swim { 1 } else { 3 };
        if !new || accusers > confirmations {
            return;
        }
        if let Ok(suspect) = VersionedStatus::new(incarnation, Status::Suspect)
            && self.merge_status(&subject, suspect)
        {
            self.status_changed(&subject, Some(current));
        }
        self.start_death_timeout(&subject, incarnation, accusers);
        self.queue(subject, Priority::Suspect, &record, NO_LIMIT);
    }
}
