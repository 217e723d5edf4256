//! Functions that assign keys to nodes by weighted rendezvous hashing.

use std::collections::HashMap;

use palaver_gossip as gossip;
use pyo3::prelude::*;
use pyo3::types::PyInt;

use crate::convert::{BytesOrText, DictItems, count_or, hasher, wrong_type};
use crate::error::CoreResult;
use crate::names::{IdArgument, NodeIdWithName, id_text};

/// Return at most `count` node ids from `weights`: the owner of `key` by weighted rendezvous hashing, then its successors in order.
#[pyfunction]
#[pyo3(signature = (key, weights, count = None), text_signature = "(key, weights, count=1)")]
pub(crate) fn rendezvous<'py>(
    py: Python<'py>,
    key: BytesOrText,
    weights: DictItems<'py>,
    count: Option<&Bound<'py, PyAny>>,
) -> CoreResult<Vec<Bound<'py, PyAny>>> {
    let wanted = count_or(1, count, "owners")?;
    let mut nodes = Vec::with_capacity(weights.0.len());
    let mut names = HashMap::with_hasher(hasher()); // a query does not remember texts
    for (given, weight) in weights.0 {
        let NodeIdWithName { id, name } = given.extract()?;
        if name.is_some() {
            names.insert(id, given.clone());
        }
        let weight = weight
            .cast::<PyInt>()
            .map_err(|_| wrong_type("a weight must be an int", &weight))?
            .extract()
            .map_err(|_| gossip::Error::Whole { what: "a weight", max: u32::MAX.into() })?;
        nodes.push((id, weight));
    }
    let owners = gossip::rendezvous(&key.0, &nodes, wanted);
    let text = |id| names.get(id).cloned().unwrap_or_else(|| id_text(py, id).into_any());
    Ok(owners.iter().map(text).collect())
}

/// Return the keys that `owner` owns among nodes of equal weight.
pub(super) fn keys_of<'py>(
    owner: gossip::NodeId,
    keys: Vec<Bound<'py, PyAny>>,
    nodes: &[IdArgument],
) -> CoreResult<Vec<Bound<'py, PyAny>>> {
    let (nodes, mut owned): (Vec<_>, _) = (nodes.iter().map(|id| (id.0, 1)).collect(), Vec::new());
    for key in keys {
        if gossip::rendezvous(&key.extract::<BytesOrText>()?.0, &nodes, 1) == [owner] {
            owned.push(key);
        }
    }
    Ok(owned)
}
