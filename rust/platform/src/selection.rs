//! Choice between the calls of Linux and the fallbacks.

use std::sync::LazyLock;

/// Return whether the calls of Linux are used. Tests select the fallbacks by a variable, so that they need no second build.
pub(crate) fn is_linux() -> bool {
    static IS_LINUX: LazyLock<bool> =
        LazyLock::new(|| cfg!(target_os = "linux") && std::env::var_os("_PALAVER_POSIX_ONLY").is_none());
    *IS_LINUX
}
