//! Dict that a property returns again and again, although each reader sees it as a new dict of its own.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyType};

/// Instance of `UnchangedMembers` that its owner keeps, to return it again if the program has neither changed it nor still refers to it.
///
/// The first change from Python gives the dict another class. Writes of native code do not.
pub(crate) struct ReusedDict {
    dict: Py<PyDict>,
    class: Py<PyType>,
}

impl ReusedDict {
    /// Return an empty dict that can be kept. Only the first call can release the GIL.
    pub(crate) fn empty(py: Python<'_>) -> PyResult<Bound<'_, PyDict>> {
        static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        Ok(CLASS.import(py, module_name!("node_views"), "UnchangedMembers")?.call0()?.cast_into()?)
    }

    /// Keep a dict from [`Self::empty`] or [`Self::for_writing`].
    pub(crate) fn keep(dict: &Bound<'_, PyDict>) -> Self {
        Self { dict: dict.clone().unbind(), class: dict.get_type().unbind() }
    }

    /// Return whether the dict still has the items that its owner wrote.
    fn is_intact(&self, py: Python<'_>) -> bool {
        self.dict.bind(py).get_type_ptr() == self.class.bind(py).as_type_ptr()
    }

    /// Return the dict if it is intact, and the program does not refer to it.
    #[inline]
    #[expect(deprecated, reason = "the replacement of `get_refcnt` needs unsafe code")]
    pub(crate) fn unused<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyDict>> {
        (self.is_intact(py) && self.dict.get_refcnt(py) == 1).then(|| self.dict.bind(py).clone())
    }

    /// Return the dict for its owner to write to: a copy if the program still refers to the dict, and None if it is not intact.
    pub(crate) fn for_writing<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        let copy = || Ok(self.class.bind(py).call1((&self.dict,))?.cast_into()?);
        self.is_intact(py).then(|| self.unused(py).map_or_else(copy, Ok)).transpose()
    }
}
