//! Queues of the application's subscribers of topics. A broadcast that has no subscriber is dropped on the node's thread.
//!
//! The fullest queue limits what the engine delivers, so senders slow down for the slowest subscriber. A subscriber that has stopped
//! reading must not stall the others for ever: after [`MAX_STALL`], it misses broadcasts, and learns their number.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use palaver_gossip::engine::{Event, Topic, message_weight};

/// Time for which a full queue that nobody reads delays other subscribers, in seconds. Senders give up on the whole member after 5 seconds.
const MAX_STALL: f64 = 3.0;

/// Event for one subscriber.
#[derive(Debug, Clone, PartialEq)]
pub enum TopicEvent {
    /// Broadcast without its topic, or a gap or interruption, which may concern any topic.
    Engine(Event),
    /// Number of broadcasts that the subscriber has missed while it did not read. An interruption counts as one.
    Missed(u64),
}

impl TopicEvent {
    fn weight(&self) -> usize {
        message_weight(if let Self::Engine(Event::Broadcast { payload, .. }) = self { payload.len() } else { 0 })
    }
}

#[derive(Debug, Default)]
struct Subscriber {
    topic: Vec<u8>,
    events: VecDeque<TopicEvent>,
    weight: usize,
    /// Whether the queue has been full since it was last half empty, so that the engine may hold broadcasts back.
    was_full: bool,
    /// Time since which the queue has been full and unread.
    stalled_at: Option<f64>,
    is_skipped: bool,
}

impl Subscriber {
    /// Queue an event. Return whether the queue was empty.
    fn put(&mut self, event: Event, max_weight: usize) -> bool {
        let was_empty = self.events.is_empty();
        let count = if let Event::BroadcastsLost { count, .. } = event { count } else { 1 };
        let event = match self.events.back_mut() {
            _ if !self.is_skipped => TopicEvent::Engine(event),
            Some(TopicEvent::Missed(missed)) => {
                *missed = missed.saturating_add(count);
                return false;
            }
            _ => TopicEvent::Missed(count),
        };
        self.weight += event.weight();
        self.was_full |= self.weight >= max_weight;
        self.events.push_back(event);
        was_empty
    }
}

/// Subscribers of one node, each with its unread events.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    by_id: BTreeMap<u64, Subscriber>,
    by_topic: HashMap<Vec<u8>, Vec<u64>>,
    /// Subscribers with unread events, and those that have had some since the last call of [`Self::room`].
    busy: BTreeSet<u64>,
    /// Subscribers that were idle and have got an event, until the application asks for them.
    pub(crate) woken: BTreeSet<u64>,
    max_weight: usize,
    /// Whether a stalled subscriber delays the others for as long as it stalls.
    never_skips: bool,
    last_id: u64,
}

impl Subscribers {
    /// Create an empty set. Each queue will have room for messages of `max_weight`.
    pub(crate) fn new(max_weight: usize, never_skips: bool) -> Self {
        Self { max_weight, never_skips, ..Self::default() }
    }

    pub(crate) fn add(&mut self, topic: Topic<'_>) -> u64 {
        self.last_id += 1;
        self.by_topic.entry(topic.as_bytes().to_vec()).or_default().push(self.last_id);
        self.by_id.insert(self.last_id, Subscriber { topic: topic.as_bytes().to_vec(), ..Subscriber::default() });
        self.last_id
    }

    pub(crate) fn remove(&mut self, id: u64) {
        let Some(Subscriber { topic, .. }) = self.by_id.remove(&id) else { return };
        if let Some(ids) = self.by_topic.get_mut(&topic).filter(|ids| ids.len() > 1) {
            ids.retain(|other| *other != id);
        } else {
            self.by_topic.remove(&topic);
        }
    }

    /// Return the room for further broadcasts, and begin to skip the subscribers that have stalled others for too long.
    pub(crate) fn room(&mut self, clock: impl Fn() -> f64) -> usize {
        let Self { by_id, busy, max_weight, never_skips, .. } = self;
        busy.retain(|id| by_id.get(id).is_some_and(|subscriber| subscriber.weight > 0));
        let full = busy.iter().filter(|id| by_id[id].weight >= *max_weight).count();
        let (may_skip, mut fullest) = (full < by_id.len() && !*never_skips, 0);
        for id in busy.iter() {
            let Some(subscriber) = by_id.get_mut(id) else { continue };
            if subscriber.weight >= *max_weight {
                let now = clock();
                subscriber.is_skipped |= now - *subscriber.stalled_at.get_or_insert(now) >= MAX_STALL && may_skip;
            }
            fullest = fullest.max(if subscriber.is_skipped { 0 } else { subscriber.weight });
        }
        max_weight.saturating_sub(fullest)
    }

    /// Queue the engine's events about topics. Return whether [`Self::woken`] has grown.
    pub(crate) fn deliver(&mut self, events: Vec<Event>) -> bool {
        let Self { by_id, by_topic, busy, woken, max_weight, .. } = self;
        let (before, mut topic, mut everybody) = (woken.len(), Vec::new(), Vec::new());
        for mut event in events {
            let ids = if let Event::Broadcast { payload, .. } = &mut event {
                Topic::split_off(payload, &mut topic).then(|| by_topic.get(&topic)).flatten()
            } else {
                everybody.splice(.., by_id.keys().copied());
                Some(&everybody)
            };
            let Some(ids) = ids else { continue };
            for (id, event) in ids.iter().zip(std::iter::repeat_n(event, ids.len())) {
                if by_id.get_mut(id).is_some_and(|subscriber| subscriber.put(event, *max_weight)) {
                    busy.insert(*id);
                    woken.insert(*id);
                }
            }
        }
        woken.len() > before
    }

    /// Remove the oldest event of a subscriber. Also return whether its full queue has become half empty.
    pub(crate) fn take(&mut self, id: u64) -> Option<(TopicEvent, bool)> {
        let subscriber = self.by_id.get_mut(&id)?;
        let event = subscriber.events.pop_front()?;
        subscriber.weight -= event.weight();
        (subscriber.stalled_at, subscriber.is_skipped) = (None, false);
        Some((event, subscriber.weight <= self.max_weight / 2 && std::mem::take(&mut subscriber.was_full)))
    }
}

#[cfg(test)]
mod tests {
    use palaver_gossip::NodeId;
    use palaver_gossip::engine::Lane;

    use super::*;

    const ORIGIN: NodeId = NodeId::from_bytes([1; 16]);

    fn broadcast(payload: Vec<u8>, number: u8) -> Event {
        Event::Broadcast { origin: ORIGIN, epoch: 1, lane: Lane::Topic, payload: payload.into(), number: number.into() }
    }

    fn sent(topic: &str, number: u8) -> Event {
        broadcast(Topic::new(topic).unwrap().message(&[number]).unwrap(), number)
    }

    fn received(number: u8) -> TopicEvent {
        TopicEvent::Engine(broadcast(vec![number], number))
    }

    fn read(subscribers: &mut Subscribers, id: u64) -> Vec<TopicEvent> {
        std::iter::from_fn(|| subscribers.take(id)).map(|(event, _)| event).collect()
    }

    #[test]
    fn each_subscriber_gets_the_broadcasts_of_its_topic_and_all_gaps() {
        let mut subscribers = Subscribers::new(8, false);
        let [first, second, other] = ["a", "a", "ab"].map(|topic| subscribers.add(Topic::new(topic).unwrap()));
        let gap = Event::BroadcastsLost { origin: ORIGIN, epoch: 1, lane: Lane::Topic, first: 3, count: 2 };
        assert!(!subscribers.deliver(vec![sent("b", 0)]));
        assert!(subscribers.deliver(vec![sent("a", 1), sent("ab", 2), gap.clone()]));
        subscribers.remove(second);
        assert!(!subscribers.deliver(vec![sent("a", 5)]));
        assert_eq!(subscribers.room(|| 0.0), 5);
        assert_eq!(read(&mut subscribers, first), [received(1), TopicEvent::Engine(gap.clone()), received(5)]);
        assert_eq!(read(&mut subscribers, other), [received(2), TopicEvent::Engine(gap)]);
        assert_eq!((read(&mut subscribers, second), subscribers.room(|| 0.0)), (vec![], 8));
    }

    #[test]
    fn a_node_that_waits_for_readers_never_skips_a_subscriber() {
        let mut subscribers = Subscribers::new(1, true);
        for topic in ["a", "b"] {
            subscribers.add(Topic::new(topic).unwrap());
        }
        subscribers.deliver(vec![sent("a", 0)]);
        assert_eq!([0.0, 100.0].map(|now| subscribers.room(|| now)), [0, 0]);
    }

    #[test]
    fn a_stalled_subscriber_misses_broadcasts_only_after_it_has_delayed_another_one() {
        let mut subscribers = Subscribers::new(2, false);
        let stalled = subscribers.add(Topic::new("a").unwrap());
        subscribers.deliver(vec![sent("a", 0), sent("a", 1), sent("a", 2)]);
        assert_eq!([0.0, 100.0].map(|now| subscribers.room(|| now)), [0, 0]);
        assert_eq!(subscribers.take(stalled), Some((received(0), false)));
        subscribers.add(Topic::new("b").unwrap());
        assert_eq!([101.0, 103.9, 104.0].map(|now| subscribers.room(|| now)), [0, 0, 2]);
        subscribers.deliver(vec![sent("a", 3), sent("a", 4)]);
        assert_eq!(read(&mut subscribers, stalled), [received(1), received(2), TopicEvent::Missed(2)]);
        subscribers.deliver(vec![sent("a", 5)]);
        assert_eq!(read(&mut subscribers, stalled), [received(5)]);
    }
}
