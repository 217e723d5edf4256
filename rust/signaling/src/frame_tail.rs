//! Ring buffer with the newest frames of a stream.

use std::collections::VecDeque;

/// Ring buffer of frames in order of arrival. One shared buffer causes fewer allocations and cache misses than one for each frame.
#[derive(Clone, Debug, Default)]
pub(crate) struct FrameRingBuffer {
    bytes: VecDeque<u8>,
    sizes: VecDeque<usize>,
}

impl FrameRingBuffer {
    /// Append a frame. Takes amortised O(bytes) time: the buffer grows by a sixteenth.
    pub(crate) fn push(&mut self, frame: &[u8]) {
        let free = self.bytes.capacity() - self.bytes.len();
        if frame.len() > free {
            self.bytes.reserve_exact(frame.len().max(self.bytes.len() / 16));
        }
        self.bytes.extend(frame);
        self.sizes.push_back(frame.len());
    }

    /// Remove the oldest frame, and return its size or 0. The memory is released with the last frame.
    pub(crate) fn pop(&mut self) -> usize {
        let Some(size) = self.sizes.pop_front() else { return 0 };
        if self.sizes.is_empty() {
            *self = Self::default();
        } else {
            self.bytes.drain(..size);
        }
        size
    }

    /// Iterate over the newest `count` frames, oldest first. Each comes as two slices, because it may wrap around the end of the buffer.
    pub(crate) fn newest(&self, count: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
        let (front, rest) = self.bytes.as_slices();
        let cut = front.len();
        let sizes = self.sizes.range(self.sizes.len().saturating_sub(count)..);
        let mut end = self.bytes.len() - sizes.clone().sum::<usize>();
        sizes.map(move |size| {
            let start = end;
            end += size;
            (&front[start.min(cut)..end.min(cut)], &rest[start.max(cut) - cut..end.max(cut) - cut])
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::FrameRingBuffer;

    proptest! {
        #[test]
        fn it_holds_what_a_queue_of_frames_holds(steps in proptest::collection::vec(proptest::option::of(0..40usize), 0..200)) {
            let mut tail = FrameRingBuffer::default();
            let mut model: VecDeque<Vec<u8>> = VecDeque::new();
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Some(size) => {
                        let frame = vec![u8::try_from(number).unwrap(); size];
                        tail.push(&frame);
                        model.push_back(frame);
                    }
                    None => prop_assert_eq!(tail.pop(), model.pop_front().map_or(0, |frame| frame.len())),
                }
                prop_assert_eq!(tail.sizes.len(), model.len());
                for count in [0, 1, model.len() / 2, model.len(), model.len() + 1] {
                    let newest: Vec<_> = tail.newest(count).map(|(one, other)| [one, other].concat()).collect();
                    let older = model.len().saturating_sub(count);
                    prop_assert_eq!(newest, model.range(older..).cloned().collect::<Vec<_>>());
                }
                prop_assert!(!model.is_empty() || tail.bytes.capacity() == 0);
            }
        }
    }
}
