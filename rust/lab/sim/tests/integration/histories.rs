//! One short history for each rule of the cluster, which returns an error if the rule does not hold.

use palaver_gossip::Status;
use palaver_gossip::engine::{AdmissionPolicy, Command, Event, SafetyRuleSwitches};
use palaver_sim::promises::check;
use palaver_sim::{LinkQuality, World, configuration};

/// Change of the configuration that disables a rule.
pub(crate) type Break = fn(&mut SafetyRuleSwitches);
/// Check of a rule in a short history, with the given change of the configuration.
pub(crate) type Rule = fn(Break) -> Verdict;
/// Description of the violation, if any.
pub(crate) type Verdict = Result<(), String>;

fn world(nodes: usize, seed: u64, broken: Break) -> World {
    let mut config = configuration(None, false);
    broken(&mut config.rules);
    World::new(config, LinkQuality::default(), nodes, 1, seed)
}

fn settled(nodes: usize, seed: u64, broken: Break) -> World {
    let mut world = world(nodes, seed, broken);
    begin(&mut world);
    world
}

fn begin(world: &mut World) {
    world.start_all().unwrap();
    world.run(3.0, &mut |_| {});
}

fn sent(world: &World, node: usize) -> u64 {
    let counters = world.nodes[node].engine.as_ref().unwrap().counters();
    counters.sent_bytes + counters.stream_bytes
}

/// Two liars, one less than a quorum, send every false statement they can for half a minute. No node may be considered unreachable or dead.
pub(crate) fn false_suspicions_by_two_members_do_not_evict_a_live_member(broken: Break) -> Verdict {
    let mut world = world(12, 1, broken);
    world.byzantine = vec![3, 8];
    begin(&mut world);
    let mut seen = world.changes(33.0).into_iter();
    match seen.find(|(.., change)| change.after.is_some_and(|status| status > Status::Suspect)) {
        Some((_, observer, change)) => Err(format!("{observer} sees {change:?}")),
        None => Ok(()),
    }
}

/// A partition separates the halves of a cluster for half a minute. No node may be declared dead.
pub(crate) fn no_member_is_declared_dead_during_a_partition_of_half_a_minute(broken: Break) -> Verdict {
    let mut world = settled(20, 2, broken);
    world.group(0..10, 1);
    let seen = world.changes(33.0);
    let deaths = seen.iter().filter(|(.., change)| change.after == Some(Status::Dead)).count();
    if deaths == 0 { Ok(()) } else { Err(format!("{deaths} deaths")) }
}

/// A process that stalled for eight seconds detects that, and suspects no member.
pub(crate) fn a_stalled_node_detects_its_own_stall_and_suspects_no_member(broken: Break) -> Verdict {
    let mut world = settled(10, 3, broken);
    world.block(4, 8.0);
    let (mut paused, mut blamed) = (false, false);
    world.run(20.0, &mut |node_event| match node_event.event {
        Event::Paused(_) if node_event.node == 4 => paused = true,
        Event::Suspected { suspect: true, .. } if node_event.node == 4 => blamed = true,
        _ => {}
    });
    if paused && !blamed { Ok(()) } else { Err(format!("paused {paused}, blamed {blamed}")) }
}

/// A node whose wall clock went back before a restart still starts with a higher incarnation than before.
pub(crate) fn a_restarted_node_has_a_higher_incarnation_even_if_its_clock_went_back(broken: Break) -> Verdict {
    let mut world = settled(5, 4, broken);
    let before = world.nodes[2].engine.as_ref().unwrap().incarnation();
    world.crash(2);
    world.nodes[2].clock_error = -3_600.0;
    world.start(2).unwrap();
    let after = world.nodes[2].engine.as_ref().unwrap().incarnation();
    if after > before { Ok(()) } else { Err(format!("{after} after {before}")) }
}

/// A node answers a duplicated packet only once.
pub(crate) fn a_replayed_gossip_packet_is_not_answered(broken: Break) -> Verdict {
    let mut world = settled(5, 5, broken);
    world.run(15.0, &mut |_| {}); // after this time packets no longer start with the sender's record
    world.capture = Some(Vec::new());
    world.run(20.0, &mut |_| {});
    for (node, stream, bytes) in world.capture.take().unwrap() {
        let (before, from) = (sent(&world, node), world.nodes[0].address);
        world.inject(node, from, &bytes, stream, &mut |_| {});
        if sent(&world, node) != before {
            return Err(format!("node {node} answered a replay"));
        }
    }
    Ok(())
}

/// A recorded trace is replayed 48 hours later to running and restarted nodes. No view may change.
pub(crate) fn gossip_traffic_replayed_after_two_days_changes_no_membership_view(broken: Break) -> Verdict {
    let mut config = configuration(None, false);
    broken(&mut config.rules);
    (config.probe_interval, config.heal_interval) = (60.0, 1_800.0); // lets two days pass with few events
    let mut world = World::new(config, LinkQuality::default(), 5, 1, 6);
    world.capture = Some(Vec::new());
    let seed = world.nodes[0].address;
    (0..5).for_each(|node| world.join(node, [0]).unwrap());
    world.run(300.0, &mut |_| {});
    let trace = world.capture.take().unwrap();
    world.command(4, Command::Leave, &mut |_| {});
    world.run(600.0, &mut |_| {});
    world.crash(4);
    world.run(48.0 * 3_600.0, &mut |_| {});
    world.crash(1);
    world.join(1, [0]).unwrap();
    world.run(48.0 * 3_600.0 + 900.0, &mut |_| {});
    let before = (world.state_hash(), world.views());
    for (node, stream, bytes) in trace.iter().filter(|(node, ..)| *node != 4) {
        world.inject(*node, seed, bytes, *stream, &mut |_| {});
    }
    let after = (world.state_hash(), world.views());
    if before == after && before.1 == 1 { Ok(()) } else { Err(format!("{before:?} became {after:?}")) }
}

/// A member dies, and its record expires and is removed. Then all wall clocks go back by three hours, which makes the record valid again,
/// and all packets of the member are replayed. The member must stay removed.
pub(crate) fn a_removed_dead_member_is_not_revived_by_replayed_packets_after_clocks_go_back(broken: Break) -> Verdict {
    let mut config = configuration(None, false);
    broken(&mut config.rules);
    (config.probe_interval, config.heal_interval) = (60.0, 1_800.0); // lets hours pass with few events
    let buried = config.record_age + 3_600.0;
    let mut world = World::new(config, LinkQuality::default(), 4, 1, 11);
    world.capture = Some(Vec::new());
    let (seed, late) = (world.nodes[0].address, world.nodes[3].id);
    (0..4).for_each(|node| world.join(node, [0]).unwrap());
    world.run(300.0, &mut |_| {});
    let trace = world.capture.take().unwrap();
    world.crash(3);
    world.run(buried, &mut |_| {});
    let known = |world: &World| {
        (0..3).filter(|node| world.nodes[*node].engine.as_ref().unwrap().status(&late).is_some()).count()
    };
    if known(&world) > 0 {
        return Err(format!("{} have not buried it", known(&world)));
    }
    for node in 0..3 {
        world.nodes[node].clock_error = -3.0 * 3_600.0;
    }
    for (node, stream, bytes) in trace.iter().filter(|(node, ..)| *node != 3) {
        world.inject(*node, seed, bytes, *stream, &mut |_| {});
    }
    world.run(buried + 10.0, &mut |_| {});
    if known(&world) == 0 { Ok(()) } else { Err(format!("{} know it again", known(&world))) }
}

/// A liar claims incarnations of other members that they never had. No node may believe it.
pub(crate) fn a_member_cannot_raise_the_incarnation_of_another_member(broken: Break) -> Verdict {
    let mut world = world(6, 12, broken);
    world.byzantine = vec![2];
    begin(&mut world);
    world.run(33.0, &mut |_| {});
    for observer in 0..6 {
        let engine = world.nodes[observer].engine.as_ref().unwrap();
        if observer != 2 && engine.counters().refused == 0 {
            return Err(format!("{observer} has refused nothing"));
        }
        for subject in 0..6 {
            let own = world.nodes[subject].engine.as_ref().unwrap().incarnation();
            let seen = engine.incarnation_of(&world.nodes[subject].id);
            if observer != 2 && seen.is_none_or(|seen| seen > own) {
                return Err(format!("{observer} sees {subject} at {seen:?}, it is at {own}"));
            }
        }
    }
    Ok(())
}

/// A dead member stays dead, whatever another member claims.
pub(crate) fn false_gossip_from_a_member_cannot_revive_a_dead_member(broken: Break) -> Verdict {
    let mut world = world(8, 13, broken);
    world.byzantine = vec![2];
    begin(&mut world);
    world.crash(5);
    let dead = world.nodes[5].id;
    let mut seen = vec![false; 8];
    let mut back = None;
    for (_, observer, change) in world.changes(60.0) {
        if change.node == dead && observer != 2 {
            if seen[observer] && change.after != Some(Status::Dead) {
                back = Some(format!("{observer} sees {change:?}"));
            }
            seen[observer] |= change.after == Some(Status::Dead);
        }
    }
    if seen.iter().filter(|seen| **seen).count() < 6 {
        return Err(format!("who has seen the death: {seen:?}"));
    }
    back.map_or(Ok(()), Err)
}

/// Nodes find a seed that starts later and knows no other node.
pub(crate) fn nodes_find_a_seed_node_that_starts_after_them(broken: Break) -> Verdict {
    let mut world = world(5, 7, broken);
    (0..4).for_each(|node| world.join(node, [0, 4]).unwrap());
    world.run(30.0, &mut |_| {});
    world.join(4, []).unwrap();
    world.run(90.0, &mut |_| {});
    if world.views() == 1 { Ok(()) } else { Err(format!("{} views", world.views())) }
}

/// The guarantees of the cluster hold in a few random histories.
pub(crate) fn random_histories_keep_the_promises(broken: Break) -> Verdict {
    (0..15).try_for_each(|seed| check(seed, broken))
}

/// Strangers send noise, truncated, altered and replayed packets. No view may change, and the answers must be smaller than the packets.
pub(crate) fn packets_from_non_members_change_no_membership_view_and_are_not_amplified(broken: Break) -> Verdict {
    let mut world = settled(6, 9, broken);
    world.capture = Some(Vec::new());
    world.run(6.0, &mut |_| {});
    let captured = world.capture.take().unwrap();
    let mut rng = palaver_sim::Rng::new(9);
    let mut packets: Vec<(usize, Vec<u8>)> = Vec::new();
    for length in (0..64).chain([500, 1_200, 1_201, 9_000, 65_507]) {
        packets.push((length % 6, (0..length).map(|_| rng.bits() as u8).collect()));
    }
    for (node, _, bytes) in captured.iter().take(150) {
        let mut flipped = bytes.clone();
        let bit = rng.below(8 * bytes.len());
        flipped[bit / 8] ^= 1 << (bit % 8);
        packets.extend([(*node, flipped), (*node, bytes[..rng.below(bytes.len())].to_vec())]);
        packets.push(((*node + 1) % 6, bytes.clone()));
    }
    let before = world.state_hash();
    let stranger = "10.9.9.9:9".parse().unwrap();
    for (node, bytes) in packets {
        let sent_before = sent(&world, node);
        let mut node_event = Vec::new();
        world.inject(node, stranger, &bytes, false, &mut |what| node_event.push(format!("{what:?}")));
        let answer = sent(&world, node) - sent_before;
        if answer > bytes.len() as u64 || !node_event.is_empty() {
            return Err(format!("{} bytes drew {answer}, events {node_event:?}", bytes.len()));
        }
    }
    if world.state_hash() == before { Ok(()) } else { Err("a view changed".to_owned()) }
}

/// A cluster with a list of members refuses a node that is not on it.
pub(crate) fn a_cluster_with_an_allowlist_rejects_an_unlisted_node(broken: Break) -> Verdict {
    let mut world = world(4, 10, broken);
    let listed: Vec<usize> = vec![0, 1, 2];
    let keys = listed.iter().map(|node| world.public_key(*node)).collect();
    world.config.admission = AdmissionPolicy::Keys { members: keys, administrators: Vec::new() };
    (0..4).for_each(|node| world.join(node, [0]).unwrap());
    let mut refused = 0;
    world.run(10.0, &mut |node_event| refused += usize::from(matches!(node_event.event, Event::Refused { .. })));
    let stranger = world.nodes[3].id;
    let known = listed.iter().any(|node| world.nodes[*node].engine.as_ref().unwrap().status(&stranger).is_some());
    if known || refused == 0 { Err(format!("known {known}, refused {refused}")) } else { Ok(()) }
}
