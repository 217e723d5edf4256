//! Exclusive lock on a file, which a forked child holds only after it has claimed the lock.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use palaver_fork::ParentOnly;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use crate::files::{self, FileError, with_path};

/// Lock that is held until it is dropped, at the latest until the process ends. Idle children of the process do not prolong it.
#[derive(Debug)]
pub(crate) struct FileLock {
    path: PathBuf,
    file: ParentOnly<File>,
    /// Modification time of the lock file, which `acquire` sets. A forked child recognizes by it that the lock has changed hands.
    acquired_at: SystemTime,
}

impl FileLock {
    pub(crate) fn acquire(path: &Path) -> Result<Self, FileError> {
        let file = ParentOnly::open(|| files::open(path))?;
        if !try_lock(path, &file)? {
            return Err(in_use(path, "the file is already open elsewhere"));
        }
        let _ = file.set_modified(SystemTime::now()); // fails on a volume of another user, where the lock works nevertheless
        Ok(Self { path: path.to_owned(), acquired_at: modified_at(path, &file)?, file })
    }

    /// Return whether this process has only inherited the object, and does not hold the lock.
    pub(crate) fn is_inherited(&self) -> bool {
        self.file.is_forked()
    }

    /// Take over an inherited lock. Return false while the parent or another of its children holds the lock, and fail if anybody has
    /// acquired the lock anew since the fork.
    pub(crate) fn claim(&mut self) -> Result<bool, FileError> {
        let file = ParentOnly::open(|| files::open(&self.path))?;
        // Checked first, because even a short lock would make the next `acquire` of the rightful owner fail.
        if modified_at(&self.path, &file)? != self.acquired_at {
            return Err(in_use(&self.path, "it has been opened again since this process was forked"));
        }
        let is_locked = try_lock(&self.path, &file)?;
        if is_locked {
            self.file = file;
        }
        Ok(is_locked)
    }
}

fn try_lock(path: &Path, file: &File) -> Result<bool, FileError> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::WOULDBLOCK) => Ok(false),
        result => with_path(path, result.map(|()| true).map_err(io::Error::from)),
    }
}

fn modified_at(path: &Path, file: &File) -> Result<SystemTime, FileError> {
    with_path(path, file.metadata().and_then(|metadata| metadata.modified()))
}

/// Return the error for a file that belongs to another process or thread (EWOULDBLOCK).
pub(crate) fn in_use(path: &Path, reason: &str) -> FileError {
    FileError { errno: Errno::WOULDBLOCK.raw_os_error(), reason: reason.to_owned(), path: path.to_owned() }
}
