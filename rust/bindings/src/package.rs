//! Name of the Python package that contains this library. Both packages can be in one process, so neither may import the other.

/// Return the full name of a module of the package.
macro_rules! module_name {
    ($name:literal) => {
        if cfg!(feature = "standalone") { concat!("palaver_core.", $name) } else { concat!("palaver.core.", $name) }
    };
}

/// Replace the module that the classes declare, because `pyclass` accepts only a literal.
#[cfg(feature = "standalone")]
pub(crate) fn rename_classes(module: &pyo3::Bound<'_, pyo3::types::PyModule>) -> pyo3::PyResult<()> {
    use pyo3::prelude::*;
    for class in module.dict().values().iter().filter(|value| value.is_instance_of::<pyo3::types::PyType>()) {
        class.setattr("__module__", "palaver_core")?;
        class.setattr("__name__", class.getattr("__name__")?)?; // resets `tp_name`, which Python's error messages show
    }
    Ok(())
}
