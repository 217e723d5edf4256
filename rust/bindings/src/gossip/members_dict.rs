//! Dict of `MembershipTable.members`, which is updated at the cost of the changed rows.

use palaver_gossip::{self as gossip, MemberEntry, NodeId, Status};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::convert::{row, status_text};
use crate::lock::{GilAwareMutex, GilCell};
use crate::names::{count_long_names, id_text};
use crate::reused_dict::ReusedDict;

struct KeptRows {
    dict: ReusedDict,
    /// Members whose rows may have changed since the dict was written.
    stale: Vec<NodeId>,
    /// Number of stale members beyond which a new dict is cheaper.
    max_stale: usize,
    /// Number of stored long names, if the dict may show an id as hex digits. A further name could replace these digits.
    long_names: Option<usize>,
}

impl KeptRows {
    fn has_current_keys(&self) -> bool {
        self.long_names.is_none_or(|count| count == count_long_names())
    }
}

/// Latest dict that a table has returned. After each change, the table must call [`Self::mark_stale`] or [`Self::clear`].
#[derive(Default)]
pub(super) struct MembersDict(GilCell<Option<KeptRows>>);

impl MembersDict {
    /// Return a dict of the table's rows that nothing else in the program refers to.
    #[inline]
    pub(super) fn read<'py>(
        &self,
        py: Python<'py>,
        table: &GilAwareMutex<gossip::MembershipTable>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let current = self.0.with(py, |kept| {
            kept.as_ref().filter(|kept| kept.stale.is_empty() && kept.has_current_keys())?.dict.unused(py)
        });
        current.map_or_else(|| self.refresh(py, table), Ok)
    }

    #[inline(never)]
    fn refresh<'py>(
        &self,
        py: Python<'py>,
        table: &GilAwareMutex<gossip::MembershipTable>,
    ) -> PyResult<Bound<'py, PyDict>> {
        // Only the first call of each can release the GIL.
        let (empty, _) = (ReusedDict::empty(py)?, status_text(py, Status::Alive));
        let table = table.lock(py);
        // Nothing below releases the GIL before the new dict is kept, so no change of another thread goes unmarked.
        let previous = self.0.with(py, Option::take); // dropped last, because the program's own values can have finalizers
        let (dict, rows, mut has_hex): (_, Vec<MemberEntry>, _) = if let Some(kept) = &previous
            && let Some(dict) = kept.dict.for_writing(py)?
            && kept.has_current_keys()
        {
            (dict, kept.stale.iter().filter_map(|id| table.get(id)).collect(), kept.long_names.is_some())
        } else {
            (empty, table.iter().collect(), false)
        };
        let max_stale = table.len();
        drop(table);
        for entry in &rows {
            let key = id_text(py, &entry.id);
            has_hex = has_hex || key.len()? == 32;
            dict.set_item(key, row(py, entry))?;
        }
        let long_names = has_hex.then(count_long_names);
        let new = KeptRows { dict: ReusedDict::keep(&dict), stale: Vec::new(), max_stale, long_names };
        self.0.with(py, |kept| *kept = Some(new));
        Ok(dict)
    }

    /// Record that these members may have new rows.
    pub(super) fn mark_stale(&self, py: Python<'_>, ids: impl ExactSizeIterator<Item = NodeId>) {
        let outdated = self.0.with(py, |kept| {
            let outdated = kept.take_if(|kept| kept.stale.len() + ids.len() > kept.max_stale);
            if let Some(kept) = kept {
                kept.stale.extend(ids);
            }
            outdated
        });
        drop(outdated); // outside the cell, because finalizers can run
    }

    pub(super) fn clear(&self, py: Python<'_>) {
        drop(self.0.with(py, Option::take));
    }
}
