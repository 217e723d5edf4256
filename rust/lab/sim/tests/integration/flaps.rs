//! Tests of the delay after which a returning member is shown as alive.

use palaver_gossip::Status::{Alive, Dead, Left, Unreachable};
use palaver_gossip::engine::{Command, EngineConfig};
use palaver_gossip::{NodeId, Status};
use palaver_sim::{LinkQuality, World, configuration};

const VICTIM: usize = 5;
const WATCHER: usize = 0;

struct Stage {
    world: World,
    victim: NodeId,
    /// Changes of the victim's status in the watcher's view, with their times.
    node_event: Vec<(f64, Status)>,
    /// Number of view events without a change of status.
    empty: usize,
}

impl Stage {
    fn new(seed: u64) -> Self {
        Self::of(configuration(None, false), seed)
    }

    fn of(config: EngineConfig, seed: u64) -> Self {
        let mut world = World::new(config, LinkQuality::default(), 12, 1, seed);
        world.start_all().unwrap();
        let victim = world.nodes[VICTIM].id;
        let mut stage = Self { world, victim, node_event: Vec::new(), empty: 0 };
        stage.run(10.0);
        stage.node_event.clear();
        stage.empty = 0;
        stage
    }

    fn run(&mut self, until: f64) {
        for (at, observer, change) in self.world.changes(until) {
            self.empty += usize::from(change.before == change.after);
            if (observer, change.node) == (WATCHER, self.victim) {
                self.node_event.push((at, change.after.unwrap()));
            }
        }
    }

    /// Cut the victim off until the given time.
    fn away(&mut self, until: f64) {
        self.world.nodes[VICTIM].links.group = 1;
        self.run(until);
        self.world.nodes[VICTIM].links.group = 0;
    }

    /// Run until the watcher has proof that the victim is alive again, and return that time.
    fn until_back(&mut self, mut now: f64) -> f64 {
        while !self.is_back() {
            now += 0.1;
            self.run(now);
        }
        now
    }

    fn is_back(&self) -> bool {
        let engine = self.world.nodes[WATCHER].engine.as_ref().unwrap();
        engine.proven_statuses().any(|standing| standing == (self.victim, Alive))
    }

    fn statuses(&self) -> Vec<Status> {
        self.node_event.iter().map(|(_, status)| *status).collect()
    }
}

#[test]
fn a_recovered_member_is_reported_alive_after_three_seconds_of_flap_damping() {
    for seed in 1..=5 {
        let mut stage = Stage::new(seed);
        stage.away(16.0);
        let back = stage.until_back(16.0);
        stage.run(back + 10.0);
        assert_eq!(stage.statuses(), [Unreachable, Alive], "seed {seed}");
        let hidden = stage.node_event[1].0 - back;
        assert!((2.9..=3.2).contains(&hidden), "seed {seed}: shown {hidden} s after it came back");
        assert_eq!(stage.empty, 0, "seed {seed}");
    }
}

#[test]
fn a_recovered_member_that_fails_again_during_flap_damping_is_not_reported_alive() {
    for seed in 1..=5 {
        let mut stage = Stage::new(seed);
        stage.away(16.0);
        let now = stage.until_back(16.0);
        stage.away(now + 6.0);
        assert_eq!(stage.statuses(), [Unreachable], "seed {seed}");
        stage.run(now + 16.0);
        assert!(stage.is_back(), "seed {seed}");
        assert_eq!(stage.statuses(), [Unreachable, Alive], "seed {seed}");
        assert_eq!(stage.empty, 0, "seed {seed}");
    }
}

#[test]
fn flap_damping_delay_restarts_each_time_a_member_recovers() {
    let mut config = configuration(None, false);
    (config.return_hold, config.flaps_allowed) = (12.0, 9.0);
    let mut stage = Stage::of(config, 1);
    stage.away(16.0);
    let first = stage.until_back(16.0);
    stage.away(first + 4.0);
    let second = stage.until_back(first + 4.0);
    assert!(second < first + 11.0, "it took {} s: nothing was put to the test", second - first);
    stage.run(second + 20.0);
    assert_eq!(stage.statuses(), [Unreachable, Alive]);
    assert!(stage.node_event[1].0 > second + 11.0, "{:?} after {first} and {second}", stage.node_event);
}

#[test]
fn a_member_that_has_left_while_unreachable_is_reported_alive_after_its_restart() {
    let mut stage = Stage::new(1);
    stage.away(16.0);
    stage.world.command(VICTIM, Command::Leave, &mut |_| {});
    stage.run(20.0);
    assert_eq!(stage.statuses(), [Unreachable, Left]);
    stage.world.crash(VICTIM);
    stage.world.start(VICTIM).unwrap();
    stage.run(30.0);
    assert_eq!(stage.statuses(), [Unreachable, Left, Unreachable, Alive]);
}

#[test]
fn downtime_does_not_reset_flap_damping() {
    let mut config = configuration(None, false);
    config.flaps_allowed = 0.5; // the first failure then costs no more than `return_hold`, and the second about 13 s
    let mut stage = Stage::of(config, 1);
    stage.away(130.0);
    let now = stage.until_back(130.0) + 4.0;
    stage.run(now);
    stage.away(now + 5.0);
    let now = stage.until_back(now + 5.0);
    stage.run(now + 10.0);
    assert_eq!(stage.statuses(), [Unreachable, Dead, Unreachable, Alive, Unreachable]);
}

#[test]
fn a_flap_damping_delay_outside_zero_to_ten_years_is_rejected() {
    for (hold, allowed) in [(0.0, true), (-0.5, false), (f64::NAN, false), (f64::INFINITY, false)] {
        let mut config = configuration(None, false);
        config.return_hold = hold;
        let node_event = config.check().map_err(|error| error.to_string());
        assert_eq!(node_event.is_ok(), allowed, "{hold}: {node_event:?}");
        assert!(allowed || node_event.unwrap_err().contains("return_hold must be from 0 to 315532800"));
    }
}
