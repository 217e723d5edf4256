//! Types of the log, and their encoding.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use crate::runtime::Runtime;

/// Id of a voter. A voter that has lost its rows must take a new id.
pub type VoterId = u64;
/// Names of voters by id.
pub type Voters = BTreeMap<VoterId, String>;
/// New values by key. `None` deletes a key.
pub type Changes = BTreeMap<String, Option<String>>;
/// Key and new value of a row on the disk. `None` deletes the row. Keys below -3 are left to the caller.
pub type Row = (i64, Option<Vec<u8>>);

pub(crate) type Values = BTreeMap<String, String>;

/// Log entry that changes the map, provided that it was appended in the term in which its author read the map.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Command {
    pub(crate) term: u64,
    pub(crate) changes: Changes,
}

impl fmt::Display for Command {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} changes in term {}", self.changes.len(), self.term)
    }
}

openraft::declare_raft_types!(pub(crate) Types: D = Command, R = bool, Node = String, AsyncRuntime = Runtime);

/// Encode a message or row as JSON, whose named fields let later releases of openraft add some.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys are strings or integers")
}

/// Lock state that tasks share. Only one thread runs them, but openraft requires `Send`.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
