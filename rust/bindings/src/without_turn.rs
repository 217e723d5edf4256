//! Replacement for `turn` in builds without the feature `turn`: the same class, which raises an error with instructions.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};

use crate::error::CoreError;

#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct TurnServer;

#[pymethods]
impl TurnServer {
    #[new]
    #[pyo3(signature = (*_arguments, **_named))]
    fn new(_arguments: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> PyResult<Self> {
        Err(CoreError::new_err("this native core was built without TURN: `make setup` in the source tree adds it"))
    }
}
