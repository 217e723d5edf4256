//! Selection of a running member's peers by their tags, usually without a request to the node's thread.

use std::cell::OnceCell;
use std::time::{Duration, Instant};

use palaver_driver::Driver;
use palaver_gossip::Status;
use palaver_gossip::engine::{Member, Tags};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedStr;
use pyo3::types::{PyDict, PyList, PyMapping};

use crate::error::CoreResult;
use crate::gossip::events;
use crate::lock::GilCell;

/// Longest time for which a copy of the peers is used. Heartbeats and round trips change with every packet, and do not end that time.
const MAX_AGE: Duration = Duration::from_millis(100);

/// Argument with the tags that a member must have: a mapping of strings, or None.
pub(crate) struct TagFilter(Vec<(PyBackedStr, PyBackedStr)>);

impl TagFilter {
    pub(crate) fn matches(&self, tags: &Tags) -> bool {
        self.0.iter().all(|(name, value)| tags.contains(name, value))
    }

    fn pairs(object: Borrowed<'_, '_, PyAny>) -> PyResult<Vec<(PyBackedStr, PyBackedStr)>> {
        if object.is_none() {
            Ok(Vec::new())
        } else if let Ok(dict) = object.cast_exact::<PyDict>() {
            dict.iter()
                .map(|(name, value)| Ok((name.cast_into()?.try_into()?, value.cast_into()?.try_into()?)))
                .collect()
        } else {
            object.cast::<PyMapping>()?.items()?.extract()
        }
    }
}

impl<'py> FromPyObject<'_, 'py> for TagFilter {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let error = |_| PyTypeError::new_err(format!("`tags` must map strings to strings, not {:?}", *object));
        Self::pairs(object).map(Self).map_err(error)
    }
}

struct PeersCopy {
    /// [`Driver::members_version`] before the copy was made.
    version: u64,
    expires_at: Instant,
    /// Living peers, each with its immutable Python object once a call has returned it.
    peers: Vec<(Member, OnceCell<Py<PyAny>>)>,
}

impl PeersCopy {
    fn select<'py>(&self, py: Python<'py>, filter: &TagFilter) -> PyResult<Bound<'py, PyList>> {
        let selected = PyList::empty(py);
        for (member, object) in self.peers.iter().filter(|(member, _)| filter.matches(&member.tags)) {
            if object.get().is_none() {
                let _ = object.set(events::member(py, member)?.unbind());
            }
            selected.append(object.get())?;
        }
        Ok(selected)
    }
}

/// Latest copy of a driver's living peers.
#[derive(Default)]
pub(super) struct PeerCache(GilCell<Option<PeersCopy>>);

impl PeerCache {
    /// Return a new list of the living peers that match a filter, sorted by id.
    pub(super) fn select<'py>(
        &self,
        py: Python<'py>,
        driver: &Driver,
        filter: &TagFilter,
    ) -> CoreResult<Bound<'py, PyList>> {
        let (version, now) = (driver.members_version(), Instant::now());
        // The copy leaves the cell, because the first creation of a member imports its class.
        let copy = match self.0.with(py, Option::take) {
            Some(copy) if copy.version == version && now < copy.expires_at => copy,
            _ => {
                let peers = py.detach(|| {
                    driver.query(|engine| {
                        engine.members_where(|id, status| status == Status::Alive && *id != engine.id())
                    })
                })?;
                let peers = peers.into_iter().map(|member| (member, OnceCell::new())).collect();
                PeersCopy { version, expires_at: now + MAX_AGE, peers }
            }
        };
        let selected = copy.select(py, filter);
        drop(self.0.with(py, |kept| kept.replace(copy)));
        Ok(selected?)
    }
}
