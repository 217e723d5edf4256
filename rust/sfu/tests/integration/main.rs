//! Tests of the public interface of the forwarding unit. They share one executable, because linking each takes seconds.
#![allow(clippy::unwrap_used)]

mod congestion;
mod forwarding;
mod frames;
mod layers;
mod lines;
mod negotiated;
mod overload;
mod pipes;
mod randomness;
mod recovery;
mod restarts;
mod shards;
mod slides;
mod studio;
mod two_links;
mod uplink;
