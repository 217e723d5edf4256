//! Dict that a property returns again and again, although each reader sees it as a new dict of its own.

use std::ffi::{CStr, c_int, c_void};
use std::mem::transmute;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use pyo3::ffi::PyObject;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyDict;

/// Number of changes that the program has made to any reused dict. Such changes are rare, so each one invalidates all these dicts.
static PROGRAM_CHANGES: AtomicU64 = AtomicU64::new(0);
static WATCHER: PyOnceLock<Option<DictWatcher>> = PyOnceLock::new();
/// Value of `PyDict_EVENT_DEALLOCATED`.
const DEALLOCATED: c_int = 5;

type Callback = extern "C" fn(c_int, *mut PyObject, *mut PyObject, *mut PyObject) -> c_int;
type AddWatcher = unsafe extern "C" fn(Callback) -> c_int;
type SetWatch = unsafe extern "C" fn(c_int, *mut PyObject) -> c_int;

extern "C" fn count_change(event: c_int, _dict: *mut PyObject, _key: *mut PyObject, _value: *mut PyObject) -> c_int {
    PROGRAM_CHANGES.fetch_add(u64::from(event != DEALLOCATED), Relaxed);
    0
}

/// Dict watcher of CPython. Its functions are public, but not in the stable ABI, so the library must also load without them.
struct DictWatcher {
    id: c_int,
    watch: SetWatch,
    unwatch: SetWatch,
}

impl DictWatcher {
    /// Register the watcher. Return None if the interpreter has no watchers, or none left.
    fn add(py: Python<'_>) -> Option<Self> {
        // SAFETY: the name is a C string.
        let find = |name: &CStr| unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
        // SAFETY: each address is null or that of the function with the documented signature, and the thread is attached.
        unsafe {
            let watch = transmute::<*mut c_void, Option<SetWatch>>(find(c"PyDict_Watch"))?;
            let unwatch = transmute::<*mut c_void, Option<SetWatch>>(find(c"PyDict_Unwatch"))?;
            let id = transmute::<*mut c_void, Option<AddWatcher>>(find(c"PyDict_AddWatcher"))?(count_change);
            PyErr::take(py).is_none().then_some(Self { id, watch, unwatch })
        }
    }

    fn set(&self, dict: &Bound<'_, PyDict>, is_watched: bool) {
        // SAFETY: the thread is attached. The call cannot fail, because the id is registered and the object is a dict.
        unsafe { (if is_watched { self.watch } else { self.unwatch })(self.id, dict.as_ptr()) };
    }
}

/// Plain dict that its owner keeps, to return it again if the program has neither changed it nor still refers to it.
pub(crate) struct ReusedDict {
    dict: Py<PyDict>,
    /// [`PROGRAM_CHANGES`] when the owner last wrote the dict.
    program_changes: u64,
}

impl ReusedDict {
    /// Return whether dicts can be reused. The first call can release the GIL.
    pub(crate) fn is_supported(py: Python<'_>) -> bool {
        WATCHER.get_or_init(py, || DictWatcher::add(py)).is_some()
    }

    /// Keep a dict. Return None unless [`Self::is_supported`] has returned true.
    pub(crate) fn keep(dict: &Bound<'_, PyDict>) -> Option<Self> {
        WATCHER.get(dict.py())?.as_ref()?.set(dict, true);
        Some(Self { dict: dict.clone().unbind(), program_changes: PROGRAM_CHANGES.load(Relaxed) })
    }

    /// Return whether the dict still has the items that its owner wrote.
    fn is_intact(&self) -> bool {
        self.program_changes == PROGRAM_CHANGES.load(Relaxed)
    }

    /// Return the dict if it is intact, and the program does not refer to it.
    #[inline]
    #[expect(deprecated, reason = "the replacement of `get_refcnt` needs unsafe code")]
    pub(crate) fn unused<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyDict>> {
        (self.is_intact() && self.dict.get_refcnt(py) == 1).then(|| self.dict.bind(py).clone())
    }

    /// Return the dict for its owner to write to: a copy if the program still refers to the dict, and None if it is not intact.
    pub(crate) fn for_writing<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
        if let Some(Some(watcher)) = WATCHER.get(py) {
            watcher.set(self.dict.bind(py), false);
        }
        self.is_intact().then(|| self.unused(py).map_or_else(|| self.dict.bind(py).copy(), Ok)).transpose()
    }
}
