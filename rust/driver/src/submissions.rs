//! Bounded queue of broadcasts from the application to the node's thread.
//!
//! A request to the thread takes 50 µs, which would limit a program to 20,000 broadcasts a second. Instead, the thread publishes how much
//! the engine can take, and callers queue their broadcasts within that room without waiting.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use palaver_gossip::Error;
use palaver_gossip::engine::{Engine, Lane, PackedPayloads};

/// Room that a lane must have again before a refused application is told so, in bytes.
const WRITABLE_BYTES: usize = 512 << 10;
/// Amount of queued broadcasts that wakes the thread even if it would soon fetch them anyway, in bytes.
const WAKING_BYTES: usize = 256 << 10;
/// Limits of a chunk of queued broadcasts: bytes, unless one payload is larger, and messages.
const CHUNK: (usize, usize) = (32 << 10, 256);

#[derive(Debug)]
struct LaneQueue {
    chunks: VecDeque<PackedPayloads>,
    /// Number of queued payloads.
    count: usize,
    /// Sum of [`cost`] over the queued payloads.
    cost: usize,
    /// Room of the engine, without the queued payloads, in bytes.
    room: usize,
    has_refused: bool,
    /// Whether the latest [`Submissions::take`] has found broadcasts. The thread then looks again soon, and need not be woken for each.
    is_watched: bool,
}

impl LaneQueue {
    fn push(&mut self, payload: &[u8]) {
        self.count += 1;
        self.cost += cost(payload.len());
        let capacity = match self.chunks.back_mut() {
            Some(last) if last.has_room(payload.len()) && last.iter().len() < CHUNK.1 => return last.push(payload),
            Some(last) => {
                last.shrink_to_fit();
                CHUNK.0.max(payload.len())
            }
            None => payload.len(),
        };
        let mut chunk = PackedPayloads::with_capacity(capacity);
        chunk.push(payload);
        self.chunks.push_back(chunk);
    }
}

#[derive(Debug)]
struct SubmissionState {
    lanes: [LaneQueue; Lane::BROADCASTS.len()],
    is_closed: bool,
}

#[derive(Debug)]
pub(crate) struct Submissions(Mutex<SubmissionState>);

/// Return an upper bound of the bytes that a payload takes in the queue, and later in the log.
fn cost(size: usize) -> usize {
    size + size / 4 + 48
}

impl Submissions {
    pub(crate) fn new(engine: &Engine) -> Self {
        let queue = |lane| LaneQueue {
            chunks: VecDeque::new(),
            count: 0,
            cost: 0,
            room: engine.room(lane),
            has_refused: false,
            is_watched: false,
        };
        let state = SubmissionState { lanes: Lane::BROADCASTS.map(queue), is_closed: false };
        Self(Mutex::new(state))
    }

    fn lock(&self) -> MutexGuard<'_, SubmissionState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner) // no code panics while the lock is held
    }

    /// Queue a broadcast. Return whether the thread must be woken.
    pub(crate) fn push(&self, lane: Lane, payload: &[u8]) -> Result<bool, Error> {
        let mut state = self.lock();
        if state.is_closed {
            return Err(Error::Stopped);
        }
        Error::check_size("broadcast", payload.len(), lane.max_message())?;
        let lane = &mut state.lanes[lane as usize];
        if lane.cost >= lane.room {
            lane.has_refused = true;
            return Err(Error::Backlog);
        }
        let was_small = lane.cost < WAKING_BYTES;
        lane.push(payload);
        Ok((lane.count == 1 && !lane.is_watched) || (was_small && lane.cost >= WAKING_BYTES))
    }

    /// Remove chunks of a lane until they have `count` broadcasts. The broadcasts keep their room until the next [`Self::publish`].
    pub(crate) fn take(&self, lane: Lane, count: usize) -> Vec<PackedPayloads> {
        let mut state = self.lock();
        let lane = &mut state.lanes[lane as usize];
        let (mut taken, mut taken_count, mut taken_cost) = (Vec::new(), 0, 0);
        while taken_count < count
            && let Some(chunk) = lane.chunks.pop_front()
        {
            taken_count += chunk.iter().len();
            taken_cost += chunk.iter().map(|payload| cost(payload.len())).sum::<usize>();
            taken.push(chunk);
        }
        lane.count -= taken_count;
        lane.cost -= taken_cost;
        lane.is_watched = !taken.is_empty();
        lane.room = lane.room.saturating_sub(taken_cost);
        taken
    }

    /// Copy the room from the engine. Return whether a lane that has refused a broadcast has room again, and whether any are queued.
    pub(crate) fn publish(&self, engine: &Engine) -> (bool, bool) {
        let mut state = self.lock();
        let mut is_writable = false;
        for (lane, name) in state.lanes.iter_mut().zip(Lane::BROADCASTS) {
            lane.room = engine.room(name);
            if lane.room >= lane.cost + WRITABLE_BYTES {
                is_writable |= std::mem::take(&mut lane.has_refused);
            }
        }
        (is_writable, state.lanes.iter().any(|lane| lane.count > 0))
    }

    /// Return whether the thread must call [`Self::take`] again soon, because further broadcasts do not wake the thread.
    pub(crate) fn is_watched(&self) -> bool {
        self.lock().lanes.iter().any(|lane| lane.is_watched)
    }

    /// Refuse all further broadcasts.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
    }
}
