//! Python classes for `palaver-toolkit`.

pub(crate) mod backoff;
pub(crate) mod failure_detector;
pub(crate) mod message;
pub(crate) mod node;
pub(crate) mod node_table;
pub(crate) mod production_node;
pub(crate) mod strategy;
