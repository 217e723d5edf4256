//! File operations for durable state, each with its fsync. Only the owner can read the files.

use std::fmt;
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use palaver_gossip::Error;
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::Errno;

use crate::file_lock::in_use;

/// Error of a file operation.
#[derive(Debug, Clone)]
pub struct FileError {
    /// Error number of the system, or 0 if there is none.
    pub errno: i32,
    /// Error message.
    pub reason: String,
    /// Path of the file.
    pub path: PathBuf,
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; nothing was acknowledged", self.path.display(), self.reason)
    }
}

/// Error of the write-ahead log or the state directory.
#[derive(Debug, Clone)]
pub enum StorageError {
    /// I/O error from the operating system.
    File(FileError),
    /// Invalid argument, or invalid content of a file.
    Refused(Error),
    /// The file has been closed, or is unusable: an earlier write or sync has failed, so the content of the disk is unknown.
    Broken(PathBuf),
}

impl From<FileError> for StorageError {
    fn from(error: FileError) -> Self {
        Self::File(error)
    }
}

impl From<Error> for StorageError {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl StorageError {
    /// Return the error of a forked child for a file that a thread of the parent was working on.
    pub fn locked_at_fork(path: &Path) -> Self {
        in_use(path, "another thread was using it when this process was forked").into()
    }

    /// Convert a failed file operation or an unusable file to a `FileError`. Return `Err` for an invalid argument or invalid file content.
    pub fn into_file_error(self) -> Result<FileError, Error> {
        match self {
            Self::File(error) => Ok(error),
            Self::Refused(error) => Err(error),
            Self::Broken(path) => Ok(FileError {
                errno: Errno::BADF.raw_os_error(),
                reason: "it is closed, or unusable after a failed write: open it again".to_owned(),
                path,
            }),
        }
    }
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.clone().into_file_error() {
            Ok(error) => error.fmt(f),
            Err(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for StorageError {}

pub(crate) fn with_path<T>(path: &Path, result: io::Result<T>) -> Result<T, FileError> {
    result.map_err(|error| FileError {
        errno: error.raw_os_error().unwrap_or_default(),
        reason: error.to_string(),
        path: path.to_owned(),
    })
}

/// Open or create a file that only its owner can read, and remove all other permissions. If the system refuses that, group permissions are
/// tolerated, because Kubernetes assigns volumes to a group (fsGroup).
pub(crate) fn open(path: &Path) -> Result<File, FileError> {
    let opened = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path);
    let file = with_path(path, opened)?;
    let others = with_path(path, file.metadata())?.permissions().mode() & 0o077;
    if others != 0 {
        let restricted = file.set_permissions(Permissions::from_mode(0o600));
        if others & 0o007 != 0 {
            with_path(path, restricted)?;
        }
    }
    Ok(file)
}

/// Return the content of a file, or None if it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => with_path(path, Err(error)),
    }
}

/// File that has been written and synced under a temporary name, and still has to be renamed.
pub(crate) struct TemporaryFile {
    path: PathBuf,
    temporary_path: PathBuf,
    file: File,
}

/// Write and sync a new file next to `path`, which is unchanged until `commit`.
pub(crate) fn prepare(path: &Path, bytes: &[u8]) -> Result<TemporaryFile, FileError> {
    let temporary_path = with_suffix(path, "new");
    let file = open(&temporary_path)?;
    with_path(&temporary_path, file.set_len(0).and_then(|()| (&file).write_all(bytes)).and_then(|()| file.sync_all()))?;
    Ok(TemporaryFile { path: path.to_owned(), temporary_path, file })
}

impl TemporaryFile {
    /// Rename the file to its final path. After a failure and a crash, that path may hold either the old or the new file.
    pub(crate) fn commit(self) -> Result<File, FileError> {
        rename(&self.temporary_path, &self.path)?;
        Ok(self.file)
    }
}

/// Replace a file atomically and durably.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<File, FileError> {
    prepare(path, bytes)?.commit()
}

/// Overwrite a file with the `bytes` that it already contains, and sync it.
///
/// After a failed fsync, the system treats pages that it could not write as clean: they can be read, but no later fsync writes them.
/// Writing them again marks them as dirty. A crash or a full disk is harmless here, because the content does not change.
pub(crate) fn rewrite_in_place(path: &Path, bytes: &[u8]) -> Result<File, FileError> {
    let file = open(path)?;
    with_path(path, file.write_all_at(bytes, 0).and_then(|()| file.sync_all()))?;
    Ok(file)
}

/// Make each write append to the current end of the file. If another process has truncated the file, `Log` then detects that.
pub(crate) fn set_append_mode(file: &File) -> io::Result<()> {
    Ok(fcntl_setfl(file, OFlags::APPEND)?)
}

/// Rename a file, and sync the directory.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    with_path(from, std::fs::rename(from, to))?;
    let directory = match to.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    with_path(directory, File::open(directory).and_then(|directory| directory.sync_all()))
}

/// Return the path `name.suffix` in the same directory.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(suffix);
    path.with_file_name(name)
}
