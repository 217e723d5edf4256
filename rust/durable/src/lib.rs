//! Persistent files of a node, without Python: the write-ahead log and the saved state, with an fsync for each change.
#![forbid(unsafe_code)]

mod file_lock;
mod files;
mod log;
mod shared_log;
mod state_directory;
mod unreadable;

pub use files::{FileError, StorageError};
pub use log::{Log, LogDamage, SyncPolicy};
pub use shared_log::SharedLog;
pub use state_directory::StateDirectory;
