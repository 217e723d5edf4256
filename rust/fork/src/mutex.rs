//! Mutex that reports an error in a forked child where an ordinary one would block forever.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

use crate::descriptors::generation;

/// Error in a forked child: another thread held the mutex at the fork, so its value may be half changed and is never unlocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockedAtFork;

/// Mutex that a forked child can use unless it was locked at the fork. Ignores poisoning.
#[derive(Debug)]
pub struct ForkAwareMutex<T> {
    mutex: Mutex<T>,
    /// Twice the fork generation of the latest process that has examined the mutex, plus 1 if the mutex was locked there.
    verdict: AtomicU64,
}

/// Verdict while a thread examines the mutex, combined with the generation.
const EXAMINING: u64 = 1 << 63;

impl<T> ForkAwareMutex<T> {
    /// Create an unlocked mutex.
    pub fn new(value: T) -> Self {
        Self { mutex: Mutex::new(value), verdict: AtomicU64::new(2 * generation()) }
    }

    /// Acquire the lock.
    pub fn lock(&self) -> Result<MutexGuard<'_, T>, LockedAtFork> {
        let usable = 2 * generation();
        loop {
            let verdict = self.verdict.load(SeqCst);
            if verdict == usable {
                return Ok(self.mutex.lock().unwrap_or_else(PoisonError::into_inner));
            } else if verdict == usable + 1 {
                return Err(LockedAtFork);
            } else if verdict == usable | EXAMINING {
                std::thread::yield_now();
            } else if self.verdict.compare_exchange(verdict, usable | EXAMINING, SeqCst, SeqCst).is_ok() {
                // No thread of this process has touched the mutex yet, so a holder can only be one of the parent.
                let is_locked = matches!(self.mutex.try_lock(), Err(TryLockError::WouldBlock));
                self.verdict.store(usable + u64::from(is_locked), SeqCst);
            }
        }
    }
}
