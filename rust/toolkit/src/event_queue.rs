//! Queue of a [`crate::ProductionNode`]'s events until its caller takes them.
//!
//! | events | bound |
//! |---|---|
//! | broadcasts, gaps, messages, requests and replies | the engine delivers only [`LANE_ROOM`], and then slows their senders down |
//! | results of the caller's own commands | one for each command |
//! | notices about the view, whose current state the caller can query | the latest [`MAX_NOTICES`] |

use std::collections::VecDeque;

use palaver_gossip::engine::Event;

/// Room for the messages of each lane, in units of [`palaver_gossip::engine::message_weight`].
pub(crate) const LANE_ROOM: usize = 4_096;
const MAX_NOTICES: usize = 4_096;

/// Events that the caller has not taken yet.
#[derive(Debug, Default)]
pub struct EventQueue {
    events: VecDeque<Event>,
    notices: usize,
}

impl EventQueue {
    /// Return the events, oldest first.
    pub fn into_events(self) -> VecDeque<Event> {
        self.events
    }

    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    pub(crate) fn push(&mut self, event: Event) {
        if is_notice(&event) {
            if self.notices < MAX_NOTICES {
                self.notices += 1;
            } else if let Some(oldest) = self.events.iter().position(is_notice) {
                self.events.remove(oldest);
            }
        }
        self.events.push_back(event);
    }
}

/// Return whether the network alone can cause any number of events of this kind, without taking room in a lane.
fn is_notice(event: &Event) -> bool {
    matches!(
        event,
        Event::View(_)
            | Event::Suspected { .. }
            | Event::PartitionSuspected { .. }
            | Event::PartitionEnded
            | Event::Hidden
            | Event::Unhidden
            | Event::Paused(_)
            | Event::IdentityConflict
            | Event::Refused { .. }
            | Event::DeliveryStalled { .. }
            | Event::JoinProblem { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_its_oldest_notices_and_no_other_event() {
        let mut queue = EventQueue::default();
        queue.push(Event::Writable);
        (0..=MAX_NOTICES).for_each(|number| queue.push(Event::Paused(number as f64)));
        let events = queue.into_events();
        assert_eq!((events.len(), &events[0], &events[1]), (MAX_NOTICES + 1, &Event::Writable, &Event::Paused(1.0)));
    }
}
