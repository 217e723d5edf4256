//! State directory of a node, with the membership snapshot and the highest reserved incarnation number.

use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use palaver_gossip::{Error, SavedState, ceiling_for, decode_ceiling, encode_ceiling};

use crate::file_lock::{FileLock, in_use};
use crate::files::{self, StorageError, with_path};
use crate::unreadable::{quarantine_path, refuse_newer};

/// Names of the latest membership snapshot and of the one before it.
const SNAPSHOTS: [&str; 2] = ["state", "state.previous"];

/// Directory with the saved state, locked for this process.
#[derive(Debug)]
pub struct StateDirectory {
    directory: PathBuf,
    ceiling: Option<u64>,
    lock: Option<FileLock>,
}

impl StateDirectory {
    /// Open and lock the directory. Create it if necessary.
    pub fn open(directory: PathBuf) -> Result<Self, StorageError> {
        if directory.as_os_str().is_empty() {
            return Err(Error::Path.into()); // any other path names a directory, including "." and "/"
        }
        let directory = with_path(&directory, std::path::absolute(&directory))?; // stays valid after a chdir
        with_path(&directory, std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory))?;
        let lock = FileLock::acquire(&directory.join("lock"))?;
        let mut store = Self { directory, ceiling: None, lock: Some(lock) };
        store.read_ceiling()?;
        Ok(store)
    }

    fn read_ceiling(&mut self) -> Result<(), StorageError> {
        self.ceiling = files::read(&self.path("incarnation"))?.map(|file| decode_ceiling(&file)).transpose()?;
        Ok(())
    }

    /// Take over the directory if this process has inherited it by a fork. Fails until the parent has closed the directory or ended.
    /// Callers that may be forked call this before each change.
    pub fn claim(&mut self) -> Result<(), StorageError> {
        let Some(lock) = self.lock.as_mut().filter(|lock| lock.is_inherited()) else { return Ok(()) };
        if !lock.claim()? {
            return Err(in_use(&self.directory, "this process was forked, and another one still has it open").into());
        }
        self.read_ceiling().inspect_err(|_| self.close()) // the parent may have reserved more since the fork
    }

    fn check_open(&self) -> Result<(), StorageError> {
        if self.lock.is_some() { Ok(()) } else { Err(StorageError::Broken(self.directory.clone())) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Save a membership snapshot durably, and keep the previous snapshot as a fallback.
    pub fn save(&self, state: &SavedState) -> Result<(), StorageError> {
        self.check_open()?;
        let [current, previous] = SNAPSHOTS.map(|name| self.path(name));
        let prepared = files::prepare(&current, &state.encode())?; // a full disk ends it here, before anything has changed
        self.quarantine_damaged()?;
        if with_path(&current, current.try_exists())? {
            files::rename(&current, &previous)?; // after a crash from here on, the previous view is loaded
        }
        prepared.commit()?;
        Ok(())
    }

    /// Rename each damaged snapshot to `NAME.corrupt-N`, so that no later snapshot replaces it. Fails for a snapshot of a newer format.
    pub fn quarantine_damaged(&self) -> Result<(), StorageError> {
        for name in SNAPSHOTS {
            if let Some(Err(_)) = self.read_snapshot(name)? {
                let path = self.path(name);
                files::rename(&path, &quarantine_path(&path))?;
            }
        }
        Ok(())
    }

    /// Return the result of decoding a snapshot, or None if the file does not exist. Fails for a snapshot of a newer format.
    fn read_snapshot(&self, name: &str) -> Result<Option<Result<SavedState, Error>>, StorageError> {
        let path = self.path(name);
        let Some(bytes) = files::read(&path)? else { return Ok(None) };
        let decoded = SavedState::decode(&bytes);
        if decoded.is_err() {
            let sample = SavedState { snapshot: Vec::new(), seq: 0 }.encode();
            refuse_newer(&path, &bytes, &sample, |file| SavedState::decode(file).is_ok())?;
        }
        Ok(Some(decoded))
    }

    /// Return the saved membership snapshot, and whether it is the previous snapshot because the latest is damaged or missing.
    pub fn load(&self) -> Result<Option<(SavedState, bool)>, StorageError> {
        let mut damaged = None;
        for (name, is_previous) in SNAPSHOTS.into_iter().zip([false, true]) {
            match self.read_snapshot(name)? {
                Some(Ok(state)) => return Ok(Some((state, is_previous))),
                Some(Err(error)) => damaged = Some(error),
                None => {}
            }
        }
        damaged.map_or(Ok(None), |error| Err(error.into()))
    }

    /// Return the highest reserved incarnation.
    pub fn ceiling(&self) -> Option<u64> {
        self.ceiling
    }

    /// Unlock the directory. Later writes fail.
    pub fn close(&mut self) {
        self.lock = None;
    }

    /// Persist `ceiling` as the highest incarnation number that the node may use.
    pub fn reserve(&mut self, ceiling: u64) -> Result<(), StorageError> {
        self.check_open()?;
        files::replace(&self.path("incarnation"), &encode_ceiling(ceiling))?;
        self.ceiling = Some(ceiling);
        Ok(())
    }

    /// Make sure that `incarnation` is reserved on disk before it is used. Writes once per 1,024 incarnations.
    pub fn ensure_reserved(&mut self, incarnation: u64) -> Result<(), StorageError> {
        self.check_open()?;
        ceiling_for(incarnation, self.ceiling)?.map_or(Ok(()), |ceiling| self.reserve(ceiling))
    }
}
