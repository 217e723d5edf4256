//! Small map that the voters of a cluster replicate with openraft. The caller supplies time, network and disk; see [`Replica`].

mod executor;
mod network;
mod replica;
mod runtime;
mod storage;
mod types;

pub use replica::{Output, Replica, Status};
pub use types::{Changes, Row, VoterId, Voters};
