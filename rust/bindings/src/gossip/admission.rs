//! Python functions that sign admission tickets and bans, and derive a node id from a public key.

use palaver_gossip::engine::{self, Ban};
use palaver_gossip::{ClusterTag, Error, NodeId};
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::arguments::{BorrowedBytesArgument, NativeObjectArgument};
use crate::convert::TextArgument;
use crate::error::CoreResult;
use crate::gossip::keys::KeyManager;
use crate::integers;
use crate::names::{IdArgument, id_text};

/// Return a ticket of 72 bytes that admits the node with `public_key` to a cluster until `not_after`, in Unix seconds.
#[pyfunction]
pub(crate) fn sign_ticket(
    py: Python<'_>,
    authority: NativeObjectArgument<'_, KeyManager>,
    cluster: TextArgument<'_>,
    public_key: BorrowedBytesArgument<'_>,
    #[pyo3(from_py_with = integers::not_after)] not_after: u64,
) -> CoreResult<[u8; 72]> {
    let key = Error::check_length("public key", &public_key)?;
    Ok(engine::sign_ticket(&authority.keys(py), ClusterTag::of(cluster.0), key, not_after).to_bytes())
}

/// Return a permanent ban of 120 bytes, with which an authority excludes a node from a cluster, whatever tickets it has.
#[pyfunction]
pub(crate) fn sign_ban(
    py: Python<'_>,
    authority: NativeObjectArgument<'_, KeyManager>,
    cluster: TextArgument<'_>,
    node_id: IdArgument,
) -> Vec<u8> {
    Ban::sign(&authority.keys(py), ClusterTag::of(cluster.0), &node_id.0).as_bytes().to_vec()
}

/// Return the node id of a public key as 32 hex digits.
#[pyfunction]
pub(crate) fn node_id_of<'py>(
    py: Python<'py>,
    public_key: BorrowedBytesArgument<'_>,
) -> CoreResult<Bound<'py, PyString>> {
    Ok(id_text(py, &NodeId::of_public_key(Error::check_length("public key", &public_key)?)))
}
