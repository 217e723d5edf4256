//! Descriptors and locks that are safe in a program that forks without exec, as Python's `multiprocessing` does.
//!
//! A forked child inherits every descriptor and every mutex, but only one thread. It would keep ports and file locks in use after the
//! parent has closed them, and wait forever for a mutex that another thread held.

mod descriptors;
mod mutex;

pub use descriptors::ParentOnly;
pub use mutex::{ForkAwareMutex, LockedAtFork};
