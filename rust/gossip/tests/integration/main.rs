//! Tests of the public interface of the gossip engine. They share one executable, because linking each takes seconds.
#![allow(clippy::unwrap_used)]

mod allocations;
mod broadcast_buffer;
mod cache;
mod decoders;
mod engine;
mod known_answers;
mod membership;
mod merge;
mod replay;
mod signature;
mod wal;
