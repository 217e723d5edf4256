//! Registration of the media engine in packages with a single native library. Python then finds `palaver.media._engine` without a file of
//! its own.

use pyo3::prelude::*;

const NAME: &str = "palaver.media._engine";

pub(crate) fn register(python: Python<'_>) -> PyResult<()> {
    let engine = pyo3::wrap_pymodule!(palaver_media::_engine)(python);
    let spec = python.import("importlib.machinery")?.getattr("ModuleSpec")?;
    engine.bind(python).setattr("__spec__", spec.call1((NAME, python.None()))?)?;
    python.import("sys")?.getattr("modules")?.set_item(NAME, engine)
}
