//! Conversion between node ids and Python strings. A long name is hashed to an id, so its text is stored to convert the id back.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, PoisonError, RwLock};

use palaver_gossip::{DEFAULT_MAX_MEMBERS, Error, IdHashBuilder, NodeId};
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::convert::{hasher, text, wrong_type};
use crate::error::{CoreException, CoreResult};

/// Maximum number of stored long node names: the default maximum of members in a table. A UUID takes about 200 bytes.
const MAX_LONG_NAMES: usize = DEFAULT_MAX_MEMBERS;

/// Original names of hashed node ids.
struct LongNames {
    by_id: HashMap<NodeId, Py<PyString>, IdHashBuilder>,
    /// Ids and names by Python's hash, which the key of a dict has cached. Of names with equal hashes, only the first is here.
    by_hash: HashMap<u64, (NodeId, Py<PyString>), IdHashBuilder>,
}

/// The lock is never held while Python code runs.
static LONG_NAMES: LazyLock<RwLock<LongNames>> = LazyLock::new(|| {
    RwLock::new(LongNames { by_id: HashMap::with_hasher(hasher()), by_hash: HashMap::with_hasher(hasher()) })
});

/// Number of stored long names. Most processes have none, and skip the lookups.
static LONG_NAME_COUNT: AtomicUsize = AtomicUsize::new(0);

pub(crate) fn count_long_names() -> usize {
    LONG_NAME_COUNT.load(Ordering::Acquire)
}

/// Node id argument, as a str or 16 bytes. For lookups only: a long name is hashed to an id, but not stored for converting the id back.
pub(crate) struct IdArgument(pub(crate) NodeId);

impl<'py> FromPyObject<'_, 'py> for IdArgument {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        object.extract().map(|NodeIdWithName { id, .. }| Self(id))
    }
}

/// Node id argument, with its original text if the id is the hash of a long name that is not stored yet.
pub(crate) struct NodeIdWithName<'py> {
    pub(crate) id: NodeId,
    pub(crate) name: Option<Bound<'py, PyString>>,
}

impl NodeIdWithName<'_> {
    /// Store the long name from which this id was hashed, so that [`id_text`] can convert the id back.
    pub(crate) fn keep(&self, py: Python<'_>) -> CoreResult<()> {
        self.name.as_ref().map_or(Ok(()), |name| remember(py, self.id, name))
    }
}

impl<'py> FromPyObject<'_, 'py> for NodeIdWithName<'py> {
    type Error = CoreException;

    #[inline]
    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        let usual = object.cast_exact::<PyString>().ok().and_then(|text| {
            parse_short(text).or_else(|| {
                let names = LONG_NAMES.read().unwrap_or_else(PoisonError::into_inner);
                confirm(text, names.by_hash.get(&python_hash(text)))
            })
        });
        usual.map_or_else(|| parse_other(object), |id| Ok(Self { id, name: None }))
    }
}

/// Convert many exact strs without running Python code. A result is None unless the str is hex digits, a short name or a stored name.
pub(crate) fn parse_known(texts: &[Borrowed<'_, '_, PyString>]) -> Vec<Option<NodeId>> {
    if count_long_names() == 0 {
        return texts.iter().map(|text| parse_short(*text)).collect();
    }
    let names = LONG_NAMES.read().unwrap_or_else(PoisonError::into_inner);
    // In two short loops, the processor overlaps the cache misses of several names.
    let candidates: Vec<_> = texts.iter().map(|text| names.by_hash.get(&python_hash(*text))).collect();
    texts
        .iter()
        .zip(candidates)
        .map(|(text, candidate)| confirm(*text, candidate).or_else(|| parse_short(*text)))
        .collect()
}

/// Parse a node id that is given as a short name or as 32 hex digits.
#[inline(always)]
fn parse_short(text: Borrowed<'_, '_, PyString>) -> Option<NodeId> {
    text.to_str().ok()?.parse().ok()
}

/// Return the hash of a str, which must not be an instance of a subclass.
#[inline(always)]
fn python_hash(text: Borrowed<'_, '_, PyString>) -> u64 {
    // SAFETY: the thread is attached. Hashing a str cannot fail.
    unsafe { ffi::PyObject_Hash(text.as_ptr()) as u64 }
}

/// Return the id of a stored name if the name equals `text`.
#[inline(always)]
fn confirm(text: Borrowed<'_, '_, PyString>, candidate: Option<&(NodeId, Py<PyString>)>) -> Option<NodeId> {
    // SAFETY: the thread is attached, and both objects are strs.
    candidate.filter(|(_, name)| unsafe { ffi::PyUnicode_Equal(text.as_ptr(), name.as_ptr()) } == 1).map(|(id, _)| *id)
}

/// Convert 16 bytes or any str to a node id. A long name is hashed.
#[inline(never)]
fn parse_other<'py>(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<NodeIdWithName<'py>> {
    if let Ok(name) = object.cast::<PyString>() {
        let text = text(object)?;
        Ok(match text.parse() {
            Ok(id) => NodeIdWithName { id, name: None },
            Err(_) => NodeIdWithName { id: NodeId::of_long_name(text)?, name: Some(name.to_owned()) },
        })
    } else if let Ok(bytes) = object.cast::<PyBytes>() {
        Ok(NodeIdWithName { id: bytes.as_bytes().try_into()?, name: None })
    } else {
        Err(wrong_type("a node id is a str or 16 bytes", &object).into())
    }
}

fn remember(py: Python<'_>, id: NodeId, name: &Bound<'_, PyString>) -> CoreResult<()> {
    let name = if name.is_exact_instance_of::<PyString>() { name.clone() } else { PyString::new(py, name.to_str()?) };
    let mut names = LONG_NAMES.write().unwrap_or_else(PoisonError::into_inner);
    if names.by_id.len() >= MAX_LONG_NAMES && !names.by_id.contains_key(&id) {
        return Err(Error::Full { what: "memory of long node ids", limit: MAX_LONG_NAMES }.into());
    }
    names.by_hash.entry(python_hash(name.as_borrowed())).or_insert_with(|| (id, name.clone().unbind()));
    names.by_id.entry(id).or_insert_with(|| name.clone().unbind());
    LONG_NAME_COUNT.store(names.by_id.len(), Ordering::Release);
    Ok(())
}

fn remembered<'py>(py: Python<'py>, id: &NodeId) -> Option<Bound<'py, PyString>> {
    if count_long_names() == 0 {
        return None;
    }
    let names = LONG_NAMES.read().unwrap_or_else(PoisonError::into_inner);
    names.by_id.get(id).map(|text| text.bind(py).clone())
}

/// Convert a node id to a Python str: the original name if it was hashed in this process, otherwise the short name or hex digits.
pub(crate) fn id_text<'py>(py: Python<'py>, id: &NodeId) -> Bound<'py, PyString> {
    remembered(py, id).unwrap_or_else(|| id.with_text(|text| PyString::new(py, text)))
}
