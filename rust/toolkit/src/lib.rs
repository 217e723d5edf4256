//! Building blocks of `palaver.core` for programs that make clusters of their own. Palaver nodes do not use them.
//!
//! They are based on `palaver-gossip`, which contains the classes that nodes use, too. This file only re-exports.
#![forbid(unsafe_code)]

mod backoff;
mod event_queue;
mod failure_detector;
mod message;
mod news;
mod node_table;
mod production_node;
mod strategy;
mod view;

pub use backoff::{BackoffLimits, GossipBackoff};
pub use event_queue::EventQueue;
pub use failure_detector::FailureDetector;
pub use message::{GossipMessage, MESSAGE_KIND};
pub use news::queue_news;
pub use production_node::{LocalMemberUpdate, Observation, Packet, ProductionNode, gossip};
pub use strategy::FanoutStrategy;
pub use view::{ViewError, belongs_to, encode_view};
