//! Flow control for the data channel messages that the media thread passes to Python.
//!
//! Python forwards a message by requests to the media thread, and acknowledges the message after these requests. A peer has only a few
//! unacknowledged messages, so its flood waits here, and not in the queues that all peers share.

use std::collections::{HashMap, VecDeque};

use palaver_sfu::{Event, PeerId};

/// Maximum number of one peer's messages that Python has not acknowledged.
const WINDOW: usize = 16;

/// Windows of the peers with unacknowledged messages. The SFU bounds the waiting messages, by throttling their senders.
#[derive(Default)]
pub(crate) struct DataWindows {
    by_peer: HashMap<PeerId, Window>,
}

#[derive(Default)]
struct Window {
    unacknowledged: usize,
    /// Messages beyond the window, and the peer's later events, which must not overtake the messages.
    waiting: VecDeque<Event>,
}

impl DataWindows {
    /// Pass an event to `emit`, now or after the acknowledgement of earlier messages of its peer.
    pub(crate) fn push(&mut self, event: Event, mut emit: impl FnMut(Event)) {
        let window = match event {
            Event::Data(peer, ..) => Some(self.by_peer.entry(peer).or_default()),
            Event::State(peer, _) | Event::Channel(peer, ..) => self.by_peer.get_mut(&peer),
            _ => None,
        };
        let Some(window) = window else { return emit(event) };
        window.waiting.push_back(event);
        window.advance(emit);
    }

    /// Record that Python has handled one message of a peer, and pass the events that have waited for this to `emit`.
    pub(crate) fn acknowledge(&mut self, peer: PeerId, emit: impl FnMut(Event)) {
        let Some(window) = self.by_peer.get_mut(&peer) else { return };
        window.unacknowledged -= 1;
        window.advance(emit);
        if window.unacknowledged == 0 {
            self.by_peer.remove(&peer);
        }
    }
}

impl Window {
    fn advance(&mut self, mut emit: impl FnMut(Event)) {
        while let Some(event) = self.waiting.pop_front() {
            if matches!(event, Event::Data(..)) {
                if self.unacknowledged == WINDOW {
                    return self.waiting.push_front(event);
                }
                self.unacknowledged += 1;
            }
            emit(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use palaver_sfu::{DataMessage, State};

    use super::*;

    fn message(peer: PeerId, number: u8) -> Event {
        Event::Data(peer, "chat".to_owned(), DataMessage { is_text: false, bytes: vec![number] })
    }

    #[test]
    fn a_data_channel_flood_stays_in_order_and_delays_another_peer_by_one_flow_control_window() {
        let (mut windows, mut emitted) = (DataWindows::default(), Vec::new());
        let ends = [Event::Channel(1, "chat".to_owned(), false), Event::State(1, State::Closed)];
        let flood: Vec<Event> = (0..200).map(|number| message(1, number)).chain(ends).collect();
        for event in flood.iter().cloned().chain([message(2, 0)]) {
            windows.push(event, |event| emitted.push(event));
        }
        assert_eq!(emitted.pop(), Some(message(2, 0)));
        assert_eq!(emitted, flood[..WINDOW]);
        for peer in [1; 200].into_iter().chain([2]) {
            windows.acknowledge(peer, |event| emitted.push(event));
        }
        assert_eq!(emitted, flood);
        assert!(windows.by_peer.is_empty());
    }
}
