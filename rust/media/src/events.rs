//! Events from the media threads to Python: a queue, and a file descriptor that is readable while the queue has entries.

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

use palaver_platform::Signal;
use palaver_sfu::{Event, PeerId};

/// Reply to a request from Python, by request id, or an event of the SFU.
pub(crate) enum EngineEvent {
    Done(u64, String),
    /// Request that has failed, and the error in its description. None means that there is nothing to negotiate.
    Refused(u64, Option<String>),
    /// Index of a shard, and an event of its SFU.
    Sfu(usize, Event),
    /// Index of a shard that has restarted, and the message of its panic.
    Fault(usize, String),
    /// Sender at another node, as Python has encoded it, and the bytes by which that node is to throttle the sender.
    Backpressure(Vec<u8>, u64),
}

#[derive(Default)]
struct EventQueueState {
    events: Vec<EngineEvent>,
    /// Sender and size in bytes of each data channel message that Python has taken and not acknowledged yet.
    unacknowledged: Vec<(PeerId, usize)>,
}

pub(crate) struct EventQueue {
    state: Mutex<EventQueueState>,
    signal: Signal,
}

impl EventQueue {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { state: Mutex::default(), signal: Signal::new()? })
    }

    fn lock(&self) -> MutexGuard<'_, EventQueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn push(&self, event: EngineEvent) {
        let mut state = self.lock();
        if state.events.is_empty() {
            self.signal.set();
        }
        state.events.push(event);
    }

    pub(crate) fn take(&self) -> Vec<EngineEvent> {
        let mut state = self.lock();
        self.signal.clear();
        let events = std::mem::take(&mut state.events);
        for event in &events {
            if let EngineEvent::Sfu(_, Event::Data(peer, _, data)) = event {
                state.unacknowledged.push((*peer, data.bytes.len()));
            }
        }
        events
    }

    /// Return the sender and size of each data channel message that `take` has returned since the last call.
    pub(crate) fn take_unacknowledged(&self) -> Vec<(PeerId, usize)> {
        std::mem::take(&mut self.lock().unacknowledged)
    }

    pub(crate) fn descriptor(&self) -> RawFd {
        self.signal.as_raw_fd()
    }
}
