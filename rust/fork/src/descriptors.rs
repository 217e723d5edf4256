//! Descriptors that a forked child does not keep open, by means of `pthread_atfork` handlers.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::mem::ManuallyDrop;
use std::ops::{Deref, DerefMut};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, Once, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Maximum time that `fork` waits in the parent until the child has released the descriptors, in milliseconds. Only a child that is
/// stopped, as by a debugger, takes this long.
const RELEASE_TIMEOUT_MS: i32 = 5_000;

/// Number of forks between the process that installed the handlers and this one.
static GENERATION: AtomicU64 = AtomicU64::new(0);
/// Lock that is shared while a descriptor is opened or closed, and exclusive during a fork, so that [`DESCRIPTORS`] is exact at a fork.
static FORK_LOCK: RwLock<()> = RwLock::new(());
/// Descriptors of all [`ParentOnly`] objects that this process has opened. Accessed only with [`FORK_LOCK`].
static DESCRIPTORS: Mutex<Vec<RawFd>> = Mutex::new(Vec::new());

thread_local! {
    static PENDING_FORK: Cell<Option<PendingFork>> = const { Cell::new(None) };
}

/// State that the forking thread passes from the handler before a fork to the handlers after the fork.
struct PendingFork {
    lock: RwLockWriteGuard<'static, ()>,
    /// Pipe that the child closes when it has released the descriptors.
    released: Option<(PipeReader, PipeWriter)>,
}

/// Socket, file or other owner of one descriptor that stays with the process that opened it.
///
/// In a forked child, the descriptor refers to `/dev/null` by the time that `fork` returns in either process. The descriptor is replaced
/// instead of closed, so that the child cannot reuse its number while this object exists.
///
/// `T` must not contain another `ParentOnly`, because nested opening or closing would deadlock with a fork.
#[derive(Debug)]
pub struct ParentOnly<T: AsRawFd> {
    owner: ManuallyDrop<T>,
    generation: u64,
}

impl<T: AsRawFd> ParentOnly<T> {
    /// Open a descriptor with `open`. A fork in another thread waits meanwhile.
    pub fn open<E>(open: impl FnOnce() -> Result<T, E>) -> Result<Self, E> {
        let generation = generation();
        let _lock = delay_forks();
        let owner = open()?;
        descriptors().push(owner.as_raw_fd());
        Ok(Self { owner: ManuallyDrop::new(owner), generation })
    }

    /// Return whether this process is a fork of the one that opened the descriptor.
    pub fn is_forked(&self) -> bool {
        self.generation != GENERATION.load(Relaxed)
    }

    /// Return the owner of the descriptor, which later children inherit like any other.
    pub fn into_inner(self) -> T {
        let mut this = ManuallyDrop::new(self);
        let _lock = this.unregister();
        // SAFETY: `this` is neither used nor dropped afterwards.
        unsafe { ManuallyDrop::take(&mut this.owner) }
    }

    /// Remove the descriptor from [`DESCRIPTORS`]. Forks wait until the returned guard is dropped.
    fn unregister(&self) -> RwLockReadGuard<'static, ()> {
        let lock = delay_forks();
        if !self.is_forked() {
            descriptors().retain(|descriptor| *descriptor != self.owner.as_raw_fd());
        }
        lock
    }
}

impl<T: AsRawFd> Drop for ParentOnly<T> {
    fn drop(&mut self) {
        let _lock = self.unregister();
        // SAFETY: `owner` is not used afterwards.
        unsafe { ManuallyDrop::drop(&mut self.owner) }
    }
}

impl<T: AsRawFd> Deref for ParentOnly<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.owner
    }
}

impl<T: AsRawFd> DerefMut for ParentOnly<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.owner
    }
}

/// Return a number that is greater in a forked child than in its parent. The first call installs the handlers.
pub(crate) fn generation() -> u64 {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        // SAFETY: the handlers take no arguments and do not unwind, and Python never unloads an extension module.
        let error = unsafe { libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child)) };
        assert_eq!(error, 0, "no memory for the fork handlers");
    });
    GENERATION.load(Relaxed)
}

fn delay_forks() -> RwLockReadGuard<'static, ()> {
    FORK_LOCK.read().unwrap_or_else(PoisonError::into_inner)
}

fn descriptors() -> MutexGuard<'static, Vec<RawFd>> {
    DESCRIPTORS.lock().unwrap_or_else(PoisonError::into_inner)
}

extern "C" fn before_fork() {
    let lock = FORK_LOCK.write().unwrap_or_else(PoisonError::into_inner);
    let released = if descriptors().is_empty() { None } else { io::pipe().ok() };
    let _ = PENDING_FORK.try_with(|pending| pending.set(Some(PendingFork { lock, released })));
}

/// Wait for the child's handler. Otherwise the parent could close a port and bind it again before the child has first been scheduled.
extern "C" fn in_parent() {
    let Ok(Some(PendingFork { lock, released: Some((reader, writer)) })) = PENDING_FORK.try_with(Cell::take) else {
        return;
    };
    drop(writer); // before the lock, so that no later child inherits it
    drop(lock);
    let mut end = libc::pollfd { fd: reader.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: `end` is one valid `pollfd`.
    while unsafe { libc::poll(&raw mut end, 1, RELEASE_TIMEOUT_MS) } < 0
        && io::Error::last_os_error().kind() == io::ErrorKind::Interrupted
    {}
}

/// Replace the descriptors. Does not allocate, because another thread may have held the allocator's lock.
extern "C" fn in_child() {
    GENERATION.fetch_add(1, Relaxed);
    let Ok(Some(PendingFork { lock: _lock, released })) = PENDING_FORK.try_with(Cell::take) else { return };
    let _writer = released.map(|(_reader, writer)| writer); // closing the reader makes room for /dev/null
    let mut descriptors = descriptors();
    if !descriptors.is_empty()
        && let Ok(null) = File::open("/dev/null")
    {
        for descriptor in descriptors.iter() {
            // SAFETY: a `ParentOnly` owns the descriptor, which stays open.
            unsafe {
                libc::dup2(null.as_raw_fd(), *descriptor);
                libc::fcntl(*descriptor, libc::F_SETFD, libc::FD_CLOEXEC);
            }
        }
        if descriptors.contains(&null.as_raw_fd()) {
            std::mem::forget(null); // the file has got the number of a kqueue, which no child inherits
        }
    }
    descriptors.clear();
}
