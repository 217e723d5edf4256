//! The Python module `palaver.media._engine`, which runs the forwarding unit on its own threads. `_engine.pyi` documents it.
// A test binary would have to link libpython for `engine`, so the Python tests cover that module, with real peers.
#![cfg_attr(test, allow(dead_code))]

mod busy_time;
mod data_window;
#[cfg(not(test))]
mod engine;
#[cfg(not(test))]
mod event_classes;
mod events;
mod framing;
#[cfg(test)]
#[path = "../../lab/fuzz/checks/framing.rs"]
mod fuzz;
mod load_monitor;
mod mailbox;
mod reactor;
mod shards;
mod sockets;
mod steering;
mod tcp;
mod wakeups;

#[cfg(not(test))]
pub use engine::_engine;
