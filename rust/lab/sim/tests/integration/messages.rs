//! Tests of the logs that carry broadcasts, messages and requests, and of tags.

mod convergence;
#[path = "../../../fuzz/checks/messages.rs"]
mod fuzz;
#[path = "../../../fuzz/checks/seeded.rs"]
mod seeded;

use std::collections::BTreeMap;

use palaver_gossip::engine::{Command, Engine, EngineConfig, Event, Lane, RequestFailure, Tags};
use palaver_sim::{Coverage, LinkQuality, NodeEvent, START, World, configuration};

/// Cluster in which node 0 broadcasts, with everything that its nodes have reported.
struct Cluster {
    world: World,
    seen: Seen,
    sent: u64,
}

#[derive(Default)]
struct Seen {
    coverage: Vec<Coverage>,
    sent_at: Vec<f64>,
    delays: Vec<f64>,
    other_events: Vec<(usize, Event)>,
}

impl Seen {
    fn record(&mut self, NodeEvent { at, node, event }: &NodeEvent<'_>) {
        self.coverage[*node].record(event).unwrap();
        match event {
            Event::Broadcast { number, .. } => self.delays.push(at - self.sent_at[*number as usize]),
            _ => self.other_events.push((*node, (*event).clone())),
        }
    }
}

impl Cluster {
    fn stopped(nodes: usize, loss: f64, seed: u64) -> Self {
        let quality = LinkQuality { loss, ..LinkQuality::default() };
        let world = World::new(configuration(None, false), quality, nodes, 1, seed);
        Self { world, seen: Seen { coverage: vec![Coverage::default(); nodes], ..Seen::default() }, sent: 0 }
    }

    fn new(nodes: usize, loss: f64, seed: u64) -> Self {
        let mut cluster = Self::stopped(nodes, loss, seed);
        cluster.world.start_all().unwrap();
        cluster.run(2.0);
        cluster
    }

    fn engine(&self, node: usize) -> &Engine {
        self.world.nodes[node].engine.as_ref().unwrap()
    }

    fn run(&mut self, seconds: f64) {
        self.world.run(self.world.now() + seconds, &mut |event| self.seen.record(event));
    }

    fn command(&mut self, node: usize, command: Command) {
        self.world.command(node, command, &mut |event| self.seen.record(event));
    }

    /// Broadcast up to `count` messages of `size` bytes, as far as there is room.
    fn broadcast(&mut self, count: usize, size: usize) {
        for _ in 0..count {
            let has_room = self.engine(0).room(Lane::Ordinary) > 0;
            self.seen.sent_at.extend(has_room.then(|| self.world.now()));
            self.command(0, Command::Broadcast { lane: Lane::Ordinary, payload: Coverage::payload(self.sent, size) });
            self.sent += u64::from(has_room);
        }
    }

    /// Broadcast the largest messages as fast as the log takes them.
    fn saturate(&mut self, seconds: f64) {
        for _ in 0..(seconds * 100.0) as usize {
            self.broadcast(3, EngineConfig::MAX_MESSAGE);
            self.run(0.01);
        }
    }

    fn has_everything(&self, node: usize) -> bool {
        self.seen.coverage[node] == Coverage { numbers: Some(0..self.sent), lost: 0 }
    }

    fn assert_complete(&self, nodes: impl IntoIterator<Item = usize>) {
        for node in nodes {
            assert!(self.has_everything(node), "node {node} has {:?} of {}", self.seen.coverage[node], self.sent);
        }
    }

    fn count(&self, node: usize, is_wanted: impl Fn(&Event) -> bool) -> usize {
        self.seen.other_events.iter().filter(|(at, event)| *at == node && is_wanted(event)).count()
    }
}

#[test]
fn a_hundred_members_get_5_000_broadcasts_a_second_despite_loss_with_few_duplicates() {
    let stream = |loss| {
        let mut cluster = Cluster::new(100, loss, 1);
        for _ in 0..500 {
            cluster.broadcast(5, 100);
            cluster.run(0.001);
        }
        cluster.run(1.0);
        assert_eq!(cluster.sent, 2_500);
        cluster.assert_complete(1..100);
        ((0..100).map(|node| cluster.engine(node).counters().batches).sum::<u64>() as f64, cluster)
    };
    let (batches_without_loss, _) = stream(0.0);
    for (loss, max_copies) in [(0.05, 1.15), (0.2, 1.4)] {
        let (batches, mut cluster) = stream(loss);
        let copies = batches / batches_without_loss;
        cluster.seen.delays.sort_by(f64::total_cmp);
        let p99 = cluster.seen.delays[cluster.seen.delays.len() * 99 / 100];
        println!("{loss} loss: {copies:.3} copies, p99 {p99:.3} s");
        assert!(copies <= max_copies && p99 <= 0.1, "{loss} loss: {copies} copies, p99 {p99} s");
    }
}

#[test]
fn broadcasts_of_all_sizes_arrive_in_order_despite_loss_and_duplicates() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(4, 0.3, seed);
        cluster.world.quality.duplicate = 0.2;
        for size in [8, 900, 5_000, EngineConfig::MAX_MESSAGE, 100] {
            cluster.broadcast(5, size);
        }
        cluster.run(10.0);
        cluster.assert_complete(1..4);
    }
}

#[test]
fn large_broadcasts_exceed_10_mb_a_second_at_a_round_trip_of_100_ms_and_are_sent_once() {
    let mut cluster = Cluster::new(3, 0.0, 1);
    cluster.world.quality.delay = 0.05;
    cluster.saturate(2.0);
    let (sent, batches) = (cluster.sent, cluster.engine(0).counters().batches);
    cluster.saturate(0.5);
    assert!((cluster.sent - sent) << 16 > 5_000_000, "{} messages", cluster.sent - sent);
    let copies = (cluster.engine(0).counters().batches - batches) as f64 / (2.0 * 73.0 * (cluster.sent - sent) as f64);
    assert!(copies < 1.2, "{copies} copies");
    cluster.run(1.0);
    cluster.assert_complete(1..3);
}

#[test]
fn large_broadcasts_arrive_at_once_on_paths_that_drop_large_datagrams_or_tcp() {
    let mut cluster = Cluster::new(3, 0.0, 1);
    cluster.world.nodes[1].links.max_datagram = Some(1_000);
    cluster.world.nodes[2].links.blocks_tcp = true;
    cluster.broadcast(30, EngineConfig::MAX_MESSAGE);
    cluster.run(0.3);
    cluster.assert_complete(1..3);
}

#[test]
fn single_broadcasts_soon_avoid_a_path_that_drops_their_datagrams() {
    let mut cluster = Cluster::new(2, 0.0, 1);
    cluster.world.nodes[1].links.max_datagram = Some(1_000);
    for _ in 0..10 {
        cluster.broadcast(1, 880);
        cluster.run(0.5);
    }
    cluster.assert_complete([1]);
    assert!(cluster.seen.delays[2..].iter().all(|delay| *delay < 0.01), "{:?}", cluster.seen.delays);
}

#[test]
fn large_broadcasts_continue_through_loss_outages_and_full_queues_and_return_to_tcp() {
    let faults: [fn(&mut Cluster, bool); 4] = [
        |cluster, is_on| cluster.world.nodes[1].links.blocks_tcp = is_on,
        |cluster, is_on| cluster.world.group(1..2, u32::from(is_on)),
        |cluster, is_on| cluster.world.quality.loss = if is_on { 0.2 } else { 0.0 },
        |cluster, is_on| cluster.command(1, Command::SetQueueRoom([if is_on { 0 } else { usize::MAX }; Lane::COUNT])),
    ];
    for (seed, fault) in (0..).zip(faults) {
        let mut cluster = Cluster::new(3, 0.0, seed);
        let stream = |cluster: &mut Cluster, steps| {
            for _ in 0..steps {
                cluster.broadcast(1, 60_000);
                cluster.run(0.1);
            }
        };
        cluster.broadcast(5, 60_000);
        stream(&mut cluster, 3);
        fault(&mut cluster, true);
        stream(&mut cluster, 12);
        assert!(seed != 0 || cluster.has_everything(1), "datagrams must take over from TCP");
        fault(&mut cluster, false);
        stream(&mut cluster, 40);
        let before = cluster.engine(0).counters();
        stream(&mut cluster, 5);
        cluster.assert_complete(1..3);
        assert_eq!(cluster.engine(0).counters().streams - before.streams, 10, "fault {seed}");
    }
}

#[test]
fn a_slow_reader_of_several_busy_origins_gets_the_bursts_that_its_full_buffer_has_dropped() {
    let mut cluster = Cluster::new(5, 0.0, 1);
    let mut received = 0;
    let mut count = |event: &NodeEvent<'_>| {
        received += usize::from(event.node == 0 && matches!(event.event, Event::Broadcast { .. }));
        assert!(!matches!(event.event, Event::BroadcastsLost { .. }));
    };
    cluster.world.quality.delay = 0.05;
    for round in 0..2 {
        for origin in 1..5 {
            let payloads = vec![vec![0; 60_000].into(); 55];
            cluster.world.command(origin, Command::TakeBroadcasts { lane: Lane::Ordinary, payloads }, &mut count);
        }
        cluster.world.command(
            0,
            Command::SetQueueRoom([if round == 0 { usize::MAX } else { 0 }; Lane::COUNT]),
            &mut count,
        );
        cluster.world.run(cluster.world.now() + 2.0, &mut count);
    }
    cluster.world.command(0, Command::SetQueueRoom([usize::MAX; Lane::COUNT]), &mut count);
    cluster.world.run(cluster.world.now() + 2.0, &mut count);
    assert_eq!(received, 2 * 4 * 55);
}

#[test]
fn members_repair_missing_bursts_after_the_origin_crashes() {
    for seed in 0..3 {
        let mut cluster = Cluster::stopped(5, 0.02, seed);
        (0..5).for_each(|node| cluster.world.join(node, [0]).unwrap());
        cluster.run(5.0);
        cluster.broadcast(5, 60_000);
        cluster.run(2.0);
        cluster.world.group(3..5, 1);
        cluster.broadcast(5, 60_000);
        cluster.run(0.7);
        assert!(cluster.engine(0).counters().stream_bytes > 600_000 && !cluster.has_everything(4));
        cluster.world.crash(0);
        cluster.world.group(3..5, 0);
        cluster.run(15.0);
        cluster.assert_complete(1..5);
    }
}

#[test]
fn a_full_broadcast_send_buffer_rejects_broadcasts_and_reports_when_it_is_writable_again() {
    let mut cluster = Cluster::new(3, 0.0, 1);
    cluster.broadcast(100, EngineConfig::MAX_MESSAGE);
    assert!((50..=64).contains(&cluster.sent), "{}", cluster.sent);
    cluster.run(2.0);
    assert_eq!(cluster.count(0, |event| *event == Event::Writable), 1);
    cluster.assert_complete(1..3);
}

#[test]
fn a_stalled_broadcast_receiver_blocks_the_sender_temporarily_and_is_notified_of_lost_messages() {
    let mut cluster = Cluster::new(3, 0.0, 1);
    cluster.command(2, Command::SetQueueRoom([0; Lane::COUNT]));
    let mut refused_steps = 0;
    for _ in 0..120 {
        let before = cluster.sent;
        cluster.broadcast(4, 60_000);
        refused_steps += usize::from(cluster.sent == before);
        cluster.run(0.1);
    }
    assert!((20..=50).contains(&refused_steps), "{refused_steps}");
    cluster.command(2, Command::SetQueueRoom([usize::MAX; Lane::COUNT]));
    cluster.run(5.0);
    cluster.assert_complete([1]);
    let stalled = &cluster.seen.coverage[2];
    assert!(stalled.numbers == Some(0..cluster.sent) && (1..cluster.sent - 50).contains(&stalled.lost), "{stalled:?}");
}

#[test]
fn members_repair_each_others_missing_broadcasts_after_the_origin_crashes() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(8, 0.05, seed);
        cluster.broadcast(1, 100);
        cluster.run(1.0);
        cluster.world.group(5..8, 1);
        cluster.broadcast(900, 100);
        cluster.run(0.4);
        cluster.world.crash(0);
        cluster.world.group(5..8, 0);
        assert!(!cluster.has_everything(7));
        cluster.run(15.0);
        cluster.assert_complete(1..8);
    }
}

#[test]
fn members_that_merely_lag_behind_a_broadcast_sender_do_not_retransmit_to_each_other() {
    let mut cluster = Cluster::new(8, 0.0, 1);
    cluster.broadcast(1, 100);
    cluster.run(1.0);
    (4..7).for_each(|node| cluster.command(node, Command::SetQueueRoom([0; Lane::COUNT])));
    cluster.world.delay_messages(7, 1.5);
    cluster.broadcast(9_000, 100);
    cluster.run(4.0);
    (4..7).for_each(|node| cluster.command(node, Command::SetQueueRoom([usize::MAX; Lane::COUNT])));
    cluster.run(3.0);
    cluster.assert_complete(1..8);
    assert_eq!((1..7).map(|node| cluster.engine(node).counters().batches).sum::<u64>(), 0);
}

#[test]
fn broadcasts_sent_before_joining_the_cluster_reach_all_members_but_not_later_joiners() {
    let mut cluster = Cluster::stopped(5, 0.05, 1);
    (1..4).for_each(|node| cluster.world.join(node, [1]).unwrap());
    cluster.run(5.0);
    cluster.world.join(0, [1]).unwrap();
    cluster.broadcast(50, 100);
    cluster.run(5.0);
    cluster.assert_complete(1..4);
    cluster.world.join(4, [1]).unwrap();
    cluster.run(5.0);
    cluster.broadcast(1, 100);
    cluster.run(1.0);
    assert_eq!(cluster.seen.coverage[4], Coverage { numbers: Some(50..51), lost: 0 });
}

#[test]
fn flushing_broadcasts_reports_the_members_that_have_not_acknowledged_them() {
    let mut cluster = Cluster::new(4, 0.05, 1);
    cluster.broadcast(100, 100);
    cluster.command(0, Command::Flush { id: 1, timeout: 5.0 });
    cluster.run(1.0);
    cluster.world.crash(3);
    cluster.broadcast(100, 100);
    cluster.command(0, Command::Flush { id: 2, timeout: 1.0 });
    cluster.run(1.1);
    for (id, unconfirmed) in [(1, vec![]), (2, vec![cluster.world.nodes[3].id])] {
        let flushed = Event::Flushed { id, unconfirmed, awaits_join: false };
        assert_eq!(cluster.count(0, |event| *event == flushed), 1, "{flushed:?}");
    }
}

#[test]
fn direct_messages_to_a_member_arrive_in_order_or_are_reported_as_unconfirmed() {
    let mut cluster = Cluster::new(4, 0.2, 1);
    let (origin, to) = (cluster.world.nodes[0].id, cluster.world.nodes[1].id);
    let payloads: Vec<_> = (0..50).map(|number| Coverage::payload(number, 100 * number as usize)).collect();
    payloads.iter().for_each(|payload| cluster.command(0, Command::Send { to, payload: payload.clone() }));
    cluster.run(5.0);
    let received = cluster.seen.other_events.iter().filter(|(_, event)| matches!(event, Event::Message { .. }));
    let expected = payloads.into_iter().map(|payload| (1, Event::Message { origin, payload }));
    assert!(received.cloned().eq(expected));
    cluster.world.crash(1);
    (0..3).for_each(|_| cluster.command(0, Command::Send { to, payload: vec![1] }));
    cluster.world.join(1, [0]).unwrap();
    cluster.run(10.0);
    assert_eq!(cluster.count(0, |event| *event == Event::MessagesUnconfirmed { node: to, count: 3 }), 1);
    assert_eq!(cluster.count(1, |event| matches!(event, Event::Message { .. })), 50);
}

#[test]
fn a_request_to_a_cluster_member_ends_with_a_reply_or_a_failure_reason() {
    let mut cluster = Cluster::new(6, 0.0, 1);
    let ids: Vec<_> = cluster.world.nodes.iter().map(|node| node.id).collect();
    for (node, timeout) in [(1, 60.0), (2, 60.0), (3, 2.0), (4, 60.0), (5, 60.0)] {
        cluster.command(0, Command::Request { to: ids[node], id: node as u64, payload: vec![9], timeout });
    }
    cluster.run(1.0);
    for (node, is_refusal) in [(1, false), (2, true)] {
        cluster.command(node, Command::Reply { to: ids[0], id: node as u64, payload: vec![7], is_refusal });
    }
    cluster.world.crash(4);
    cluster.world.crash(5);
    cluster.world.join(5, [0]).unwrap();
    cluster.run(15.0);
    let failed = |node: usize, failure| Event::RequestFailed { node: ids[node], id: node as u64, failure };
    for outcome in [
        Event::Reply { origin: ids[1], id: 1, payload: vec![7] },
        failed(2, RequestFailure::Refused(vec![7])),
        failed(3, RequestFailure::Timeout),
        failed(4, RequestFailure::Unreachable),
        failed(5, RequestFailure::Restarted),
    ] {
        assert_eq!(cluster.count(0, |event| *event == outcome), 1, "{outcome:?}");
    }
    assert!((1..6).all(|node| cluster.count(node, |event| matches!(event, Event::Request { .. })) == 1));
}

#[test]
fn a_request_that_has_expired_during_an_outage_is_dropped_whatever_the_receivers_clock_shows() {
    for clock_error in [-600.0, 0.0, 600.0] {
        let mut cluster = Cluster::new(4, 0.0, 1);
        cluster.world.nodes[1].clock_error = clock_error;
        cluster.world.group(1..2, 1);
        let (to, sent_at) = (cluster.world.nodes[1].id, START + cluster.world.now());
        for (id, timeout) in [(1, 0.5), (2, 10.0)] {
            cluster.command(0, Command::Request { to, id, payload: vec![9], timeout });
        }
        cluster.run(1.0);
        cluster.world.group(1..2, 0);
        cluster.run(3.0);
        let is_second = |event: &Event| matches!(event, Event::Request { id: 2, deadline: at, .. } if (at.seconds() - sent_at - 10.0).abs() < 0.05);
        assert_eq!(
            (cluster.count(1, |event| matches!(event, Event::Request { .. })), cluster.count(1, is_second)),
            (1, 1)
        );
    }
}

#[test]
fn a_request_that_has_expired_in_the_socket_of_a_stalled_process_is_dropped() {
    let mut cluster = Cluster::new(4, 0.0, 1);
    cluster.world.block(1, 2.5);
    for (id, timeout) in [(1, 0.5), (2, 10.0)] {
        cluster.command(0, Command::Request { to: cluster.world.nodes[1].id, id, payload: vec![9], timeout });
    }
    cluster.run(4.0);
    let received =
        [1, 2].map(|wanted| cluster.count(1, |event| matches!(event, Event::Request { id, .. } if *id == wanted)));
    assert_eq!(received, [0, 1]);
}

#[test]
fn a_leaving_member_waits_for_a_slow_reader_as_long_as_it_may_and_the_reader_learns_what_it_misses() {
    for (timeout, is_complete) in [(60.0, true), (5.0, false)] {
        let mut cluster = Cluster::new(2, 0.0, 1);
        cluster.command(1, Command::SetQueueRoom([0; Lane::COUNT]));
        cluster.broadcast(1_000, 900);
        cluster.command(0, Command::LeaveWithin(timeout));
        cluster.run(20.0);
        cluster.command(1, Command::SetQueueRoom([usize::MAX; Lane::COUNT]));
        cluster.run(5.0);
        let coverage = &cluster.seen.coverage[1];
        assert_eq!((coverage.numbers.clone(), coverage.lost == 0), (Some(0..1_000), is_complete));
        let stopped = Event::Stopped { acknowledged: 1, banned: false, is_flushed: is_complete };
        assert_eq!(cluster.count(0, |event| *event == stopped), 1);
    }
}

#[test]
fn a_sender_that_waits_for_readers_loses_nothing_to_a_stalled_one_and_gives_up_a_crashed_one() {
    let mut cluster = Cluster::stopped(5, 0.0, 1);
    cluster.world.config.waits_for_readers = true;
    cluster.world.start_all().unwrap();
    cluster.command(2, Command::SetQueueRoom([0; Lane::COUNT]));
    cluster.world.crash(4);
    for second in 0..30 {
        if second == 20 {
            cluster.command(2, Command::SetQueueRoom([usize::MAX; Lane::COUNT]));
        }
        cluster.broadcast(10, 60_000);
        cluster.run(1.0);
    }
    assert!(cluster.sent > 120, "{}", cluster.sent);
    cluster.assert_complete(1..4);
}

#[test]
fn a_member_whose_seeds_are_silent_keeps_sending_and_its_first_reader_learns_of_the_dropped_broadcasts() {
    for seeds in [vec![1], vec![0, 1]] {
        let mut cluster = Cluster::stopped(2, 0.0, 1);
        cluster.world.join(1, []).unwrap();
        cluster.world.group(1..2, 1);
        cluster.run(2.0);
        cluster.world.join(0, seeds).unwrap();
        cluster.run(5.0);
        for _ in 0..10 {
            cluster.broadcast(10, 60_000);
            cluster.run(0.1);
        }
        cluster.world.group(1..2, 0);
        cluster.run(15.0);
        let coverage = &cluster.seen.coverage[1];
        assert!(coverage.numbers == Some(0..100) && (1..50).contains(&coverage.lost), "{coverage:?}");
    }
}

#[test]
fn the_first_broadcasts_of_a_seed_that_restarts_without_seeds_reach_all_members() {
    for seed in 0..5 {
        let mut cluster = Cluster::stopped(4, 0.0, seed);
        (0..4).for_each(|node| cluster.world.join(node, [0]).unwrap());
        cluster.run(15.0);
        cluster.command(0, Command::Leave);
        cluster.run(2.0);
        cluster.world.lose_disk(0);
        cluster.world.join(0, []).unwrap();
        cluster.broadcast(3, 100);
        cluster.run(2.5);
        cluster.assert_complete(1..4);
    }
}

#[test]
fn a_reader_that_is_behind_gets_the_rest_of_a_crashed_start_from_others_before_the_next_start() {
    let mut cluster = Cluster::new(4, 0.0, 1);
    cluster.command(1, Command::SetQueueRoom([0; Lane::COUNT]));
    cluster.broadcast(1_000, 900);
    cluster.run(1.0);
    cluster.world.crash(0);
    cluster.world.join(0, [2]).unwrap();
    cluster.command(0, Command::Broadcast { lane: Lane::Ordinary, payload: vec![1] });
    let mut numbers = Vec::new();
    for _ in 0..100 {
        let mut record = |seen: &NodeEvent<'_>| {
            if let (1, Event::Broadcast { number, .. }) = (seen.node, seen.event) {
                numbers.push(*number);
            }
        };
        cluster.world.command(1, Command::SetQueueRoom([50; Lane::COUNT]), &mut record);
        cluster.world.run(cluster.world.now() + 0.1, &mut record);
    }
    assert_eq!(numbers, Vec::from_iter((0..1_000).chain([0])));
}

#[test]
fn a_flush_names_an_unreachable_member_without_waiting_for_it() {
    let mut cluster = Cluster::new(4, 0.0, 1);
    cluster.world.crash(3);
    cluster.run(6.0);
    cluster.broadcast(1, 100);
    cluster.command(0, Command::Flush { id: 1, timeout: 60.0 });
    cluster.run(0.2);
    let flushed = Event::Flushed { id: 1, unconfirmed: vec![cluster.world.nodes[3].id], awaits_join: false };
    assert_eq!(cluster.count(0, |event| *event == flushed), 1);
}

#[test]
fn small_and_large_node_tags_reach_all_members_within_two_seconds_despite_loss() {
    let nodes = if cfg!(debug_assertions) { 100 } else { 1_000 };
    let mut cluster = Cluster::new(nodes, 0.1, 1);
    for size in [10, 16_000, 500, 0] {
        let pairs = BTreeMap::from_iter((size > 0).then(|| ("role".to_owned(), "x".repeat(size))));
        let tags = Tags::new(&pairs).unwrap();
        cluster.command(0, Command::SetTags(tags.clone()));
        cluster.run(2.0);
        let id = cluster.world.nodes[0].id;
        assert_eq!((1..nodes).filter(|node| cluster.engine(*node).tags(&id) != tags).count(), 0, "{size} bytes");
    }
}

#[test]
fn idle_gossip_traffic_returns_to_its_baseline_after_broadcasts() {
    let mut cluster = Cluster::new(5, 0.0, 1);
    let sent_in_a_minute = |cluster: &mut Cluster| {
        let sent = |cluster: &Cluster| (0..5).map(|node| cluster.engine(node).counters().sent).sum::<u64>();
        cluster.run(10.0);
        let before = sent(cluster);
        cluster.run(60.0);
        sent(cluster) - before
    };
    let before = sent_in_a_minute(&mut cluster);
    cluster.broadcast(1_000, 100);
    assert!(sent_in_a_minute(&mut cluster) <= before + before / 20);
}

#[test]
fn adding_seed_nodes_during_a_cluster_join_causes_no_extra_join_attempts() {
    let mut cluster = Cluster::stopped(2, 0.0, 1);
    cluster.world.join(0, [1]).unwrap();
    (0..5).for_each(|_| cluster.command(0, Command::Join(vec![cluster.world.nodes[1].address])));
    cluster.run(2.0);
    assert_eq!(cluster.count(0, |event| *event == Event::Alone), 0);
    cluster.run(2.0);
    assert_eq!(cluster.count(0, |event| *event == Event::Alone), 1);
}

#[test]
fn gossip_engine_never_panics_on_arbitrary_messages_from_a_member() {
    let delivered: usize = seeded::inputs(1_000).map(|input| fuzz::check(&input)).sum();
    assert!(delivered > 30, "the inputs must get past the decoders");
}
