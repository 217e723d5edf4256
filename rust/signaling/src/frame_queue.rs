//! Queue of outgoing frames for one client, with its size in bytes.

use std::collections::VecDeque;

/// Number of frames for which an empty queue keeps memory allocated.
const KEPT_CAPACITY: usize = 4;

/// Queue of frames of any type `F`. The caller provides the size of each frame, which must not change.
#[derive(Debug)]
pub struct FrameQueue<F> {
    frames: VecDeque<F>,
    bytes: usize,
}

impl<F> Default for FrameQueue<F> {
    fn default() -> Self {
        Self { frames: VecDeque::new(), bytes: 0 }
    }
}

impl<F> FrameQueue<F> {
    /// Return the total size of the queued frames in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Append a frame of `size` bytes.
    pub fn push(&mut self, frame: F, size: usize) {
        self.bytes += size;
        self.frames.push_back(frame);
    }

    /// Remove and return the oldest frames, until they have at least `enough` bytes in total. Also return their size. Only complete frames
    /// are removed, so that the stream stays valid.
    pub fn take_oldest(&mut self, enough: usize, size: impl Fn(&F) -> usize) -> (Vec<F>, usize) {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while bytes < enough
            && let Some(frame) = self.frames.pop_front()
        {
            bytes += size(&frame);
            taken.push(frame);
        }
        self.bytes -= bytes;
        self.frames.shrink_to(KEPT_CAPACITY);
        (taken, bytes)
    }

    /// Empty the queue. Return the frame if there is exactly one; otherwise pass each frame to `join`, oldest first.
    pub fn take_all(&mut self, join: impl FnMut(&F)) -> Option<F> {
        let single = if self.frames.len() == 1 { self.frames.pop_front() } else { None };
        self.frames.iter().for_each(join);
        self.clear();
        single
    }

    /// Remove all frames.
    pub fn clear(&mut self) {
        self.frames.clear();
        self.frames.shrink_to(KEPT_CAPACITY);
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::FrameQueue;

    fn queue(frames: &[&'static str]) -> FrameQueue<&'static str> {
        let mut queue = FrameQueue::default();
        frames.iter().for_each(|frame| queue.push(*frame, frame.len()));
        queue
    }

    #[test]
    fn websocket_send_queue_returns_the_oldest_frames_whole_and_in_order() {
        let mut queue = queue(&["one", "two", "three"]);
        assert_eq!(queue.take_oldest(4, |frame| frame.len()), (vec!["one", "two"], 6));
        assert_eq!(queue.bytes(), 5);
        assert_eq!(queue.take_oldest(99, |frame| frame.len()), (vec!["three"], 5));
        assert_eq!(queue.take_oldest(99, |frame| frame.len()), (vec![], 0));
    }

    #[test]
    fn websocket_send_queue_returns_a_single_frame_without_concatenating() {
        let mut joined = String::new();
        assert_eq!(queue(&["one"]).take_all(|_| panic!("there is nothing to join")), Some("one"));
        let mut several = queue(&["one", "two"]);
        assert_eq!(several.take_all(|frame| joined.push_str(frame)), None);
        assert_eq!((joined.as_str(), several.bytes()), ("onetwo", 0));
    }
}
