//! Properties of a node that gets arbitrary messages of the logs and of tags from a member, for the fuzz target `messages` and for tests.
//!
//! The input is a sequence of steps: type (1), lane (1), eight small numbers (8), length (1), payload. A step builds a message that is
//! well-formed up to its payload, so that random input gets past the decoders. A type above 127 sends the payload alone.

use palaver_gossip::engine::{
    AdmissionPolicy, ClockReading, Command, Engine, EngineConfig, Event, Identity, Input, Lane, Output, Tags,
};
use palaver_gossip::{ClusterTag, IdHashBuilder, KeyManager, NodeMetadata, PairwiseLinks, Time};

const EPOCH: u64 = 5;
/// Types of messages: data, acknowledgement, request for repair, forwarded batch, request for tags, tags, request for starts, starts,
/// timed data, page request, page, bulk data of both forms, forwarded burst, and the four types of routes.
const KINDS: [u8; 18] = [27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 40, 41, 42, 43, 44, 45, 46];

fn keys(node: u8) -> KeyManager {
    KeyManager::from_seed(&[node; 32])
}

fn clock(seconds: f64) -> ClockReading {
    let now = Time::new(seconds).expect("a finite time");
    ClockReading { now, unix_millis: 1_700_000_000_000 + (seconds * 1_000.0) as u64 }
}

fn engine(node: u8) -> Engine {
    let mut config = EngineConfig::new("fuzz", AdmissionPolicy::open());
    (config.max_members, config.max_links, config.buffer_capacity) = (20, 20, 100);
    (config.rules.check_signatures, config.subscribes) = (false, true);
    let identity = Identity {
        keys: keys(node),
        name: String::new(),
        address: ([127, 0, 0, node], 7946).into(),
        metadata: NodeMetadata::default(),
        incarnation: EPOCH,
        ceiling: None,
        exchange_secret: [node; 32],
        ticket: None,
    };
    Engine::new(config, identity, 1, clock(0.0)).expect("settings in range")
}

/// Node 9 with unacknowledged broadcasts, and the links of node 8, which it knows.
#[derive(Clone)]
struct Pair {
    node: Engine,
    member: PairwiseLinks,
    member_key: [u8; 32],
    member_id: [u8; 16],
}

impl Pair {
    fn new() -> Self {
        let mut node = engine(9);
        for command in [
            Command::Join(Vec::new()),
            Command::Restore(engine(8).snapshot()),
            Command::Broadcast { lane: Lane::Ordinary, payload: vec![0; 1 << 16] },
        ] {
            node.handle(Input::Command(command), clock(0.0), &mut Output::default()).expect("a valid command");
        }
        let links = |node| {
            PairwiseLinks::new(&keys(node), ClusterTag::of("fuzz"), EPOCH, [node; 32], 20, IdHashBuilder::new(1))
                .expect("a bound in range")
        };
        let mut member = links(8);
        member.establish(links(9).hello()).expect("a valid greeting");
        Self { node, member, member_key: *keys(8).public_key().as_bytes(), member_id: *keys(8).node_id().as_bytes() }
    }

    fn batch(&self, lane: u8, [number, message, flags]: [u8; 3], fragment: &[u8]) -> Vec<u8> {
        let length = (fragment.len() as u16 | u16::from(flags & 2) << 14).to_le_bytes();
        let content =
            [&EPOCH.to_le_bytes()[..], &[lane], &words(&[number, message]), &[flags], &length, fragment].concat();
        if lane < 2 { [&self.member_key[..], &content, &[0; 64]].concat() } else { content }
    }

    /// Return a burst of two batches, of which only the second has key and signature.
    fn burst(&self, lane: u8, [number, message, flags]: [u8; 3], fragment: &[u8]) -> Vec<u8> {
        let first = self.batch(lane, [number, message, flags], fragment);
        let first = if lane < 2 { &first[32..first.len() - 64] } else { &first };
        let last = self.batch(lane, [number.wrapping_add(1), message.wrapping_add(1), flags >> 2], fragment);
        [&[0; 64][..], &with_length(first), &with_length(&last)].concat()
    }

    fn message(&self, kind: u8, lane: u8, numbers: [u8; 8], payload: &[u8]) -> Vec<u8> {
        let (epoch, batch) = (EPOCH.to_le_bytes(), self.batch(lane, [numbers[5], numbers[6], numbers[7]], payload));
        let burst = self.burst(lane, [numbers[5], numbers[6], numbers[7]], payload);
        let bulk_echo = if numbers[4] == 0 { Vec::new() } else { words(&numbers[4..5]) };
        match kind {
            27 => [&[lane][..], &words(&numbers[..5]), &with_length(&batch)].concat(),
            41 => [&words(&numbers[..1])[..], &[lane], &words(&numbers[..5]), &burst].concat(),
            42 => burst,
            28 => [&[lane][..], &epoch, &words(&numbers[..2]), &[numbers[2]], &[numbers[3]; 32], &bulk_echo].concat(),
            29 => [&[lane][..], &epoch, &words(&numbers[..1]), &self.member_id].concat(),
            30 => batch,
            34 => [&words(&numbers[..4]), payload].concat(),
            36 => [&[lane][..], &[numbers[0]; 16], &[numbers[1]; 256]].concat(),
            37 => [&[lane][..], &[numbers[0]; 16], &[numbers[1]; 17], payload].concat(),
            35 | 40 => [words(&numbers[..1]), self.message(27, lane, numbers, payload)].concat(),
            _ => [&self.member_id[..], payload].concat(),
        }
    }
}

fn with_length(batch: &[u8]) -> Vec<u8> {
    [&(batch.len() as u16).to_le_bytes(), batch].concat()
}

/// Encode numbers with eight bytes each. The largest byte stands for the largest valid number, and the next for an invalid one.
fn words(numbers: &[u8]) -> Vec<u8> {
    let word = |number: &u8| match number {
        255 => 1 << 62,
        254 => u64::MAX,
        _ => u64::from(*number),
    };
    numbers.iter().map(word).flat_map(u64::to_le_bytes).collect()
}

/// Check that the node neither panics nor sends oversized datagrams, and that decoded tags have one encoding. Return the number of
/// broadcasts that the node has delivered.
pub(crate) fn check(input: &[u8]) -> usize {
    thread_local!(static PAIR: Pair = Pair::new());
    if let Ok(tags) = Tags::decode(input) {
        assert_eq!(Tags::new(&tags.iter().map(|(name, value)| (name.into(), value.into())).collect()), Ok(tags));
    }
    let (mut pair, mut rest, mut seconds, mut output) = (PAIR.with(Pair::clone), input, 0.0, Output::default());
    for _ in 0..32 {
        let Some((&[choice, lane, ref numbers @ .., length], tail)) = rest.split_first_chunk::<11>() else { break };
        let (payload, tail) = tail.split_at(tail.len().min(usize::from(length)));
        rest = tail;
        let kind = KINDS[usize::from(choice) % KINDS.len()];
        let message = if choice > 127 { payload.to_vec() } else { pair.message(kind, lane % 4, *numbers, payload) };
        let bytes = &pair.member.seal(&pair.node.id(), kind, &message).expect("an established link");
        let datagram = Input::Datagram { from: ([127, 0, 0, 8], 7946).into(), bytes };
        pair.node.handle(datagram, clock(seconds), &mut output).expect("invalid input is only counted");
        seconds += f64::from(lane / 4) / 100.0;
        pair.node.handle(Input::Deadline, clock(seconds), &mut output).expect("time is no error");
    }
    assert!(output.datagrams.iter().all(|packet| packet.bytes.len() <= 1_200));
    output.events.iter().filter(|event| matches!(event, Event::Broadcast { .. })).count()
}
