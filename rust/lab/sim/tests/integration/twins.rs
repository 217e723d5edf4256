//! Tests of two processes with the same key, of which the cluster accepts one.

use std::net::SocketAddr;

use palaver_gossip::engine::{AdmissionPolicy, EngineConfig, Event, PacketEncryption};
use palaver_gossip::{NodeId, Status};
use palaver_sim::{LinkQuality, World};

const FIRST: usize = 0;
const ONE: usize = 1;
const OTHER: usize = 2;

struct Stage {
    world: World,
    twin: NodeId,
    /// Status of the twin in the first node's view, after each change.
    shown: Vec<Option<Status>>,
    /// Times and nodes of the reports that another process uses the same key.
    conflicts: Vec<(f64, usize)>,
    /// Number of times that any node suspected another one.
    suspected: usize,
}

impl Stage {
    /// Create a cluster that one of the two processes joined half a second ago.
    fn new(sealing: PacketEncryption) -> Self {
        let mut config = EngineConfig::new("test", AdmissionPolicy::open());
        config.rules.encryption = sealing;
        let mut world = World::new(config, LinkQuality::default(), 3, 1, 1);
        world.share_key(OTHER, ONE);
        let twin = world.nodes[ONE].id;
        let mut stage = Self { world, twin, shown: Vec::new(), conflicts: Vec::new(), suspected: 0 };
        stage.world.start(FIRST).unwrap();
        stage.world.join(ONE, [FIRST]).unwrap();
        stage.run(0.5);
        assert_eq!(stage.shown, [Some(Status::Alive)]);
        stage
    }

    fn run(&mut self, until: f64) {
        let (twin, shown) = (self.twin, &mut self.shown);
        let (conflicts, suspected) = (&mut self.conflicts, &mut self.suspected);
        self.world.run(until, &mut |node_event| match node_event.event {
            Event::View(changes) if node_event.node == FIRST => {
                let of = changes.iter().filter(|change| change.node == twin && change.before != change.after);
                shown.extend(of.map(|change| change.after));
            }
            Event::IdentityConflict => conflicts.push((node_event.at, node_event.node)),
            Event::Suspected { suspect: true, .. } => *suspected += 1,
            _ => {}
        });
    }

    /// Return the address at which the first node reaches the twin.
    fn address(&self) -> SocketAddr {
        let first = self.world.nodes[FIRST].engine.as_ref().unwrap();
        first.member(&self.twin).unwrap().address.unwrap()
    }
}

#[test]
fn an_unconfirmed_handshake_with_the_key_of_a_running_node_does_not_disconnect_that_node() {
    for sealing in [PacketEncryption::Pairwise, PacketEncryption::Simulated] {
        let mut stage = Stage::new(sealing);
        stage.run(1.1); // next second, which gives a higher incarnation
        stage.world.nodes[OTHER].links.inbound_loss = 1.0; // sends a greeting but receives no answer
        stage.world.join(OTHER, [FIRST]).unwrap();
        stage.run(30.0);
        assert_eq!((stage.shown.as_slice(), stage.suspected), (&[Some(Status::Alive)][..], 0), "{sealing:?}");
        assert_eq!(stage.address(), stage.world.nodes[ONE].address);
    }
}

#[test]
fn a_later_process_with_the_same_node_key_replaces_the_earlier_one_which_reports_a_conflict() {
    let mut stage = Stage::new(PacketEncryption::Pairwise);
    stage.run(1.1);
    stage.world.join(OTHER, [FIRST]).unwrap();
    stage.run(6.0);
    assert_eq!(stage.shown, [Some(Status::Alive)]);
    assert_eq!(stage.address(), stage.world.nodes[OTHER].address);
    let node_event: Vec<usize> = stage.conflicts.iter().map(|(_, node)| *node).collect();
    assert_eq!(node_event, [ONE]);
}

#[test]
fn cluster_keeps_the_first_of_two_processes_with_the_same_node_key_and_start_second() {
    let mut stage = Stage::new(PacketEncryption::Pairwise);
    stage.world.join(OTHER, [FIRST]).unwrap();
    stage.run(6.0);
    assert_eq!((stage.shown.as_slice(), stage.suspected), (&[Some(Status::Alive)][..], 0));
    assert_eq!(stage.address(), stage.world.nodes[ONE].address);
    let node_event: Vec<usize> = stage.conflicts.iter().map(|(_, node)| *node).collect();
    assert_eq!(node_event, [OTHER]);
}
