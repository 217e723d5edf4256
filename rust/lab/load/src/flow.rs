//! Messages of a flow that are in transit, and their latency.

use std::collections::VecDeque;

use memchr::memmem::Finder;

use crate::plan;

/// Maximum number of messages of one flow in transit. An open loop skips further ones, and reports them.
const MAX_IN_TRANSIT: usize = 65_536;

struct Sent {
    at: u64,
    /// Number of receivers, including the sender for the reply, that the message has not reached.
    waiting: u32,
    /// Whether the remaining receivers will not get the message.
    is_given_up: bool,
}

/// Request sent after overdue messages. When it is answered, they have arrived or are lost.
pub(crate) struct Fence {
    /// Number of the last message before the fence.
    pub(crate) last: u64,
    /// Time of the answer.
    pub(crate) answered: Option<u64>,
}

/// Value of `paused_until` while nothing may be sent until the fence is answered, so that arrivals can be assigned to messages.
pub(crate) const UNTIL_FENCE: u64 = u64::MAX;

/// Flow in operation. Messages of one sender arrive in order at each receiver, so the n-th arrival is the n-th message.
pub(crate) struct Flow {
    pub(crate) arrival: Finder<'static>,
    pub(crate) reply: Option<Finder<'static>>,
    /// Clients whose captured word the messages contain.
    pub(crate) named: Vec<usize>,
    /// Number of expected deliveries and replies.
    pub(crate) pending: u64,
    /// Number of bursts sent.
    pub(crate) bursts: u64,
    /// Time of the latest message or arrival.
    pub(crate) last_progress: u64,
    /// Whether to send requests instead of notifications, because some were lost ([`plan::Inquiry`]).
    pub(crate) sends_requests: bool,
    pub(crate) fence: Option<Fence>,
    /// Time until which a closed loop waits because the server has demanded it, 0 for none, or HELD for a fence.
    pub(crate) paused_until: u64,
    /// Whether the sender was disconnected, and it is unknown which messages have arrived.
    pub(crate) is_cut: bool,
    /// Due times of open-loop messages that wait until this is known.
    pub(crate) postponed: Vec<u64>,
    /// Number of the last message sent during warm-up.
    warmed_up: u64,
    in_transit: VecDeque<Sent>,
    /// Number of messages before those in `in_transit`.
    first: u64,
    /// Number of the latest message that each receiver has got. The last element is for replies.
    received: Vec<u64>,
    /// Number of deliveries and replies for one message.
    pub(crate) deliveries: u64,
}

impl Flow {
    pub(crate) fn new(flow: &plan::Flow) -> Self {
        let finder = |needle: &[u8]| Finder::new(needle).into_owned();
        Self {
            arrival: finder(&flow.arrival),
            reply: flow.reply.as_deref().map(finder),
            named: flow.messages.iter().flat_map(plan::Message::named).collect(),
            pending: 0,
            bursts: 0,
            last_progress: 0,
            sends_requests: false,
            fence: None,
            paused_until: 0,
            is_cut: false,
            postponed: Vec::new(),
            warmed_up: 0,
            in_transit: VecDeque::new(),
            first: 0,
            received: vec![0; flow.receivers.len() + 1],
            deliveries: flow.receivers.len() as u64 + u64::from(flow.reply.is_some()),
        }
    }

    /// Return the index for replies, which follows those of the receivers.
    pub(crate) fn replies(&self) -> usize {
        self.received.len() - 1
    }

    /// Return whether another burst of this size may be in transit.
    pub(crate) fn has_room(&self, burst: u32) -> bool {
        self.in_transit.len() + (self.postponed.len() + 1) * burst as usize <= MAX_IN_TRANSIT
    }

    /// Record a message, and return its number, from 1.
    pub(crate) fn send(&mut self, at: u64, now: u64) -> u64 {
        self.in_transit.push_back(Sent { at, waiting: self.deliveries as u32, is_given_up: false });
        self.pending += self.deliveries;
        self.last_progress = now;
        self.last()
    }

    /// Return the number of the latest message.
    pub(crate) fn last(&self) -> u64 {
        self.first + self.in_transit.len() as u64
    }

    /// Exclude all previous messages from the results.
    pub(crate) fn start_counting(&mut self) {
        self.warmed_up = self.last();
    }

    /// Return whether the latest message of this receiver counts in the results.
    pub(crate) fn has_counted(&self, receiver: usize) -> bool {
        self.received[receiver] > self.warmed_up
    }

    /// Return the time at which the oldest message in transit was sent.
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.in_transit.front().map(|sent| sent.at)
    }

    /// Record an arrival. Return the time at which its message was sent, or None if the message had been given up.
    pub(crate) fn arrive(&mut self, receiver: usize, now: u64) -> Option<u64> {
        let mut position = self.received[receiver].saturating_sub(self.first) as usize;
        while self.in_transit.get(position).is_some_and(|sent| sent.is_given_up) {
            position += 1;
        }
        let sent = self.in_transit.get_mut(position)?;
        sent.waiting -= 1;
        let at = sent.at;
        self.received[receiver] = self.first + position as u64 + 1;
        self.pending -= 1;
        self.last_progress = now;
        self.forget_settled();
        Some(at)
    }

    /// Record a refusal of message `number`. If a later arrival on another connection was assigned to that message, the oldest missing one
    /// is removed instead. Return whether the message was in transit.
    pub(crate) fn refuse(&mut self, number: u64, now: u64) -> bool {
        if number > self.last() {
            return false;
        }
        let waits = |sent: &Sent| sent.waiting > 0;
        let position = number.checked_sub(self.first + 1).map(|position| position as usize);
        let position = position.filter(|&position| self.in_transit.get(position).is_some_and(waits));
        let Some(position) = position.or_else(|| self.in_transit.iter().position(waits)) else {
            return false;
        };
        self.pending -= self.drop_at(position);
        self.last_progress = now;
        self.forget_settled();
        true
    }

    /// Give up all messages up to this number. Return the number of missing deliveries and replies.
    pub(crate) fn give_up_to(&mut self, number: u64) -> u64 {
        let positions = number.saturating_sub(self.first) as usize;
        let lost = (0..positions.min(self.in_transit.len())).map(|position| self.drop_at(position)).sum();
        self.pending -= lost;
        self.forget_settled();
        lost
    }

    /// Give up all messages. Return the number of missing deliveries and replies.
    pub(crate) fn give_up(&mut self) -> u64 {
        self.give_up_to(self.last())
    }

    /// Give up one message. Return the number of its missing deliveries and replies.
    fn drop_at(&mut self, position: usize) -> u64 {
        let sent = &mut self.in_transit[position];
        sent.is_given_up = true;
        u64::from(std::mem::take(&mut sent.waiting))
    }

    fn forget_settled(&mut self) {
        while self.in_transit.front().is_some_and(|sent| sent.waiting == 0) {
            self.in_transit.pop_front();
            self.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn flow(receivers: usize, reply: bool) -> Flow {
        Flow::new(&plan::Flow {
            stage: 0,
            sender: 0,
            receivers: (1..=receivers).collect(),
            messages: vec![plan::Message { parts: vec![], binary: false }],
            prologue: None,
            epilogue: None,
            arrival: Arc::from(&b"x"[..]),
            reply: reply.then(|| Arc::from(&b"y"[..])),
            burst: 1,
            limit: None,
            inquiry: None,
        })
    }

    #[test]
    fn load_generator_tracks_message_order_per_receiver() {
        let mut flow = flow(2, true);
        assert_eq!((flow.send(10, 10), flow.send(20, 20)), (1, 2));
        assert_eq!(flow.pending, 6);
        assert_eq!(flow.arrive(0, 30), Some(10));
        assert_eq!(flow.arrive(0, 30), Some(20));
        assert_eq!(flow.arrive(1, 31), Some(10));
        let replies = flow.replies();
        assert_eq!(flow.arrive(replies, 32), Some(10));
        assert_eq!(flow.pending, 2);
        assert_eq!(flow.arrive(0, 33), None, "it was never sent");
    }

    #[test]
    fn load_generator_latency_is_unaffected_by_earlier_messages_given_up_as_lost() {
        let mut flow = flow(1, false);
        flow.send(1, 1);
        flow.send(2, 2);
        assert_eq!(flow.arrive(0, 3), Some(1));
        assert_eq!(flow.give_up(), 1);
        assert_eq!(flow.arrive(0, 4), None);
        assert_eq!(flow.send(5, 5), 3);
        assert_eq!(flow.arrive(0, 6), Some(5));
        assert_eq!(flow.pending, 0);
    }

    #[test]
    fn load_generator_measures_latency_from_the_next_message_after_a_rejected_one() {
        let mut flow = flow(2, false);
        for at in 1..=3 {
            flow.send(at, at);
        }
        assert!(flow.refuse(2, 4));
        assert_eq!((flow.arrive(0, 5), flow.arrive(0, 5)), (Some(1), Some(3)));
        assert_eq!((flow.arrive(1, 5), flow.arrive(1, 5)), (Some(1), Some(3)));
        assert_eq!(flow.pending, 0);
        assert!(!flow.refuse(2, 6), "nothing is under way");
    }

    #[test]
    fn load_generator_leaves_nothing_pending_if_a_rejection_is_read_after_a_later_delivery() {
        let mut flow = flow(1, false);
        flow.send(1, 1);
        flow.send(2, 1);
        assert_eq!(flow.arrive(0, 3), Some(1), "it was the second, read before the refusal of the first");
        assert!(flow.refuse(1, 4));
        assert_eq!((flow.pending, flow.oldest()), (0, None));
    }

    #[test]
    fn load_generator_counts_only_pending_messages_up_to_a_given_sequence_number_as_lost() {
        let mut flow = flow(1, false);
        let last = flow.send(1, 1);
        flow.send(2, 2);
        assert_eq!(flow.give_up_to(last), 1);
        assert_eq!((flow.arrive(0, 3), flow.pending), (Some(2), 0));
    }
}
