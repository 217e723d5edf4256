//! The newest entries of a room's log, limited by number and size.

use std::collections::VecDeque;

/// Bounded log of a room's newest events, for replay to clients that resume. An entry is an event object (`E`), or an event that is already
/// encoded as a WebSocket frame for one recipient (`R`).
#[derive(Debug)]
pub struct EventLogTail<R, E> {
    epoch: u64,
    seq: u64,
    entries: VecDeque<StoredLogEntry<R, E>>,
    frames: FrameRingBuffer,
    bytes: usize,
    max_entries: usize,
    max_bytes: usize,
    replicated_seq: Option<u64>,
}

#[derive(Debug)]
enum StoredLogEntry<R, E> {
    /// Event that is stored as an encoded WebSocket frame in `EventLogTail::frames`. The value is the event's only recipient.
    Frame(R),
    /// Event with a large frame in a small log, such as an SDP while a call is set up. The ring buffer would be copied to grow for each.
    SeparateFrame(R, Box<[u8]>),
    /// Event that is stored as an object instead of a WebSocket frame, with the bytes that it counts towards the log's size limit.
    Object(E, usize),
}

/// Borrowed view of one event in a room's log, as [`EventLogTail::newest`] returns it.
#[derive(Debug, PartialEq, Eq)]
pub enum LogEntryView<'a, R, E> {
    /// Recipient of an encoded event, and its WebSocket frame as two slices of the ring buffer.
    Frame(&'a R, (&'a [u8], &'a [u8])),
    /// Event that was appended as an object with [`EventLogTail::push`], instead of as a WebSocket frame.
    Object(&'a E),
}

impl<R, E> EventLogTail<R, E> {
    /// Create an empty log whose first entry will have the sequence number `seq + 1`.
    pub fn new(epoch: u64, seq: u64, max_entries: usize, max_bytes: usize) -> Self {
        let (entries, frames) = (VecDeque::new(), FrameRingBuffer::default());
        Self { epoch, seq, entries, frames, bytes: 0, max_entries, max_bytes, replicated_seq: None }
    }

    /// Return the log's epoch, a number that is higher each time the room opens again. Epoch and sequence number identify an event.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Return the number of the newest entry.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Return the number of entries in memory.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Return the number of the last entry that the replica has, or None without a replica.
    pub fn replicated_seq(&self) -> Option<u64> {
        self.replicated_seq
    }

    /// Record that a replica has all entries so far, or that there is no replica any more.
    pub fn set_replicated(&mut self, is_replicated: bool) {
        self.replicated_seq = is_replicated.then_some(self.seq);
    }

    /// Append an entry with a size in bytes. Return false and change nothing if the total size would overflow.
    pub fn push(&mut self, entry: E, size: usize) -> bool {
        let Some(bytes) = self.bytes.checked_add(size) else { return false };
        self.bytes = bytes;
        self.seq += 1;
        self.entries.push_back(StoredLogEntry::Object(entry, size));
        self.shorten(self.max_entries);
        true
    }

    /// Append an encoded event for one recipient. Return whether to replicate it now, which is the case if the replica is up to date.
    pub fn push_frame(&mut self, frame: &[u8], receiver: R) -> bool {
        let before = self.seq;
        self.seq += 1;
        self.bytes += frame.len();
        if frame.len() >= LARGE_FRAME_BYTES && self.bytes <= MAX_SMALL_LOG_BYTES {
            self.entries.push_back(StoredLogEntry::SeparateFrame(receiver, frame.into()));
        } else {
            self.frames.push(frame);
            self.entries.push_back(StoredLogEntry::Frame(receiver));
        }
        self.shorten(self.max_entries);
        let is_replicated = self.replicated_seq == Some(before);
        if is_replicated {
            self.replicated_seq = Some(self.seq);
        }
        is_replicated
    }

    /// Remove all entries. The next entry will have the sequence number `seq + 1`.
    pub fn restart_after(&mut self, seq: u64) {
        self.shorten(0);
        self.seq = seq;
    }

    /// Remove the oldest entries until at most `entries` remain and the size limit holds. An empty log releases its memory.
    pub fn shorten(&mut self, entries: usize) {
        while self.entries.len() > entries || self.bytes > self.max_bytes {
            let Some(oldest) = self.entries.pop_front() else { return };
            self.bytes -= match oldest {
                StoredLogEntry::Frame(_) => self.frames.pop(),
                StoredLogEntry::SeparateFrame(_, frame) => frame.len(),
                StoredLogEntry::Object(_, size) => size,
            };
        }
        if self.entries.is_empty() {
            self.entries = VecDeque::new();
        }
    }

    /// Iterate over the entries that are stored as objects, oldest first.
    pub fn objects(&self) -> impl Iterator<Item = &E> {
        self.entries.iter().filter_map(|entry| match entry {
            StoredLogEntry::Object(object, _) => Some(object),
            StoredLogEntry::Frame(_) | StoredLogEntry::SeparateFrame(..) => None,
        })
    }

    /// Iterate over the newest `count` entries or all of them, oldest first. Takes O(count) time in total.
    pub fn newest(&self, count: usize) -> impl Iterator<Item = LogEntryView<'_, R, E>> {
        let entries = self.entries.range(self.entries.len().saturating_sub(count)..);
        let framed = entries.clone().filter(|entry| matches!(entry, StoredLogEntry::Frame(_))).count();
        let mut frames = self.frames.newest(framed);
        entries.map(move |entry| match entry {
            StoredLogEntry::Frame(receiver) => LogEntryView::Frame(receiver, frames.next().unwrap_or_default()),
            StoredLogEntry::SeparateFrame(receiver, frame) => LogEntryView::Frame(receiver, (frame, &[])),
            StoredLogEntry::Object(entry, _) => LogEntryView::Object(entry),
        })
    }
}

/// Size from which a frame in a small log has an allocation of its own, in bytes.
const LARGE_FRAME_BYTES: usize = 1 << 10;
/// Size up to which a log counts as small, in bytes: the offers and answers of a call of four.
const MAX_SMALL_LOG_BYTES: usize = 96 << 10;
/// Size above which a ring buffer leaves the heap, where the buffers of closed rooms would remain as holes, in bytes.
const MAX_HEAP_BYTES: usize = 64 << 10;
/// Smallest block that malloc maps by itself, in bytes (`LARGE_BYTES` in `cli/node_process.py`). Its unused pages cost no memory.
const MAPPED_BYTES: usize = 512 << 10;

/// Ring buffer of frames in order of arrival. One shared buffer causes fewer allocations and cache misses than one for each frame.
#[derive(Clone, Debug, Default)]
struct FrameRingBuffer {
    bytes: VecDeque<u8>,
    sizes: VecDeque<usize>,
}

impl FrameRingBuffer {
    /// Append a frame. Takes amortised O(bytes) time: the buffer grows by a sixteenth.
    fn push(&mut self, frame: &[u8]) {
        let free = self.bytes.capacity() - self.bytes.len();
        if frame.len() > free {
            let wanted = self.bytes.len() + frame.len().max(self.bytes.len() / 16);
            let capacity = if wanted > MAX_HEAP_BYTES { wanted.max(MAPPED_BYTES) } else { wanted };
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend(frame);
        self.sizes.push_back(frame.len());
    }

    /// Remove the oldest frame, and return its size or 0. The memory is released with the last frame.
    fn pop(&mut self) -> usize {
        let Some(size) = self.sizes.pop_front() else { return 0 };
        if self.sizes.is_empty() {
            *self = Self::default();
        } else {
            self.bytes.drain(..size);
        }
        size
    }

    /// Iterate over the newest `count` frames, oldest first. Each comes as two slices, because it may wrap around the end of the buffer.
    fn newest(&self, count: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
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

    use super::{EventLogTail, FrameRingBuffer, LogEntryView, MAPPED_BYTES, MAX_HEAP_BYTES};

    #[test]
    fn a_growing_ring_buffer_skips_the_sizes_that_would_fragment_the_heap() {
        let mut frames = FrameRingBuffer::default();
        while frames.bytes.len() < 2 * MAPPED_BYTES {
            frames.push(&[0; 3_000]);
            assert!(!(MAX_HEAP_BYTES + 1..MAPPED_BYTES).contains(&frames.bytes.capacity()));
        }
    }

    proptest! {
        #[test]
        fn event_log_ring_buffer_matches_a_queue_model(steps in proptest::collection::vec(proptest::option::of(0..40usize), 0..200)) {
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

    fn shown(log: &EventLogTail<&str, char>, count: usize) -> Vec<String> {
        log.newest(count)
            .map(|kept| match kept {
                LogEntryView::Frame(receiver, (front, rest)) => {
                    format!("{receiver}:{}", String::from_utf8([front, rest].concat()).unwrap())
                }
                LogEntryView::Object(entry) => entry.to_string(),
            })
            .collect()
    }

    #[test]
    fn event_log_evicts_its_oldest_entries_by_count_and_by_bytes() {
        let mut log = EventLogTail::new(7, 10, 3, 20);
        assert!(log.push('a', 1));
        log.push_frame(b"two", "peer");
        assert!(log.push('c', 1) && log.push('d', 1));
        assert_eq!((log.seq(), log.count(), shown(&log, 9)), (14, 3, vec!["peer:two".into(), "c".into(), "d".into()]));
        assert_eq!(shown(&log, 1), ["d"]);
        assert!(log.push('e', 19));
        assert_eq!(shown(&log, 9), ["d", "e"]);
        assert!(!log.push('f', usize::MAX));
        assert!(log.push('g', 21), "an entry above all bounds is forgotten at once");
        assert_eq!((log.seq(), log.count()), (16, 0));
    }

    #[test]
    fn event_log_keeps_the_order_of_large_and_small_frames_while_it_grows_and_evicts() {
        let (mut log, mut expected) = (EventLogTail::new(1, 0, 60, usize::MAX), Vec::new());
        for number in 0..200 {
            let frame = number.to_string().repeat(if number % 3 == 0 { 1 } else { 2_000 });
            log.push_frame(frame.as_bytes(), "peer");
            expected.push(format!("peer:{frame}"));
            assert_eq!(shown(&log, 50), expected[expected.len().saturating_sub(50)..]);
        }
        log.shorten(0);
        assert_eq!(log.bytes, 0);
    }

    #[test]
    fn event_log_marks_frames_as_replicated_until_the_room_replica_misses_an_entry() {
        let mut log = EventLogTail::new(1, 0, 9, 99);
        assert!(!log.push_frame(b"1", ""));
        log.set_replicated(true);
        assert!(log.push_frame(b"2", "") && log.push_frame(b"3", ""));
        assert!(log.push('4', 1));
        assert!(!log.push_frame(b"5", ""));
        assert_eq!(log.replicated_seq(), Some(3));
        log.set_replicated(true);
        assert!(log.push_frame(b"6", ""));
        log.set_replicated(false);
        assert_eq!((log.push_frame(b"7", ""), log.replicated_seq()), (false, None));
    }
}
