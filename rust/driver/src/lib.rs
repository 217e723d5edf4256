//! A cluster node on its own thread: sockets, clock and disk around the engine of palaver-gossip.
//!
//! Peers would mistake a busy application for a dead node. The node's thread shares only queues with the application, so the thread answers
//! probes at any time. Events for the application wait in the bounded `EventQueue`.
#![forbid(unsafe_code)]

mod clock;
mod counters;
mod disk;
mod driver;
mod event_queue;
mod reactor;
mod seeds;
mod settings;
mod sockets;
mod streams;
mod submissions;
mod subscribers;
mod waker;
mod watchdog;

pub use counters::DriverCounters;
pub use driver::{Driver, FlushResult, JoinProgress, NodeStopped, Reachability};
pub use event_queue::{DriverEvent, LinkSocket};
pub use seeds::{InvalidSeed, Resolver, Seed};
pub use settings::{Settings, StartError};
pub use subscribers::TopicEvent;
