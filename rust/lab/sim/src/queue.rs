//! Event queue of a simulated cluster.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::sim_node::Arrival;

/// Event of one node.
#[derive(Debug)]
pub(crate) enum ScheduledEvent {
    Arrives { to: u32, arrival: Arrival },
    Wakes { node: u32 },
    UplinkFree { node: u32 },
    Unblocks { node: u32 },
    Overdue { node: u32, held: u64 },
}

/// Events in the order of their time, then of their insertion. The heap contains only indexes, so that sifting moves little memory.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    heap: BinaryHeap<Reverse<(u64, u64, usize)>>,
    places: Vec<Option<ScheduledEvent>>,
    free: Vec<usize>,
    count: u64,
}

impl Queue {
    /// Schedule an event at `at` seconds. Times must not be negative, as the queue compares their bits.
    pub(crate) fn put(&mut self, at: f64, event: ScheduledEvent) {
        let place = if let Some(place) = self.free.pop() {
            self.places[place] = Some(event);
            place
        } else {
            self.places.push(Some(event));
            self.places.len() - 1
        };
        self.count += 1;
        self.heap.push(Reverse((at.to_bits(), self.count, place)));
    }

    /// Remove and return the next event and its time, unless that is after `until`.
    pub(crate) fn next(&mut self, until: f64) -> Option<(f64, ScheduledEvent)> {
        let Reverse((bits, _, place)) = *self.heap.peek()?;
        let at = f64::from_bits(bits);
        if at > until {
            return None;
        }
        self.heap.pop();
        self.free.push(place);
        self.places[place].take().map(|event| (at, event))
    }
}
