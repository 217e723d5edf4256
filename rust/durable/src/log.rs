//! The write-ahead log of palaver-gossip in a file, with syncing and the recovery of damaged logs.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use palaver_gossip::{Error, LogEndState, LogWriter, replay};

use crate::file_lock::{FileLock, in_use};
use crate::files::{self, FileError, StorageError, with_path};
use crate::unreadable::{quarantine_path, refuse_newer};

/// Policy for syncing changes to the disk.
#[derive(Debug, Clone, Copy)]
pub enum SyncPolicy {
    /// Sync before `append` returns.
    Always,
    /// Sync in `append` if a change has been unsynced for the interval. [`crate::SharedLog`] also syncs in the background.
    Interval,
    /// Never sync in `append`; the operating system decides when to write.
    Never,
}

/// Size of a frame's length and checksum in bytes. These bytes are read back to detect another writer.
const FRAME_PREFIX: usize = 8;

/// Maximum size of the buffer that is kept between appends, in bytes.
const MAX_SCRATCH_BYTES: usize = 1 << 20;

/// Write-ahead log file that is open for appending, and locked against other processes.
#[derive(Debug)]
pub struct Log {
    path: PathBuf,
    policy: SyncPolicy,
    interval: Duration,
    writer: LogWriter,
    length: u64,
    /// Offset and first bytes of the latest append, for detecting another writer: two processes can have the log open after a fork.
    latest: Option<(u64, [u8; FRAME_PREFIX])>,
    /// Number of bytes synced to the disk.
    synced: u64,
    /// Time since which a change has been waiting for a sync.
    unsynced_since: Option<Instant>,
    /// Whether an fsync is running. The kernel reports a write error only once, so a concurrent second fsync could miss it.
    is_syncing: bool,
    /// Open file, or None after `close` or after a failure that makes the content uncertain.
    file: Option<Arc<File>>,
    lock: Option<FileLock>,
    scratch: Vec<u8>,
}

impl Log {
    /// Maximum size of one append in bytes, including a 17-byte header for each change: 64 MiB, enough for the membership table of a
    /// million members. An append needs twice its size in memory.
    pub const MAX_BATCH: usize = 64 << 20;

    /// Open a write-ahead log, or create one whose entries are numbered from `first_seq` with a random checksum `salt`. Also return the
    /// damage found in an existing file. A log of a newer format is refused, and stays unchanged.
    pub fn open(
        path: &Path,
        policy: SyncPolicy,
        interval: Duration,
        salt: u64,
        first_seq: u64,
    ) -> Result<(Self, LogDamage), StorageError> {
        if path.file_name().is_none() {
            return Err(Error::Path.into()); // "", "..", "/"
        }
        let path = &with_path(path, std::path::absolute(path))?; // stays valid if the process changes its directory
        let lock = FileLock::acquire(&files::with_suffix(path, "lock"))?;
        let mut damage = LogDamage::default();
        let (writer, bytes) = match files::read(path)? {
            None => Self::empty(salt, first_seq),
            // A new log gets its name only with its header, so an empty file has lost its content, like any damaged one.
            Some(bytes) => match replay(&bytes) {
                Err(_) => {
                    refuse_newer(path, &bytes, &LogWriter::new(salt, first_seq).head(), |log| replay(log).is_ok())?;
                    damage.quarantine(path)?;
                    Self::empty(salt, first_seq)
                }
                Ok(read) => {
                    match read.end {
                        LogEndState::Clean => {}
                        LogEndState::Torn => damage.torn_bytes = bytes.len() - read.valid_bytes,
                        LogEndState::Corrupt => damage.quarantine(path)?,
                    }
                    if read.writer.next_seq() < first_seq {
                        Self::empty(salt, first_seq) // a saved state includes everything in this log
                    } else {
                        (read.writer, bytes[..read.valid_bytes].to_vec())
                    }
                }
            },
        };
        // Always write the file again, because the bytes read may be in the cache only. Identical content is written in place. Otherwise a
        // new file replaces the old one, so that a crash leaves one of the two.
        let file = if files::read(path)?.is_some_and(|old| old == bytes) {
            files::rewrite_in_place(path, &bytes)?
        } else {
            files::replace(path, &bytes)?
        };
        with_path(path, files::set_append_mode(&file))?;
        let log = Self {
            path: path.to_owned(),
            policy,
            interval,
            writer,
            length: bytes.len() as u64,
            latest: None,
            synced: bytes.len() as u64,
            unsynced_since: None,
            is_syncing: false,
            file: Some(Arc::new(file)),
            lock: Some(lock),
            scratch: Vec::new(),
        };
        Ok((log, damage))
    }

    /// Return the path of the log.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Return the sequence number that the next appended change will get.
    pub fn next_seq(&self) -> u64 {
        self.writer.next_seq()
    }

    /// Return the size of the log's header and complete frames, in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Return the log's bytes, for parsing with `replay`. Fails after a failed write or sync has made the log unusable, because readable
    /// bytes may then not be on the disk.
    pub fn read(&self) -> Result<Vec<u8>, StorageError> {
        self.open_file()?;
        let mut bytes = files::read(&self.path)?.unwrap_or_default();
        bytes.truncate(usize::try_from(self.length).unwrap_or(usize::MAX));
        Ok(bytes)
    }

    fn open_file(&self) -> Result<&Arc<File>, StorageError> {
        self.file.as_ref().ok_or_else(|| StorageError::Broken(self.path.clone()))
    }

    /// Check that the log may be changed. A forked child may continue the log unless another process has changed or reopened it.
    fn check_writable(&mut self) -> Result<(), StorageError> {
        self.open_file()?;
        let (Some(file), Some(lock)) = (&self.file, self.lock.as_mut().filter(|lock| lock.is_inherited())) else {
            return Ok(());
        };
        let metadata = with_path(&self.path, file.metadata())?;
        if metadata.len() != self.length || metadata.nlink() == 0 {
            return Err(in_use(&self.path, "another writer has changed the file since this process was forked").into());
        }
        lock.claim()?; // while the parent has the log open, its lock keeps others out
        Ok(())
    }

    fn empty(salt: u64, first_seq: u64) -> (LogWriter, Vec<u8>) {
        let writer = LogWriter::new(salt, first_seq);
        (writer, writer.head().to_vec())
    }

    /// Append all changes with one write. Return the sequence number of the last change in the log, even if `changes` is empty.
    pub fn append<C: AsRef<[u8]>>(&mut self, changes: &[C], kind: u8) -> Result<u64, StorageError> {
        self.check_writable()?;
        let mut writer = self.writer;
        let framed = self.frame(&mut writer, changes, kind);
        let result = framed.and_then(|()| self.write(writer));
        self.scratch.clear();
        self.scratch.shrink_to(MAX_SCRATCH_BYTES);
        result?;
        let now = Instant::now();
        let since = *self.unsynced_since.get_or_insert(now);
        match self.policy {
            SyncPolicy::Always => self.sync()?,
            SyncPolicy::Interval if !self.is_syncing && now.duration_since(since) >= self.interval => self.sync()?,
            SyncPolicy::Interval | SyncPolicy::Never => {}
        }
        Ok(self.writer.next_seq().wrapping_sub(1))
    }

    fn frame<C: AsRef<[u8]>>(&mut self, writer: &mut LogWriter, changes: &[C], kind: u8) -> Result<(), StorageError> {
        for change in changes {
            writer.frame(&mut self.scratch, kind, change.as_ref())?;
            if self.scratch.len() > Self::MAX_BATCH {
                return Err(Error::Batch { max: Self::MAX_BATCH }.into());
            }
        }
        Ok(())
    }

    /// Append the frames in the scratch buffer to the file. `writer` is the copy of the encoder that numbered these frames. The log adopts
    /// that copy only on success, so that a failed write uses up no sequence numbers.
    fn write(&mut self, writer: LogWriter) -> Result<(), StorageError> {
        let mut file: &File = self.open_file()?;
        let written = file.write_all(&self.scratch);
        // A part may have been written. Remove it, so that the next change does not follow an incomplete frame.
        if written.is_err() && file.set_len(self.length).is_err() {
            self.file = None;
        }
        with_path(&self.path, written)?;
        self.latest = self.scratch.first_chunk().map(|mark| (self.length, *mark)).or(self.latest);
        self.length += self.scratch.len() as u64;
        self.writer = writer;
        Ok(())
    }

    /// Return the time for syncing pending changes in the background, early enough that no append has to do it. None if nothing is pending.
    pub(crate) fn sync_due(&self) -> Option<Instant> {
        let waits = self.file.is_some() && matches!(self.policy, SyncPolicy::Interval);
        self.unsynced_since.filter(|_| waits)?.checked_add(self.interval / 2)
    }

    /// Return whether all changes have been synced.
    pub fn is_synced(&self) -> bool {
        self.unsynced_since.is_none()
    }

    /// Sync all changes to the disk. After a failure, the log stays unusable: the system may have dropped the pages, and a second fsync
    /// would report success.
    pub fn sync(&mut self) -> Result<(), StorageError> {
        let Some(pending) = self.pending_sync()? else { return Ok(()) };
        let result = pending.file.sync_data();
        self.finish_sync(&pending, result)
    }

    /// Begin a sync: return the file and length to fsync, or None if nothing is pending. The caller then calls `finish_sync`.
    pub(crate) fn pending_sync(&mut self) -> Result<Option<PendingSync>, StorageError> {
        let file = self.open_file()?;
        let pending = self.unsynced_since.map(|_| PendingSync {
            file: Arc::clone(file),
            length: self.length,
            at: Instant::now(),
        });
        self.is_syncing = pending.is_some();
        Ok(pending)
    }

    /// Record the result of a sync. Changes appended in the meantime are still pending.
    pub(crate) fn finish_sync(&mut self, pending: &PendingSync, result: io::Result<()>) -> Result<(), StorageError> {
        self.is_syncing = false;
        if !self.file.as_ref().is_some_and(|file| Arc::ptr_eq(file, &pending.file)) {
            return Ok(()); // closed, or replaced because a saved state includes its changes
        }
        if let Err(failed) = with_path(&self.path, result.and_then(|()| self.check_unmodified(&pending.file))) {
            self.file = None;
            return Err(failed.into());
        }
        self.synced = self.synced.max(pending.length);
        self.unsynced_since = (self.length > self.synced).then_some(pending.at);
        Ok(())
    }

    /// Check that no other process has removed, truncated or appended to the file. Too slow to be done for each append.
    fn check_unmodified(&self, file: &File) -> io::Result<()> {
        let now = file.metadata()?;
        if now.nlink() == 0 && matches!(self.path.try_exists(), Ok(false)) {
            return Err(io::Error::other("the file was removed"));
        }
        if now.len() < self.length {
            return Err(io::Error::other("the file was truncated"));
        }
        let Some((at, written)) = self.latest else { return Ok(()) };
        let mut found = [0; FRAME_PREFIX];
        file.read_exact_at(&mut found, at)?;
        if found == written { Ok(()) } else { Err(io::Error::other("another writer has changed the file")) }
    }

    /// Replace the log with an empty one, durably. Call this after saving a snapshot that includes all logged changes.
    pub fn reset(&mut self, salt: u64) -> Result<(), StorageError> {
        self.check_writable()?;
        let (writer, bytes) = Self::empty(salt, self.writer.next_seq());
        let fresh = files::prepare(&self.path, &bytes)?; // until here, the log is unchanged
        // From here on, the old file may have no name, so nothing may be appended to it after a failure.
        self.file = None;
        let file = fresh.commit()?;
        with_path(&self.path, files::set_append_mode(&file))?;
        (self.writer, self.length, self.synced) = (writer, bytes.len() as u64, bytes.len() as u64);
        (self.latest, self.unsynced_since, self.file) = (None, None, Some(Arc::new(file)));
        Ok(())
    }

    /// Sync, close and unlock the log.
    pub fn close(&mut self) -> Result<(), StorageError> {
        let synced = if self.file.is_some() { self.sync() } else { Ok(()) };
        (self.file, self.lock) = (None, None);
        synced
    }
}

/// File and length of a log at the start of an fsync, which then runs without the log's lock.
pub(crate) struct PendingSync {
    pub(crate) file: Arc<File>,
    length: u64,
    at: Instant,
}

/// Damage found when a log was opened.
#[derive(Debug, Default)]
pub struct LogDamage {
    /// Size of an incomplete frame that was removed, in bytes.
    pub torn_bytes: usize,
    /// Path of the copy of a corrupt log.
    pub quarantined: Option<PathBuf>,
}

impl LogDamage {
    /// Preserve a corrupt log as `<path>.corrupt-N`.
    fn quarantine(&mut self, path: &Path) -> Result<(), FileError> {
        let copy = quarantine_path(path);
        with_path(path, std::fs::hard_link(path, &copy))?; // the damaged file keeps this name when a valid one replaces it
        self.quarantined = Some(copy);
        Ok(())
    }
}
