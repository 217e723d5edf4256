//! Deterministic simulator of palaver clusters, with virtual time, seeded faults and scenarios as TOML files.
#![forbid(unsafe_code)]

mod arrivals;
mod check;
mod coverage;
mod fault_broadcast;
mod fault_stream;
mod measure;
mod network;
pub mod owner_promises;
pub mod promises;
mod queue;
mod recording;
mod rng;
mod run;
mod scenario;
mod sim_node;
pub mod stream_promises;
mod timeline;
mod uplink;
mod world;

pub use coverage::Coverage;
pub use measure::{Report, Sample};
pub use network::{Chaos, Delay, LinkQuality, NodeLinks};
pub use recording::Recording;
pub use rng::Rng;
pub use run::{Options, configuration, run};
pub use scenario::{Aggregation, Bar, Compared, Fault, Rival, Scenario, Share, Start};
pub use sim_node::{Disk, SimNode};
pub use world::{EPOCH_MILLIS, NodeEvent, START, World};
