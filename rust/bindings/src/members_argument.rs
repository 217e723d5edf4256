//! Conversion of a Python dict of members to table entries.

use palaver_gossip::{MemberEntry, NodeId, Time, VersionedStatus};
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::sync::critical_section::with_critical_section;
use pyo3::types::{PyDict, PyFloat, PyInt, PyList, PyString, PyTuple};

use crate::convert::{DictItems, IncarnationArgument, StatusArgument, seconds, wrong_type};
use crate::error::{CoreException, CoreResult};
use crate::gossip::membership::MembershipTable;
use crate::names::{NodeIdWithName, parse_known};

/// Number of rows whose ids are converted together, while their texts are still in the processor's cache.
const CHUNK_ROWS: usize = 64;

/// Argument that is a dict of members, or a MembershipTable, which stands for its snapshot.
pub(crate) struct MembersArgument<'py> {
    pub(crate) entries: Vec<MemberEntry>,
    /// Ids that are hashes of long names which the process has not stored yet.
    new_names: Vec<NodeIdWithName<'py>>,
}

impl<'py> MembersArgument<'py> {
    /// Store the long names among the ids.
    pub(crate) fn keep_names(&self, py: Python<'_>) -> CoreResult<()> {
        self.new_names.iter().try_for_each(|id| id.keep(py))
    }

    /// Store the long names among the ids, and return the entries.
    pub(crate) fn into_kept(self, py: Python<'_>) -> CoreResult<Vec<MemberEntry>> {
        self.keep_names(py)?;
        Ok(self.entries)
    }

    /// Convert an id, and note its name if that is new.
    fn parse_id(&mut self, key: Borrowed<'_, 'py, PyAny>) -> CoreResult<NodeId> {
        let named: NodeIdWithName<'py> = key.extract()?;
        let id = named.id;
        self.new_names.extend(named.name.is_some().then_some(named));
        Ok(id)
    }

    /// Convert a dict without counting references. Return None if a row is malformed, or has other than the built-in types.
    fn of_plain(dict: &Bound<'py, PyDict>) -> Option<Self> {
        let mut members = Self { entries: Vec::with_capacity(dict.len()), new_names: Vec::new() };
        let (py, mut keys) = (dict.py(), Vec::with_capacity(dict.len().min(CHUNK_ROWS)));
        let (mut position, mut key, mut row) = (0, std::ptr::null_mut(), std::ptr::null_mut());
        // SAFETY: the thread is attached, and this function runs no Python code, so the dict keeps its keys and rows alive.
        while unsafe { ffi::PyDict_Next(dict.as_ptr(), &mut position, &mut key, &mut row) } != 0 {
            // SAFETY: as above.
            let (key, row) = unsafe { (Borrowed::from_ptr(py, key), Borrowed::from_ptr(py, row)) };
            keys.push(key.cast_exact::<PyString>().ok()?);
            members.entries.push(plain_entry(NodeId::from_bytes([0; 16]), row)?);
            if keys.len() == CHUNK_ROWS {
                members.fill_ids(&keys)?;
                keys.clear();
            }
        }
        members.fill_ids(&keys)?;
        Some(members)
    }

    /// Set the ids of the last entries, one for each key.
    fn fill_ids(&mut self, keys: &[Borrowed<'_, 'py, PyString>]) -> Option<()> {
        let first = self.entries.len() - keys.len();
        for (at, (key, id)) in keys.iter().zip(parse_known(keys)).enumerate() {
            self.entries[first + at].id = id.or_else(|| self.parse_id(key.as_any().as_borrowed()).ok())?;
        }
        Some(())
    }

    /// Convert any dict, or raise the error of its first malformed row.
    fn of_items(DictItems(items): DictItems<'py>) -> CoreResult<Self> {
        let mut members = Self { entries: Vec::with_capacity(items.len()), new_names: Vec::new() };
        for (key, row) in &items {
            let id = members.parse_id(key.as_borrowed())?;
            members.entries.push(entry(id, row)?);
        }
        Ok(members)
    }
}

impl<'py> FromPyObject<'_, 'py> for MembersArgument<'py> {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        if let Ok(dict) = object.cast::<PyDict>() {
            with_critical_section(&dict, || Self::of_plain(&dict)).map_or_else(|| Self::of_items(object.extract()?), Ok)
        } else if let Ok(table) = object.cast::<MembershipTable>() {
            Ok(Self { entries: table.get().table.lock(object.py()).iter().collect(), new_names: Vec::new() })
        } else {
            Err(wrong_type("this must be a dict or a MembershipTable", &object).into())
        }
    }
}

/// Convert a valid row of built-in types, without running Python code.
#[inline(always)]
fn plain_entry(id: NodeId, row: Borrowed<'_, '_, PyAny>) -> Option<MemberEntry> {
    let is_tuple = row.is_exact_instance_of::<PyTuple>();
    if !is_tuple && !row.is_exact_instance_of::<PyList>() {
        return None;
    }
    let (length, item): (unsafe extern "C" fn(_) -> _, unsafe extern "C" fn(_, _) -> _) =
        if is_tuple { (ffi::PyTuple_Size, ffi::PyTuple_GetItem) } else { (ffi::PyList_Size, ffi::PyList_GetItem) };
    // SAFETY: the thread is attached, the functions are those of the row's type, and the row keeps its three items alive.
    let [incarnation, status, heartbeat] = unsafe {
        (length(row.as_ptr()) == 3).then(|| [0, 1, 2].map(|at| Borrowed::from_ptr(row.py(), item(row.as_ptr(), at))))?
    };
    let is_plain = incarnation.is_exact_instance_of::<PyInt>()
        && status.is_exact_instance_of::<PyString>()
        && (heartbeat.is_exact_instance_of::<PyFloat>() || heartbeat.is_exact_instance_of::<PyInt>());
    if !is_plain {
        return None;
    }
    // SAFETY: the type has just been checked.
    let status = unsafe { status.cast_unchecked::<PyString>() }.to_str().ok()?.parse().ok()?;
    let precedence = VersionedStatus::new(incarnation.extract::<i64>().ok()?.try_into().ok()?, status).ok()?;
    Some(MemberEntry { id, precedence, last_heartbeat: Time::new(heartbeat.extract().ok()?).ok()? })
}

/// Convert a Python tuple or list `(incarnation, status, last_heartbeat)` to the entry of the member `id`.
fn entry(id: NodeId, row: &Bound<'_, PyAny>) -> CoreResult<MemberEntry> {
    const FORM: &str = "a member is (incarnation, status, last_heartbeat)";
    let (incarnation, status, last_heartbeat) =
        if let Some(row) = row.cast::<PyTuple>().ok().filter(|row| row.len() == 3) {
            (row.get_item(0)?, row.get_item(1)?, row.get_item(2)?)
        } else if let Some(row) = row.cast::<PyList>().ok().filter(|row| row.len() == 3) {
            (row.get_item(0)?, row.get_item(1)?, row.get_item(2)?)
        } else {
            return Err(wrong_type(FORM, row).into());
        };
    let IncarnationArgument(incarnation) = incarnation.extract()?;
    let StatusArgument(status) = status.extract()?;
    let last_heartbeat =
        last_heartbeat.extract().map_err(|_| wrong_type("a last_heartbeat is a float", &last_heartbeat))?;
    let precedence = VersionedStatus::new(incarnation, status)?;
    Ok(MemberEntry { id, precedence, last_heartbeat: seconds(last_heartbeat)? })
}
