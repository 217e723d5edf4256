//! Cost of a node without sockets, as one line of JSON per measurement. `cargo bench -p palaver-sim --bench engine`.
#![allow(missing_docs, clippy::unwrap_used)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::hint::black_box;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use palaver_gossip::engine::{
    AdmissionPolicy, ClockReading, Command, Engine, EngineConfig, Identity, Input, Output, PacketEncryption,
    SharedSignatureCache,
};
use palaver_gossip::{ClusterTag, IdHashBuilder, KeyManager, NodeMetadata, PairwiseLinks, SignedVitals, Time, Vitals};
use palaver_sim::{EPOCH_MILLIS, LinkQuality, Recording, START, World};
use rustix::time::{ClockId, clock_gettime};

/// Allocator that counts the bytes in use.
struct Counting;

static IN_USE: AtomicI64 = AtomicI64::new(0);

// SAFETY: every call is passed unchanged to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        IN_USE.fetch_add(layout.size() as i64, Relaxed);
        // SAFETY: the caller upholds the contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        IN_USE.fetch_sub(layout.size() as i64, Relaxed);
        // SAFETY: the caller upholds the contract.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn tell(name: &str, members: usize, unit: &str, value: f64) {
    println!("{{\"name\": \"{name}\", \"members\": {members}, \"unit\": \"{unit}\", \"value\": {value:.3}}}");
}

/// Create a cluster with simulated encryption.
fn world(nodes: usize) -> World {
    let mut config = EngineConfig::new("bench", AdmissionPolicy::open());
    config.rules.encryption = PacketEncryption::Simulated;
    config.rules.replay_window = false; // one packet is delivered many times
    let mut world = World::new(config, LinkQuality::default(), nodes, 1, 7);
    world.start_all().unwrap();
    world.run(3.0, &mut |_| {});
    world
}

/// Create a cluster in which all packets contain new load values of ten nodes, but no longer the sender's record.
fn with_news(nodes: usize) -> World {
    let mut world = world(nodes);
    world.run(15.0, &mut |_| {});
    world.capture = Some(Vec::new());
    for node in 1..=10 {
        let vitals = Vitals { load: 700, sessions: 99, draining: false };
        world.command(node, Command::SetVitals(vitals), &mut |_| {});
    }
    world
}

fn moment(world: &World) -> ClockReading {
    let now = Time::new(START + world.now()).unwrap();
    ClockReading { now, unix_millis: EPOCH_MILLIS + (world.now() * 1_000.0) as u64 }
}

/// Return the CPU time of this thread, which other processes do not affect.
fn cpu_nanoseconds() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Return the number of heartbeats in a packet with simulated encryption, each of kind 3 and 119 bytes.
fn beats(packet: &[u8]) -> usize {
    packet.windows(3).filter(|head| head == &[3, 119, 0]).count()
}

/// Measure a ping with at least eight known heartbeats, and its answer, which is the most common traffic.
///
/// Encryption is simulated, as a really encrypted packet is accepted only once.
fn datagrams(nodes: usize) {
    let name = "datagram in and out, 8 known records, no cipher";
    let mut world = with_news(nodes);
    world.run(21.0, &mut |_| {});
    let moment = moment(&world);
    let captured = world.capture.take().unwrap();
    let from = world.nodes[1].address;
    let mut output = Output::default();
    let mut found = None;
    'search: for (to, stream, bytes) in &captured {
        if *stream || beats(bytes) < 8 {
            continue;
        }
        let engine = world.nodes[*to].engine.as_mut().unwrap();
        for _ in 0..3 {
            output.clear();
            let before = engine.counters();
            engine.handle(Input::Datagram { from, bytes }, moment, &mut output).unwrap();
            let after = engine.counters();
            if after.refused > before.refused {
                continue 'search;
            }
            if output.datagrams.len() == 1 && after.records == before.records {
                found = Some((*to, bytes.clone()));
                break 'search;
            }
        }
    }
    let Some((to, bytes)) = found else {
        println!("{{\"name\": \"{name}\", \"members\": {nodes}, \"missing\": \"no such packet was sent\"}}");
        return;
    };
    let engine = world.nodes[to].engine.as_mut().unwrap();
    let mut rounds = Vec::new();
    for _ in 0..9 {
        let begin = cpu_nanoseconds();
        for _ in 0..10_000 {
            output.clear();
            engine.handle(Input::Datagram { from, bytes: &bytes }, moment, &mut output).unwrap();
            black_box(&output);
            assert!(!output.datagrams.is_empty());
        }
        rounds.push((cpu_nanoseconds() - begin) as f64 / 10_000.0);
    }
    rounds.sort_by(f64::total_cmp);
    tell(name, nodes, "ns", rounds[4]);
}

/// Measure pings and their answers with ChaCha20-Poly1305. A peer encrypts each ping separately, and the engine encrypts the answers.
fn sealed_datagrams(nodes: usize) {
    const PINGS: usize = 10_000;
    let name = "datagram in and out, 8 known records, with the cipher";
    let keys = |node: usize| {
        let mut seed = [3; 32];
        seed[..8].copy_from_slice(&(node as u64).to_le_bytes());
        KeyManager::from_seed(&seed)
    };
    let identity = |node: usize| Identity {
        keys: keys(node),
        name: format!("node-{node}"),
        address: SocketAddr::from(([10, (node >> 16) as u8, (node >> 8) as u8, node as u8], 7946)),
        metadata: NodeMetadata::default(),
        incarnation: 1,
        ceiling: None,
        exchange_secret: [1 + (node % 200) as u8; 32],
        ticket: None,
    };
    let links = |node: usize| {
        let Identity { keys, exchange_secret: exchange, .. } = identity(node);
        PairwiseLinks::new(&keys, ClusterTag::of("bench"), 1, exchange, 100, IdHashBuilder::new(1)).unwrap()
    };
    let mut records = Vec::new();
    let time = ClockReading { now: Time::new(START).unwrap(), unix_millis: EPOCH_MILLIS };
    let start =
        |node| Engine::new(EngineConfig::new("bench", AdmissionPolicy::open()), identity(node), 1, time).unwrap();
    for node in 1..nodes {
        records.extend_from_slice(&start(node).snapshot());
    }
    let mut engine = start(0);
    let mut output = Output::default();
    engine.handle(Input::Command(Command::Restore(records)), time, &mut output).unwrap();
    // By then packets no longer start with the sender's record.
    let late = ClockReading { now: Time::new(START + 20.0).unwrap(), unix_millis: EPOCH_MILLIS + 20_000 };
    engine.handle(Input::Deadline, late, &mut output).unwrap();
    let (mut peer, from) = (links(1), identity(1).address);
    peer.establish(links(0).hello()).unwrap();
    let vitals = Vitals { load: 700, sessions: 99, draining: false };
    let beats: Vec<u8> =
        (2..10).flat_map(|node| SignedVitals::sign(&keys(node), 1, 1, vitals).unwrap().framed()).collect();
    let ping = |nonce: u32, root: u128| {
        let mut payload = nonce.to_le_bytes().to_vec();
        payload.extend_from_slice(&root.to_le_bytes());
        payload.extend_from_slice(&[0; 7]); // no load, no sessions
        payload.extend_from_slice(&beats);
        payload
    };
    let mut rounds = Vec::new();
    for round in 0..10 {
        let to = engine.id();
        let root = engine.root();
        let packets: Vec<Vec<u8>> =
            (0..PINGS).map(|nonce| peer.seal(&to, 16, &ping(nonce as u32, root)).unwrap()).collect();
        let begin = cpu_nanoseconds();
        for bytes in &packets {
            output.clear();
            engine.handle(Input::Datagram { from, bytes }, late, &mut output).unwrap();
            assert_eq!(black_box(&output).datagrams.len(), 1);
        }
        if round > 0 {
            rounds.push((cpu_nanoseconds() - begin) as f64 / PINGS as f64);
        }
    }
    assert_eq!(engine.counters().refused, 0);
    rounds.sort_by(f64::total_cmp);
    tell(name, nodes, "ns", rounds[4]);
}

/// Time until an idle cluster has settled, in seconds. No record is renewed in the first minute.
const SETTLED: f64 = 75.0;

/// Measure the bytes that an idle node sends per second, including renewed records.
fn idle_bytes(nodes: usize) {
    const SECONDS: f64 = 300.0;
    let mut world = world(nodes);
    let sent = |world: &World| -> f64 {
        let engines = world.nodes.iter().filter_map(|node| node.engine.as_ref());
        engines.map(|engine| (engine.counters().sent_bytes + 28 * engine.counters().sent) as f64).sum()
    };
    world.run(SETTLED, &mut |_| {});
    let before = sent(&world);
    world.run(SETTLED + SECONDS, &mut |_| {});
    tell("idle bytes sent, headers included", nodes, "B/s", (sent(&world) - before) / (nodes as f64 * SECONDS));
}

/// Measure the CPU time of one idle node with real encryption, by replaying 30 seconds of its inputs to an identical engine. Most packets
/// are the first between two nodes, as in any cluster that has run for less than n seconds, so key exchanges are included.
fn idle_cpu(nodes: usize) {
    let mut config = EngineConfig::new("bench", AdmissionPolicy::open());
    config.rules.signature_cache = Some(SharedSignatureCache::default());
    let mut world = World::new(config, LinkQuality::default(), nodes, 1, 7);
    world.recording = Some(Recording::of(0));
    let born = moment(&world);
    for node in 0..nodes {
        world.start(node).unwrap();
    }
    let mut engine = world.engine(0, born).unwrap(); // created before the original writes to its disk
    world.introduce_all();
    world.run(SETTLED, &mut |_| {});
    let warm = world.recording.replace(Recording::of(0)).unwrap();
    world.run(SETTLED + 30.0, &mut |_| {});
    warm.replay(&mut engine, |_| {}).unwrap();
    let begin = cpu_nanoseconds();
    let recording = world.recording.take().unwrap();
    let inputs = recording.replay(&mut engine, |bytes| _ = black_box(bytes)).unwrap();
    tell("idle cpu of a node", nodes, "us/s", (cpu_nanoseconds() - begin) as f64 / 30.0 / 1e3);
    // Both engines must have done the same.
    let original = world.nodes[0].engine.as_ref().unwrap().counters();
    assert_eq!(engine.counters(), original);
    tell("idle inputs of a node", nodes, "1/s", inputs as f64 / 30.0);
}

/// Measure the memory for one member that a node knows but has not yet communicated with.
fn memory(members: usize) {
    let config = EngineConfig::new("bench", AdmissionPolicy::open());
    let mut world = World::new(config, LinkQuality::default(), members + 1, 1, 7);
    let mut records = Vec::new();
    for node in 0..members {
        world.start(node).unwrap();
        records.extend_from_slice(&world.nodes[node].engine.take().unwrap().snapshot());
    }
    let moment = moment(&world);
    let mut output = Output::default();
    let mut engine = world.engine(members, moment).unwrap();
    let before = IN_USE.load(Relaxed);
    engine.handle(Input::Command(Command::Restore(records.clone())), moment, &mut output).unwrap();
    drop(output);
    let used = IN_USE.load(Relaxed) - before;
    assert_eq!(engine.known(), members + 1);
    tell("memory of a member", members, "B", used as f64 / members as f64);
}

fn main() {
    datagrams(1_000);
    for nodes in [100, 1_000, 4_500, 10_000] {
        sealed_datagrams(nodes);
    }
    // Every simulated node has a view and a key of each other one, so cost grows with the square: 4,500 nodes take more than 5 GB.
    for nodes in [100, 1_000] {
        idle_bytes(nodes);
        idle_cpu(nodes);
    }
    for members in [100, 1_000, 4_500, 10_000] {
        memory(members);
    }
}
