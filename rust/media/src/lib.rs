//! The Python module `palaver.media._engine`, which runs the forwarding unit on its own thread. `_engine.pyi` documents it.

mod engine;
mod events;
mod framing;
mod reactor;
mod send_pool;
mod sockets;
mod tcp;
mod wakeups;

use pyo3::prelude::*;

/// Initialize the Python module.
#[pymodule]
pub fn _engine(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add_class::<engine::Engine>()
}
