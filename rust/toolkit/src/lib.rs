//! Building blocks of `palaver.core` for programs that make clusters of their own. Palaver nodes do not use them.
//!
//! They are based on `palaver-gossip`, which contains the classes that nodes use, too. This file only re-exports.
#![forbid(unsafe_code)]

mod backoff;
mod failure_detector;
mod message;
mod news;
mod production_node;
mod strategy;

pub use backoff::{BackoffLimits, GossipBackoff};
pub use failure_detector::FailureDetector;
pub use message::{GossipMessage, MESSAGE_KIND};
pub use news::queue_news;
pub use production_node::{LocalMemberUpdate, Packet, ProductionNode, gossip};
pub use strategy::{FanoutStrategy, GossipStrategy};
