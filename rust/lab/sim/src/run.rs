//! One run of a scenario, and the configuration of simulated nodes and of rival protocols.

use palaver_gossip::Error;
use palaver_gossip::engine::{AdmissionPolicy, DetectionProtocol, EngineConfig, PacketEncryption};

use crate::measure::{Measure, Report, Sample};
use crate::scenario::{Rival, Scenario, Start};
use crate::timeline::{Action, Part, Timeline};
use crate::world::World;

/// Options of a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Rival protocol to simulate; None for palaver's own.
    pub rival: Option<Rival>,
    /// Whether packets are really encrypted and signed, which is slow beyond a hundred nodes.
    pub real_cryptography: bool,
    /// Interval between samples, in seconds; 1 by default. Views are compared at least as often.
    pub sample_every: Option<f64>,
}

/// Interval between comparisons of all views, in seconds.
const LOOK: f64 = 0.1;

/// Return the configuration of simulated nodes.
pub fn configuration(rival: Option<Rival>, real_cryptography: bool) -> EngineConfig {
    let mut config = EngineConfig::new("simulation", AdmissionPolicy::open());
    config.max_links = 1 << 14;
    config.rules.encryption = if real_cryptography { PacketEncryption::Pairwise } else { PacketEncryption::Simulated };
    if let Some(rival) = rival {
        config.rules.detection =
            if rival == Rival::Swim { DetectionProtocol::Swim } else { DetectionProtocol::Memberlist };
        config.gossip_fanout = 3;
        config.quick_gossip = 0.0;
        config.rules.partition_guard = false;
        config.rules.heal = false;
        config.rules.pause_guard = false;
        config.rules.certified_deaths = false;
        config.return_hold = 0.0;
        config.flaps_allowed = f64::MAX;
    }
    config
}

/// Run a scenario.
///
/// `progress` receives the completed share, from 0 to 1, about once per virtual second. The run stops early when it returns false.
pub fn run(
    scenario: &Scenario,
    seed: u64,
    options: Options,
    progress: &mut dyn FnMut(f64) -> bool,
) -> Result<Report, Error> {
    let config = configuration(options.rival, options.real_cryptography);
    let mut world = World::new(config, scenario.quality, scenario.nodes, scenario.zones, seed);
    let timeline = Timeline::draw(&scenario.faults, scenario.nodes, scenario.quality, &mut world.rng);
    let (mut steps, mut seeds) = (Vec::new(), 3);
    match scenario.start {
        Start::Settled => world.start_all()?,
        Start::Bootstrap { seeds: first, within } => {
            seeds = first.min(scenario.nodes);
            let start = |node| Step::Do(Action::Restart { node, lose_disk: false });
            steps.extend((0..scenario.nodes).map(|node| (within * world.rng.unit(), start(node))));
        }
    }
    let mut measure = Measure::new(&world, &timeline, scenario);
    let look = options.sample_every.map_or(LOOK, |every| every.min(LOOK));
    steps.extend(timeline.actions.iter().map(|(at, action)| (*at, Step::Do(*action))));
    let looks = (scenario.seconds / look).round() as usize;
    steps.extend((1..=looks).map(|step| (step as f64 * look, Step::Look)));
    steps.extend(scenario.traffic.into_iter().flatten().map(|at| (at, Step::Traffic)));
    steps.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (mut sampled, mut asked) = (f64::NEG_INFINITY, f64::NEG_INFINITY);
    for (at, step) in steps {
        if at > scenario.seconds {
            break;
        }
        world.run(at, &mut |node_event| measure.record_event(node_event));
        match step {
            Step::Do(action) => act(&mut world, action, seeds, &mut measure)?,
            Step::Traffic => measure.traffic(&world),
            Step::Look => {
                let settled = measure.compare_views(&world);
                if at - sampled >= options.sample_every.unwrap_or(1.0) - 1e-9 {
                    sampled = at;
                    measure.sample(Sample::of(&world, at));
                }
                if at - asked >= 1.0 - 1e-9 {
                    asked = at;
                    if !progress(at / scenario.seconds) {
                        break;
                    }
                }
                if settled && scenario.until_one_view {
                    break;
                }
            }
        }
    }
    progress(1.0);
    Ok(measure.report(&world, seed))
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Do(Action),
    Traffic,
    Look,
}

fn act(world: &mut World, action: Action, seeds: usize, measure: &mut Measure) -> Result<(), Error> {
    match action {
        Action::Crash(_) | Action::Links { .. } | Action::Chaos { part: Part::Drop(_), .. } => {
            measure.fault(world.now())
        }
        Action::Rumour(node) => measure.rumour(world.now(), node, world.nodes[node].id),
        _ => {}
    }
    action.apply(world, seeds, &mut |node_event| measure.record_event(node_event))
}
