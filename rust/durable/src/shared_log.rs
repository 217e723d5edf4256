//! Thread-safe log that is synced within its interval even if no further change follows.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Instant;

use palaver_fork::ForkAwareMutex;

use crate::files::StorageError;
use crate::log::Log;

/// Log with a thread that syncs it. The thread starts with the first unsynced change.
#[derive(Debug)]
pub struct SharedLog {
    shared: Arc<SyncedLogState>,
}

#[derive(Debug)]
struct SyncedLogState {
    path: PathBuf,
    state: ForkAwareMutex<LogState>,
    /// Held during a sync, and acquired before `state`. With two simultaneous syncs, one could miss the other's error.
    sync_lock: Mutex<()>,
    /// Id of the process that created this state. A forked child skips `sync_lock`, because the thread that held it may not exist there.
    process: u32,
    /// Signals the thread that a change must be synced, or that the log is dropped.
    wake_up: Condvar,
}

#[derive(Debug)]
struct LogState {
    log: Log,
    has_thread: bool,
    /// Whether the sync thread is asleep until the next change.
    is_idle: bool,
    is_closing: bool,
}

impl SyncedLogState {
    fn lock(&self) -> Result<MutexGuard<'_, LogState>, StorageError> {
        self.state.lock().map_err(|_| StorageError::locked_at_fork(&self.path))
    }

    /// Sync pending changes until the log is dropped. After a failure, the next append returns an error. Others can append during a sync.
    fn run_sync_thread(&self) -> Result<(), StorageError> {
        let mut state = self.lock()?;
        while !state.is_closing {
            let Some(due) = state.log.sync_due() else {
                state.is_idle = true;
                state = self.wake_up.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            let wait = due.saturating_duration_since(Instant::now());
            if !wait.is_zero() {
                state = self.wake_up.wait_timeout(state, wait).unwrap_or_else(PoisonError::into_inner).0;
            } else {
                drop(state);
                let _ = self.sync(); // the log records the error
                state = self.lock()?;
            }
        }
        Ok(())
    }

    /// Sync the log to disk. The log's lock is released during the fsync, so that others can append.
    fn sync(&self) -> Result<(), StorageError> {
        let _guard = self.lock_sync();
        let Some(pending) = self.lock()?.log.pending_sync()? else { return Ok(()) };
        let result = pending.file.sync_data();
        self.lock()?.log.finish_sync(&pending, result)
    }

    fn lock_sync(&self) -> Option<MutexGuard<'_, ()>> {
        let is_same_process = self.process == std::process::id();
        is_same_process.then(|| self.sync_lock.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl SharedLog {
    /// Share a log between threads.
    pub fn new(log: Log) -> Self {
        let path = log.path().to_owned();
        let state = ForkAwareMutex::new(LogState { log, has_thread: false, is_idle: false, is_closing: false });
        let (sync_lock, process, wake_up) = (Mutex::new(()), std::process::id(), Condvar::new());
        Self { shared: Arc::new(SyncedLogState { path, state, sync_lock, process, wake_up }) }
    }

    /// Run `action` with exclusive access to the log.
    pub fn with<R>(&self, action: impl FnOnce(&mut Log) -> Result<R, StorageError>) -> Result<R, StorageError> {
        let mut state = self.shared.lock()?;
        let result = action(&mut state.log);
        if state.log.sync_due().is_some() {
            if !state.has_thread {
                state.has_thread = self.spawn().is_ok(); // without a thread, `append` still syncs after the interval
            } else if std::mem::take(&mut state.is_idle) {
                self.shared.wake_up.notify_one();
            }
        }
        result
    }

    /// Sync the log like [`Log::sync`], while others can append.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.shared.sync()
    }

    /// Close the log like [`Log::close`], after a running sync.
    pub fn close(&self) -> Result<(), StorageError> {
        let _guard = self.shared.lock_sync();
        self.shared.lock().map_or(Ok(()), |mut state| state.log.close()) // if locked at a fork, the log is the parent's
    }

    fn spawn(&self) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        thread::Builder::new().name("palaver-sync".to_owned()).spawn(move || shared.run_sync_thread())?;
        Ok(())
    }
}

impl Drop for SharedLog {
    fn drop(&mut self) {
        let Ok(mut state) = self.shared.lock() else { return };
        state.is_closing = true;
        let _ = state.log.close(); // no one is left to report an error to
        self.shared.wake_up.notify_one();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::*;
    use crate::SyncPolicy;

    struct Scratch(PathBuf);

    impl Scratch {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("palaver-{name}-{}", std::process::id()));
            std::fs::create_dir_all(&path).unwrap();
            Self(path)
        }

        fn log(&self, interval: Duration) -> SharedLog {
            SharedLog::new(Log::open(&self.0.join("log"), SyncPolicy::Interval, interval, 1, 1).unwrap().0)
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    #[test]
    fn wal_syncs_the_last_change_of_a_burst_to_disk_without_a_further_write() {
        let scratch = Scratch::new("burst");
        let log = scratch.log(Duration::from_millis(20));
        for burst in 0..3 {
            log.with(|log| log.append(&[b"one"], 0)).unwrap();
            log.with(|log| log.append(&[b"the last of the burst"], 0)).unwrap();
            let give_up = Instant::now() + Duration::from_secs(60);
            while !log.with(|log| Ok(log.is_synced())).unwrap() {
                assert!(Instant::now() < give_up, "burst {burst} was never synced");
                thread::sleep(Duration::from_millis(1));
            }
        }
    }

    #[test]
    fn a_dropped_wal_handle_can_be_reopened_immediately_with_all_changes() {
        let scratch = Scratch::new("dropped");
        let log = scratch.log(Duration::from_secs(3_600));
        log.with(|log| log.append(&[b"one"], 0)).unwrap();
        assert!(!log.with(|log| Ok(log.is_synced())).unwrap());
        drop(log);
        let again = scratch.log(Duration::from_secs(3_600));
        assert_eq!(again.with(|log| Ok(log.next_seq())).unwrap(), 2);
    }
}
