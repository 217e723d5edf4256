//! Handling of files that this release cannot read: those of a newer format are refused, and damaged ones are kept as `NAME.corrupt-N`.

use std::path::{Path, PathBuf};

use crate::files::{FileError, with_suffix};

/// Offset of the format version in a log or a snapshot. The bytes before it name the kind of the file.
const VERSION_AT: usize = 7;

/// Fail if the undecodable file `bytes` has a higher format version than `sample`, a file of the same kind in this release's format.
///
/// A file that `is_valid` accepts with this release's version is not newer: its checksum shows that the version byte is damaged.
pub(crate) fn refuse_newer(
    path: &Path,
    bytes: &[u8],
    sample: &[u8],
    is_valid: impl Fn(&[u8]) -> bool,
) -> Result<(), FileError> {
    let supported = sample[VERSION_AT];
    let Some(&found) = bytes.get(VERSION_AT) else { return Ok(()) };
    if found <= supported || bytes[..VERSION_AT] != sample[..VERSION_AT] {
        return Ok(());
    }
    let mut repaired = bytes.to_vec();
    repaired[VERSION_AT] = supported;
    if is_valid(&repaired) {
        return Ok(());
    }
    let reason = format!(
        "the file was written by a newer release of palaver (format {found}, and this release reads up to {supported}): run that \
         release, or move the file away to start without it"
    );
    Err(FileError { errno: 0, reason, path: path.to_owned() })
}

/// Return the first unused name of the form `<path>.corrupt-N`.
pub(crate) fn quarantine_path(path: &Path) -> PathBuf {
    let free = (1_u32..).map(|n| with_suffix(path, &format!("corrupt-{n}"))).find(|name| !name.exists());
    free.expect("a directory has fewer than 2^32 files")
}
