//! Replacement for `consensus` in builds without the feature `consensus`: the same class, which raises an error with instructions.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};

use crate::error::CoreError;

#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct RaftReplica;

#[pymethods]
impl RaftReplica {
    #[new]
    #[pyo3(signature = (*_arguments, **_named))]
    fn new(_arguments: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> PyResult<Self> {
        Err(CoreError::new_err("this native core was built without consensus: `make setup` in the source tree adds it"))
    }
}
