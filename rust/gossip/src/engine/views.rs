//! Batching of membership changes, so that the failure of a rack is one event for the application and not forty.

use super::timers::Timer;
use super::{Engine, Event, MemberChange};
use crate::{NodeId, Status};

impl Engine {
    /// Add a member to the next batch of membership changes for the application. `before` is its previous status.
    pub(super) fn record_view_change(&mut self, id: &NodeId, before: Option<Status>) {
        if self.status_before.is_empty() {
            self.schedule(self.config.view_window, Timer::ViewReport);
        }
        let before = before.map(|status| self.flaps.visible(id, status));
        self.status_before.entry(*id).or_insert(before);
    }

    /// Return the status of a member for the application. A member that has returned is shown as unreachable until it is stable.
    pub fn status(&self, id: &NodeId) -> Option<Status> {
        Some(self.flaps.visible(id, self.precedence_of(id)?.status()))
    }

    pub(super) fn report_view(&mut self) {
        let mut moved: Vec<_> = self.status_before.drain().collect();
        moved.sort_unstable_by_key(|(id, _)| *id);
        let changes: Vec<MemberChange> = moved
            .into_iter()
            .map(|(node, before)| MemberChange {
                node,
                before,
                after: self.status(&node),
                incarnation: self.incarnation_of(&node).unwrap_or(0),
            })
            .filter(|change| {
                change.before != change.after || change.after.is_some() && !self.flaps.is_hidden(&change.node)
            })
            .collect();
        if !changes.is_empty() {
            self.output.events.push(Event::View(changes));
        }
    }
}
