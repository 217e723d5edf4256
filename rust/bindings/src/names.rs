//! Conversion between node ids and Python strings. A long name is hashed to an id, so its text is stored to convert the id back.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, PoisonError, RwLock};

use palaver_gossip::{DEFAULT_MAX_MEMBERS, Error, IdHashBuilder, NodeId};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::convert::{hasher, text, wrong_type};
use crate::error::{CoreException, CoreResult};

/// Maximum number of stored long node names: the default maximum of members in a table. A UUID takes about 150 bytes.
const MAX_LONG_NAMES: usize = DEFAULT_MAX_MEMBERS;

type LongNames = HashMap<NodeId, Py<PyString>, IdHashBuilder>;

/// Original names of hashed node ids. The lock is never held while Python code runs.
static LONG_NAMES: LazyLock<RwLock<LongNames>> = LazyLock::new(|| RwLock::new(HashMap::with_hasher(hasher())));

/// Whether any long node name is stored. Most processes have none, and skip the lookup.
static HAS_LONG_NAMES: AtomicBool = AtomicBool::new(false);

/// Node id argument, as a str or 16 bytes. For lookups only: a long name is hashed to an id, but not stored for converting the id back.
pub(crate) struct IdArgument(pub(crate) NodeId);

impl<'py> FromPyObject<'_, 'py> for IdArgument {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        object.extract().map(|NodeIdWithName { id, .. }| Self(id))
    }
}

/// Node id argument, with its original text if the id is the hash of a long name.
pub(crate) struct NodeIdWithName<'a> {
    pub(crate) id: NodeId,
    pub(crate) name: Option<&'a str>,
}

impl NodeIdWithName<'_> {
    /// Store the long name from which this id was hashed, so that [`id_text`] can convert the id back.
    pub(crate) fn keep(&self, py: Python<'_>) -> CoreResult<()> {
        self.name.map_or(Ok(()), |name| remember(py, self.id, name))
    }
}

impl<'a, 'py> FromPyObject<'a, 'py> for NodeIdWithName<'a> {
    type Error = CoreException;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> CoreResult<Self> {
        parse_short(object).map_or_else(|| parse_long(object), |id| Ok(Self { id, name: None }))
    }
}

/// Parse a node id that is given as a short name or as 32 hex digits, the usual case.
fn parse_short(object: Borrowed<'_, '_, PyAny>) -> Option<NodeId> {
    object.cast::<PyString>().ok()?.to_str().ok()?.parse().ok()
}

/// Convert 16 bytes to a node id, or hash a long name to one.
#[cold]
fn parse_long<'a>(object: Borrowed<'a, '_, PyAny>) -> CoreResult<NodeIdWithName<'a>> {
    if object.is_instance_of::<PyString>() {
        let text = text(object)?;
        Ok(NodeIdWithName { id: NodeId::of_long_name(text)?, name: Some(text) })
    } else if let Ok(bytes) = object.cast::<PyBytes>() {
        Ok(NodeIdWithName { id: bytes.as_bytes().try_into()?, name: None })
    } else {
        Err(wrong_type("a node id is a str or 16 bytes", &object).into())
    }
}

fn remember(py: Python<'_>, id: NodeId, name: &str) -> CoreResult<()> {
    if remembered(py, &id).is_some() {
        return Ok(());
    }
    let name = PyString::new(py, name).unbind();
    let mut names = LONG_NAMES.write().unwrap_or_else(PoisonError::into_inner);
    if names.len() >= MAX_LONG_NAMES {
        return Err(Error::Full { what: "memory of long node ids", limit: MAX_LONG_NAMES }.into());
    }
    names.insert(id, name);
    HAS_LONG_NAMES.store(true, Ordering::Release);
    Ok(())
}

fn remembered<'py>(py: Python<'py>, id: &NodeId) -> Option<Bound<'py, PyString>> {
    if !HAS_LONG_NAMES.load(Ordering::Acquire) {
        return None;
    }
    let names = LONG_NAMES.read().unwrap_or_else(PoisonError::into_inner);
    names.get(id).map(|text| text.bind(py).clone())
}

/// Convert a node id to a Python str: the original name if it was hashed in this process, otherwise the short name or hex digits.
pub(crate) fn id_text<'py>(py: Python<'py>, id: &NodeId) -> Bound<'py, PyString> {
    remembered(py, id).unwrap_or_else(|| id.with_text(|text| PyString::new(py, text)))
}
