//! Tests of joins through firewalls, through seeds that go away, and of the reported causes.

use palaver_gossip::engine::{AdmissionPolicy, Command, Engine, EngineConfig, Event, JoinCause, Lane};
use palaver_sim::{LinkQuality, World, configuration};

/// Return a world with `members` running members, and a place for one more.
fn cluster(members: usize, loss: f64, seed: u64) -> World {
    let quality = LinkQuality { loss, ..LinkQuality::default() };
    let mut world = World::new(configuration(None, false), quality, members + 1, 1, seed);
    (0..members).for_each(|node| world.start(node).unwrap());
    world.introduce_all();
    world.run(15.0, &mut |_| {});
    world
}

fn engine(world: &World, node: usize) -> &Engine {
    world.nodes[node].engine.as_ref().unwrap()
}

/// Run for some seconds, and return the events of one node, each with the time since the call.
fn watch(world: &mut World, node: usize, seconds: f64) -> Vec<(f64, Event)> {
    let (start, mut events) = (world.now(), Vec::new());
    world.run(start + seconds, &mut |seen| {
        events.extend((seen.node == node).then(|| (seen.at - start, seen.event.clone())))
    });
    events
}

fn time_of_join(events: &[(f64, Event)]) -> f64 {
    events.iter().find(|(_, event)| *event == Event::Joined).map_or(f64::INFINITY, |(at, _)| *at)
}

fn causes(events: &[(f64, Event)]) -> Vec<JoinCause> {
    let cause = |(_, event): &(f64, Event)| match event {
        Event::JoinProblem { cause, .. } => Some(cause.clone()),
        _ => None,
    };
    events.iter().filter_map(cause).collect()
}

#[test]
fn a_join_without_tcp_transfers_living_and_dead_members_and_names_tcp() {
    for (blocked, loss, limit) in [(40, 0.0, 0.5), (0, 0.0, 0.5), (40, 0.05, 4.0)] {
        let mut world = cluster(40, loss, 1);
        world.crash(7);
        watch(&mut world, 0, 40.0);
        world.nodes[blocked].links.blocks_tcp = true;
        world.join(40, [0]).unwrap();
        assert!(time_of_join(&watch(&mut world, 40, limit)).is_finite());
        assert_eq!(engine(&world, 40).root(), engine(&world, 0).root());
        assert_eq!(causes(&watch(&mut world, 40, 20.0)), [JoinCause::Tcp]);
    }
}

#[test]
fn a_member_without_tcp_catches_up_with_records_that_it_has_missed() {
    let mut world = cluster(10, 0.0, 1);
    world.nodes[3].links.blocks_tcp = true;
    world.group(3..4, 1);
    world.join(10, [0]).unwrap();
    watch(&mut world, 0, 2.0);
    world.command(10, Command::Leave, &mut |_| {});
    watch(&mut world, 0, 60.0);
    world.group(3..4, 0);
    watch(&mut world, 0, 60.0);
    assert_eq!(world.views(), 1);
}

#[test]
fn broadcasts_continue_if_a_seed_answers_but_never_sends_its_membership() {
    let mut world = cluster(12, 0.0, 1);
    (2..12).for_each(|node| world.command(node, Command::Leave, &mut |_| {}));
    watch(&mut world, 0, 30.0);
    // Pings pass, but full pages do not.
    (world.nodes[12].links.blocks_tcp, world.nodes[12].links.max_datagram) = (true, Some(400));
    world.join(12, [0]).unwrap();
    while engine(&world, 12).room(Lane::Ordinary) > 0 {
        world.command(
            12,
            Command::Broadcast { lane: Lane::Ordinary, payload: vec![0; EngineConfig::MAX_MESSAGE] },
            &mut |_| {},
        );
    }
    let events = watch(&mut world, 12, 20.0);
    assert_eq!((time_of_join(&events), causes(&events)), (f64::INFINITY, vec![JoinCause::Tcp]));
    assert!(engine(&world, 12).room(Lane::Ordinary) > 0);
}

#[test]
fn a_newcomer_turns_to_another_seed_if_its_seed_goes_away_during_the_exchange() {
    for (is_crash, seed) in [true, false].into_iter().flat_map(|is_crash| (1..5).map(move |seed| (is_crash, seed))) {
        let mut world = cluster(3, 0.0, seed);
        world.nodes[1].slowness = 0.005;
        world.join(3, [0, 1]).unwrap();
        while engine(&world, 3).counters().syncs == 0 {
            watch(&mut world, 3, 0.000_1);
        }
        if is_crash {
            world.crash(0);
        } else {
            world.nodes[0].links.blocks_tcp = true;
            world.command(0, Command::Leave, &mut |_| {});
        }
        let events = watch(&mut world, 3, 10.0);
        assert!(time_of_join(&events) < 0.6 && causes(&events).is_empty(), "{events:?}");
    }
}

#[test]
fn a_founder_learns_that_udp_is_blocked_before_it_founds_a_cluster() {
    let mut world = cluster(2, 0.0, 1);
    world.nodes[2].links.max_datagram = Some(0);
    world.join(2, [0, 2]).unwrap();
    assert_eq!(causes(&watch(&mut world, 2, 0.74)), [JoinCause::Udp { source: None }]);
    world.nodes[2].links.max_datagram = None;
    assert!(time_of_join(&watch(&mut world, 2, 5.0)).is_finite());
}

#[test]
fn a_refused_founder_fails_its_flushes_until_the_refusing_seed_has_gone() {
    let mut world = World::new(configuration(None, false), LinkQuality::default(), 2, 1, 1);
    world.config.admission = AdmissionPolicy::of(None, Some([world.public_key(0)].into()), Vec::new()).unwrap();
    world.join(0, [0]).unwrap();
    world.join(1, [0, 1]).unwrap();
    assert_eq!(causes(&watch(&mut world, 1, 60.0)), [JoinCause::Refused("its key is not on the list".to_owned())]);
    world.command(1, Command::Broadcast { lane: Lane::Ordinary, payload: vec![1] }, &mut |_| {});
    let flush = |world: &mut World, awaits_join| {
        let mut events = Vec::new();
        world.command(1, Command::Flush { id: 1, timeout: 1.0 }, &mut |seen| events.push(seen.event.clone()));
        assert_eq!(events, [Event::Flushed { id: 1, unconfirmed: Vec::new(), awaits_join }]);
    };
    flush(&mut world, true);
    world.crash(0);
    assert_eq!(causes(&watch(&mut world, 1, 60.0)), [JoinCause::Ended]);
    flush(&mut world, false);
    let streams = engine(&world, 1).counters().streams;
    watch(&mut world, 1, 60.0);
    assert_eq!(engine(&world, 1).counters().streams, streams, "a founder sends no inquiries to silent seeds");
}

#[test]
fn notices_are_shorter_than_their_inquiry_and_limited_in_rate() {
    let mut world = cluster(1, 0.0, 1);
    (world.capture, world.nodes[1].links.group) = (Some(Vec::new()), 1);
    world.join(1, [0]).unwrap();
    watch(&mut world, 1, 0.3);
    let (.., inquiry) = world.capture.take().unwrap().into_iter().find(|(.., bytes)| bytes.starts_with(b"PI")).unwrap();
    let (from, before) = (world.nodes[1].address, engine(&world, 0).counters());
    world.inject(0, from, &inquiry, false, &mut |_| {});
    assert!((1..inquiry.len() as u64).contains(&(engine(&world, 0).counters().sent_bytes - before.sent_bytes)));
    for length in (0..inquiry.len()).chain([inquiry.len(); 500]) {
        [true, false].into_iter().for_each(|stream| world.inject(0, from, &inquiry[..length], stream, &mut |_| {}));
    }
    let after = engine(&world, 0).counters();
    assert!(after.sent - before.sent <= 400 && after.streams - before.streams <= 16, "{after:?}");
    assert_eq!(engine(&world, 0).size(), 1);
}
