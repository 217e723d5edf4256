//! Tests that a running member is removed when its admission ends, and returns with a new ticket.

use std::ops::Range;

use palaver_gossip::Status::{Alive, Dead, Unreachable};
use palaver_gossip::engine::{AdmissionPolicy, Command, Event, sign_ticket};
use palaver_gossip::{ClusterTag, KeyManager, Status};
use palaver_sim::{EPOCH_MILLIS, LinkQuality, World, configuration};

const NODES: usize = 5;
const RESIGN_INTERVAL: f64 = 200.0;
const YEAR: u64 = 365 * 86_400;
const OLD_KEY: u8 = 1;
const NEW_KEY: u8 = 2;

fn authority(key: u8) -> KeyManager {
    KeyManager::from_seed(&[key; 32])
}

fn trusting(keys: &[u8]) -> AdmissionPolicy {
    AdmissionPolicy::Authorities(keys.iter().map(|key| *authority(*key).public_key().as_bytes()).collect())
}

fn set_rules(world: &mut World, rules: &AdmissionPolicy) {
    for node in 0..NODES {
        world.command(node, Command::SetAdmission(rules.clone()), &mut |_| {});
    }
}

fn issue_tickets(world: &mut World, nodes: Range<usize>, key: u8, seconds: u64) {
    let cluster = ClusterTag::of(&world.config.cluster);
    let not_after = EPOCH_MILLIS / 1000 + world.now() as u64 + seconds;
    for node in nodes {
        let ticket = sign_ticket(&authority(key), cluster, &world.public_key(node), not_after);
        world.command(node, Command::SetTicket(ticket), &mut |_| {});
    }
}

fn admitted_cluster() -> World {
    let mut config = configuration(None, false);
    config.resign_interval = RESIGN_INTERVAL;
    let mut world = World::new(config, LinkQuality::default(), NODES, 1, 1);
    world.start_all().unwrap();
    issue_tickets(&mut world, 0..NODES, OLD_KEY, YEAR);
    world.run(30.0, &mut |_| {});
    set_rules(&mut world, &trusting(&[OLD_KEY]));
    assert_eq!(statuses_after(&mut world, 2.0 * RESIGN_INTERVAL), [Alive; NODES]);
    world
}

/// Run the cluster, and return the statuses that the first node then shows.
fn statuses_after(world: &mut World, seconds: f64) -> Vec<Status> {
    world.run(world.now() + seconds, &mut |_| {});
    let engine = world.nodes[0].engine.as_ref().unwrap();
    world.nodes.iter().map(|node| engine.member(&node.id).unwrap().status).collect()
}

#[test]
fn a_member_is_dead_soon_after_its_ticket_expires_and_returns_with_a_new_one() {
    let mut world = admitted_cluster();
    issue_tickets(&mut world, 4..5, OLD_KEY, 60);
    assert_eq!(statuses_after(&mut world, 58.0), [Alive; NODES]);
    let refusal = Event::Refused { node: world.nodes[4].id, reason: "its ticket has expired" };
    let mut is_reported = false;
    world.run(world.now() + 10.0, &mut |seen| is_reported |= *seen.event == refusal);
    assert!(is_reported);
    assert_eq!(statuses_after(&mut world, 30.0), [Alive, Alive, Alive, Alive, Dead]);
    issue_tickets(&mut world, 4..5, OLD_KEY, YEAR);
    assert_eq!(statuses_after(&mut world, 60.0), [Alive; NODES]);
}

#[test]
fn members_whose_tickets_have_all_expired_meet_again_with_new_ones() {
    let mut world = admitted_cluster();
    issue_tickets(&mut world, 0..NODES, OLD_KEY, 60);
    assert_eq!(statuses_after(&mut world, 100.0)[1..], [Unreachable; NODES - 1]);
    issue_tickets(&mut world, 0..NODES, OLD_KEY, YEAR);
    assert_eq!(statuses_after(&mut world, 60.0), [Alive; NODES]);
}

#[test]
fn a_revocation_removes_only_the_member_that_gets_no_new_ticket_in_time() {
    let mut world = admitted_cluster();
    set_rules(&mut world, &trusting(&[NEW_KEY]));
    assert_eq!(statuses_after(&mut world, 10.0), [Alive; NODES]);
    issue_tickets(&mut world, 0..4, NEW_KEY, YEAR);
    assert_eq!(statuses_after(&mut world, RESIGN_INTERVAL - 20.0), [Alive; NODES]);
    set_rules(&mut world, &trusting(&[NEW_KEY, NEW_KEY + 1])); // a further change must not extend the deadline
    assert_eq!(statuses_after(&mut world, 50.0), [Alive, Alive, Alive, Alive, Dead]);
}

#[test]
fn a_member_is_removed_while_its_key_is_not_listed() {
    let mut world = admitted_cluster();
    for (listed, status) in [(4, Dead), (5, Alive)] {
        let members = (0..listed).map(|node| world.public_key(node)).collect();
        set_rules(&mut world, &AdmissionPolicy::Keys { members, administrators: Vec::new() });
        assert_eq!(statuses_after(&mut world, RESIGN_INTERVAL + 40.0), [Alive, Alive, Alive, Alive, status]);
    }
}
