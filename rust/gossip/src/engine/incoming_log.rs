//! Received part of one origin's log: puts batches in order, joins fragments, and names the gaps.

use std::collections::{BTreeMap, VecDeque};

use super::batch::{Batch, Fragment, Lane};
use super::routes::Route;
use super::stream_bounds::StreamState;
use super::wire::{Acknowledgement, DataHeader, SPAN};
use super::{EngineConfig, Payload, Topic, burst, message_weight};
use crate::Time;

/// Maximum size of a message in a log, in bytes: a payload, and a topic or the shorter header of a request.
const MAX_MESSAGE: usize = EngineConfig::MAX_MESSAGE + Topic::MAX_HEAD;
const _: () = assert!(super::requests::MAX_HEAD <= Topic::MAX_HEAD);

/// Next thing that the application gets from a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Delivery {
    Message {
        number: u64,
        payload: Payload,
    },
    Gap {
        first: u64,
        count: u64,
    },
    /// The origin has failed, and may have sent more.
    Interruption,
}

impl Delivery {
    /// Return the room that the delivery takes in the application's queue.
    pub(super) fn weight(&self) -> usize {
        message_weight(if let Self::Message { payload, .. } = self { payload.len() } else { 0 })
    }
}

/// Knowledge of a receiver about the first message that is meant for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    /// Nothing has arrived from the origin itself, and nothing has been delivered.
    Unknown,
    /// The receiver has begun at this message, the oldest that other members have forwarded.
    Guessed(u64),
    /// The receiver accounts for all messages from this one on.
    Known(u64),
}

#[derive(Debug, Clone)]
pub(super) struct IncomingLog {
    /// Time of the latest data from the origin itself.
    pub(super) heard_at: Option<Time>,
    /// Route of the latest data from the origin, which acknowledgements take.
    pub(super) route: Route,
    /// Latest time at which an outage kept this node from filling a hole.
    pub(super) cut_off_at: Time,
    /// Time of the latest delivery, or since which batches have waited behind a hole.
    pub(super) progress_at: Time,
    /// Number of batches that have arrived since the latest acknowledgement.
    pub(super) unacknowledged: u32,
    /// Number of the newest batch that this node has gossiped.
    pub(super) announced: Option<u64>,
    /// Number of the batch after those that this node has last asked another member for.
    pub(super) asked_until: u64,
    /// Time of that request.
    pub(super) asked_at: Option<Time>,
    pub(super) waiting_bytes: usize,
    pub(super) retained_bytes: usize,
    pub(super) state: StreamState,
    /// Whether [`Delivery::Interruption`] follows the batches that can be delivered.
    pub(super) owes_interruption: bool,
    /// Latest reading of the origin's wall clock in milliseconds, and when it has arrived.
    pub(super) origin_clock: Option<(u64, Time)>,
    start: Start,
    /// Numbers of batches and of messages that the origin is known to have written, whether they have arrived or not.
    written: (u64, u64),
    next: u64,
    next_message: u64,
    /// Number of the oldest batch that can still arrive.
    available_from: u64,
    /// Whether batches were skipped, so that the message numbers of the next batch count.
    has_skipped: bool,
    /// Received fragments of message `next_message`. None while the rest of a lost message is discarded.
    partial: Option<Payload>,
    echo: u64,
    bulk_echo: u64,
    /// Batches that wait for an earlier one, or for room in the application's queue.
    waiting: BTreeMap<u64, Batch>,
    /// Delivered batches with their times, which other members may still need.
    retained: VecDeque<(Time, Batch)>,
}

impl IncomingLog {
    pub(super) fn new(now: Time) -> Self {
        Self {
            heard_at: None,
            route: Route::Direct,
            cut_off_at: now,
            progress_at: now,
            unacknowledged: 0,
            announced: None,
            asked_until: 0,
            asked_at: None,
            waiting_bytes: 0,
            retained_bytes: 0,
            state: StreamState::default(),
            owes_interruption: false,
            origin_clock: None,
            start: Start::Unknown,
            written: (0, 0),
            next: 0,
            next_message: 0,
            available_from: 0,
            has_skipped: false,
            partial: Some(Payload::default()),
            echo: 0,
            bulk_echo: 0,
            waiting: BTreeMap::new(),
            retained: VecDeque::new(),
        }
    }

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    pub(super) fn is_start_unknown(&self) -> bool {
        self.start == Start::Unknown
    }

    /// Return the number of the first message that the log accounts for, or zero if that is unknown.
    pub(super) fn first_message(&self) -> u64 {
        match self.start {
            Start::Unknown => 0,
            Start::Guessed(first) | Start::Known(first) => first,
        }
    }

    /// Apply the header of a data message from the origin. Return a gap as [`Self::apply_start`] does.
    pub(super) fn apply_header(
        &mut self,
        header: &DataHeader,
        is_bulk: bool,
        route: Route,
        now: Time,
    ) -> Option<Delivery> {
        self.available_from = self.available_from.max(header.cursor);
        (self.heard_at, self.route) = (Some(now), route);
        if is_bulk {
            self.bulk_echo = header.serial;
        } else {
            self.echo = self.echo.max(header.serial);
        }
        self.release(|_, batch| batch.number < header.oldest);
        self.apply_start(header.start)
    }

    /// Apply the first batch and message that the origin sends to this node. A log that has begun earlier gives up the batches before them.
    /// Return a gap if this node has begun later than the origin meant it to.
    pub(super) fn apply_start(&mut self, (batch, message): (u64, u64)) -> Option<Delivery> {
        (self.written, self.available_from) = (self.written.max((batch, message)), self.available_from.max(batch));
        if matches!(self.start, Start::Known(_)) {
            return None;
        }
        let before = std::mem::replace(&mut self.start, Start::Known(message));
        if before == Start::Unknown {
            (self.next, self.next_message, self.partial) = (batch, message, Some(Payload::default()));
            self.waiting = self.waiting.split_off(&batch);
            self.waiting_bytes = self.waiting.values().map(Batch::stored_bytes).sum();
        }
        match before {
            Start::Guessed(first) if message < first => Some(Delivery::Gap { first: message, count: first - message }),
            _ => None,
        }
    }

    /// Return whether a batch is neither delivered nor waiting.
    pub(super) fn lacks(&self, number: u64) -> bool {
        number >= self.next && !self.waiting.contains_key(&number)
    }

    /// Return whether a batch is the next that can be delivered.
    pub(super) fn is_next(&self, number: u64) -> bool {
        number == self.next.max(self.available_from)
    }

    /// Take batches that the log lacks. Return the small broadcasts that are due, as far as `room` allows, and store the other batches for
    /// [`Self::deliver_batch`]. Storing a batch takes longer than delivering it.
    pub(super) fn insert(&mut self, mut batches: Vec<Batch>, mut room: usize, now: Time) -> Vec<Delivery> {
        if self.waiting.is_empty() {
            self.progress_at = now;
        }
        Batch::share_buffers(&mut batches);
        let mut deliveries = Vec::with_capacity(batches.len());
        for batch in batches {
            if batch.number < self.next {
                continue; // the message has this batch twice
            }
            let is_due = batch.number == self.next && self.waiting.is_empty() && !self.state.is_held;
            if is_due && room > 0 && batch.lent_buffer().is_some() {
                self.unpack(batch, now, |delivery| {
                    room = room.saturating_sub(delivery.weight());
                    deliveries.push(delivery);
                });
                continue;
            }
            self.waiting_bytes += batch.stored_bytes();
            if let Some(repeated) = self.waiting.insert(batch.number, batch) {
                self.waiting_bytes -= repeated.stored_bytes();
            }
        }
        deliveries
    }

    /// Record that the origin has written the batches and messages before `end`.
    pub(super) fn record_written(&mut self, end: (u64, u64), now: Time) {
        if self.is_drained() {
            self.progress_at = now;
        }
        self.written = self.written.max(end);
    }

    /// Return whether all that is known of the log has been delivered or reported.
    pub(super) fn is_drained(&self) -> bool {
        self.waiting.is_empty() && self.next >= self.written.0 && !self.owes_interruption
    }

    /// Return the number of the first waiting batch, or the known end of the log if none waits.
    fn end_of_hole(&self) -> u64 {
        self.waiting.first_key_value().map_or(self.written.0, |(first, _)| *first)
    }

    /// Return whether the next batch is known to exist, and may still arrive.
    pub(super) fn has_hole(&self) -> bool {
        self.end_of_hole() > self.next.max(self.available_from)
    }

    /// Give up the batches before the first waiting one, or up to the known end.
    pub(super) fn skip_hole(&mut self) {
        self.available_from = self.available_from.max(self.end_of_hole());
    }

    /// Give up all missing batches before the newest waiting one, or up to the known end.
    pub(super) fn skip_all_holes(&mut self) {
        let newest = self.waiting.last_key_value().map_or(self.written.0, |(last, _)| *last);
        self.available_from = self.available_from.max(newest);
    }

    /// Pass the gap up to the known end to `deliver`.
    fn deliver_end(&mut self, mut deliver: impl FnMut(Delivery)) {
        let (batch, message) = self.written;
        if self.start == Start::Unknown {
            self.start = Start::Guessed(message);
        } else if message > self.next_message {
            deliver(Delivery::Gap { first: self.next_message, count: message - self.next_message });
        }
        (self.next, self.next_message, self.has_skipped) = (batch, message.max(self.next_message), true);
    }

    /// Pass the messages and gaps of the next batch to `deliver`. Return false if that batch has not arrived.
    pub(super) fn deliver_batch(&mut self, now: Time, mut deliver: impl FnMut(Delivery)) -> bool {
        if self.state.is_held {
            return false;
        }
        if self.has_hole() || (self.waiting.is_empty() && self.next >= self.written.0) {
            return std::mem::take(&mut self.owes_interruption).then(|| deliver(Delivery::Interruption)).is_some();
        }
        let Some((_, batch)) = self.waiting.pop_first() else {
            self.deliver_end(deliver);
            return true;
        };
        self.waiting_bytes -= batch.stored_bytes();
        self.unpack(batch, now, deliver);
        true
    }

    /// Pass the gap before a batch and the messages that the batch completes to `deliver`.
    fn unpack(&mut self, batch: Batch, now: Time, mut deliver: impl FnMut(Delivery)) {
        self.has_skipped |= batch.number > self.next;
        let first_whole = batch.first_message + u64::from(batch.is_continuation);
        if self.start == Start::Unknown {
            (self.start, self.next_message) = (Start::Guessed(first_whole), first_whole);
        }
        if std::mem::take(&mut self.has_skipped) {
            if first_whole > self.next_message {
                deliver(Delivery::Gap { first: self.next_message, count: first_whole - self.next_message });
                self.next_message = first_whole;
            }
            self.partial = (!batch.is_continuation).then(Payload::default);
        }
        for fragment in batch.fragments() {
            self.add_fragment(&batch, fragment, &mut deliver);
        }
        (self.next, self.progress_at) = (batch.number + 1, now);
        if batch.lane.is_broadcast() {
            self.retained_bytes += batch.stored_bytes();
            self.retained.push_back((now, batch));
        }
    }

    fn add_fragment(
        &mut self,
        batch: &Batch,
        Fragment { bytes, is_last }: Fragment<'_>,
        deliver: &mut impl FnMut(Delivery),
    ) {
        if self.partial.as_ref().is_some_and(|partial| partial.len() + bytes.len() > MAX_MESSAGE) {
            deliver(Delivery::Gap { first: self.next_message, count: 1 }); // only a faulty origin sends such a message
            (self.next_message, self.partial) = (self.next_message + 1, None);
        }
        if let (Some(partial), Some(buffer)) = (&mut self.partial, batch.lent_buffer()) {
            partial.append_shared(buffer, bytes);
        } else if let Some(partial) = &mut self.partial {
            if partial.is_empty() && !is_last {
                let rest = self.waiting.values().take_while(|batch| batch.first_message == self.next_message);
                let rest = rest.take(burst::MAX_BATCHES as usize).filter_map(|batch| batch.fragments().next());
                let size = bytes.len() + rest.map(|fragment| fragment.bytes.len()).sum::<usize>();
                *partial = Vec::with_capacity(size).into();
            }
            partial.append(bytes);
        }
        if is_last && let Some(payload) = self.partial.replace(Payload::default()) {
            deliver(Delivery::Message { number: self.next_message, payload });
            self.next_message += 1;
        }
    }

    /// Drop the oldest retained batches as long as `is_done` holds for their time of delivery and the batch.
    pub(super) fn release(&mut self, mut is_done: impl FnMut(Time, &Batch) -> bool) {
        while let Some((at, batch)) = self.retained.front()
            && is_done(*at, batch)
        {
            self.retained_bytes -= batch.stored_bytes();
            self.retained.pop_front();
        }
        if self.retained.is_empty() {
            self.retained.shrink_to(4);
        }
    }

    /// Iterate over the batches that this node has, from number `from` on.
    pub(super) fn stored_from(&self, from: u64) -> impl DoubleEndedIterator<Item = &Batch> {
        let first = self.retained.partition_point(|(_, batch)| batch.number < from);
        self.retained.range(first..).map(|(_, batch)| batch).chain(self.waiting.range(from..).map(|(_, batch)| batch))
    }

    /// Return the acknowledgement for the origin. `is_full`: the application has no room for more messages.
    pub(super) fn acknowledgement(&mut self, lane: Lane, epoch: u64, is_full: bool) -> Acknowledgement {
        self.unacknowledged = 0;
        let mut received = [0; SPAN / 8];
        for number in self.waiting.range(self.next..self.next + SPAN as u64).map(|(number, _)| *number) {
            let bit = (number - self.next) as usize;
            received[bit / 8] |= 1 << (bit % 8);
        }
        Acknowledgement { lane, epoch, next: self.next, echo: self.echo, bulk_echo: self.bulk_echo, is_full, received }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::super::outgoing_log::OutgoingLog;
    use super::*;
    use crate::KeyManager;

    fn now() -> Time {
        Time::new(0.0).unwrap()
    }

    fn bursts_of(messages: &[Vec<u8>]) -> Vec<Arc<[u8]>> {
        let (mut log, mut bursts, mut next) = (OutgoingLog::new(7, Lane::Ordinary), Vec::new(), 0);
        for message in messages {
            log.append(message, now());
        }
        log.close_batch(now());
        while next < log.end() {
            let mut bytes = Vec::new();
            next = log.write_bulk(next, &KeyManager::from_seed(&[1; 32]), true, &mut bytes).unwrap();
            bursts.push(bytes.into());
        }
        bursts
    }

    fn receive(log: &mut IncomingLog, batches: Vec<Batch>, room: usize) -> Vec<Delivery> {
        let mut deliveries = log.insert(batches, room, now());
        while log.deliver_batch(now(), |delivery| deliveries.push(delivery)) {}
        deliveries
    }

    #[test]
    fn unread_broadcasts_keep_their_packet_only_if_they_weigh_as_much() {
        for (new_batches, is_kept) in [(96, true), (10, false)] {
            let packet = &bursts_of(&vec![vec![1; 1024]; 100])[0];
            let batches = burst::decode(packet, 0).unwrap()[..new_batches].to_vec();
            let unread = receive(&mut IncomingLog::new(now()), batches, usize::MAX);
            assert!(!unread.is_empty());
            assert_eq!(Arc::strong_count(packet) > 1, is_kept);
        }
    }

    #[test]
    fn a_burst_is_delivered_only_as_far_as_the_application_has_room() {
        let batches = burst::decode(&bursts_of(&vec![vec![1; 1024]; 100])[0], 0).unwrap();
        assert_eq!(IncomingLog::new(now()).insert(batches, 5, now()).len(), 5);
    }

    #[test]
    fn a_batch_that_one_packet_has_twice_is_delivered_once() {
        let batches = burst::decode(&bursts_of(&[vec![1]])[0], 0).unwrap();
        assert_eq!(receive(&mut IncomingLog::new(now()), [batches.clone(), batches].concat(), 9).len(), 1);
    }

    proptest! {
        #[test]
        fn broadcasts_of_any_sizes_arrive_intact_with_any_room_and_reordered_bursts(
            sizes in prop::collection::vec(prop_oneof![20 => 0..3usize, 80 => 0..2_500usize, 1 => 0..=65_536usize], 1..300),
            room in 0..150usize,
            is_reversed: bool,
        ) {
            let messages: Vec<Vec<u8>> = sizes.iter().map(|size| (0..*size).map(|at| ((at + size) % 251) as u8).collect()).collect();
            let (mut log, mut bursts) = (IncomingLog::new(now()), bursts_of(&messages));
            if is_reversed {
                bursts.reverse();
            }
            let read = bursts.iter().flat_map(|packet| receive(&mut log, burst::decode(packet, 0).unwrap(), room));
            let sent = (0..).zip(messages).map(|(number, bytes)| Delivery::Message { number, payload: bytes.into() });
            prop_assert!(read.eq(sent));
            prop_assert_eq!(log.waiting_bytes, 0);
        }
    }
}
