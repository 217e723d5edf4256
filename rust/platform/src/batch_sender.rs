//! Sending of data to many sockets with one system call.

use std::os::fd::{BorrowedFd, RawFd};

#[cfg(target_os = "linux")]
use io_uring::{IoUring, Probe, opcode, types};
use rustix::net::send;

use crate::sockets::send_flags;

/// Maximum number of socket writes submitted to io_uring at once.
pub const MAX_BATCH: usize = 256;
/// Minimum number of socket writes for which io_uring is faster than separate system calls.
#[cfg(target_os = "linux")]
const MIN_RING_WRITES: usize = 4;

/// Data for one socket, which is written as far as possible without blocking.
pub struct SocketWrite<'a> {
    /// Socket, which must be open.
    pub descriptor: RawFd,
    /// Data to write.
    pub bytes: &'a [u8],
    /// Number of bytes accepted by the socket, or 0 after an error. `None` before the attempt.
    pub sent: Option<usize>,
}

/// Sender that uses io_uring(7), or `send` if the kernel, a container's seccomp profile or a limit forbids that.
#[derive(Default)]
pub struct BatchSender {
    /// Ring, or None if it is not available. Created by the first batch that is large enough for io_uring.
    #[cfg(target_os = "linux")]
    ring: std::sync::OnceLock<Option<Box<IoUring>>>,
}

impl BatchSender {
    /// Send to at most [`MAX_BATCH`] sockets.
    pub fn send(&mut self, writes: &mut [SocketWrite<'_>]) {
        #[cfg(target_os = "linux")]
        if writes.len() >= MIN_RING_WRITES && crate::selection::is_linux() {
            self.ring.get_or_init(|| create_ring().map(Box::new));
            if let Some(ring) = self.ring.get_mut() {
                ring.take_if(|ring| !send_with_ring(ring, writes)); // dropping the ring cancels operations that have not started
            }
        }
        writes.iter_mut().filter(|write| write.sent.is_none()).for_each(SocketWrite::send);
    }
}

impl SocketWrite<'_> {
    fn send(&mut self) {
        // SAFETY: the creator of this value ensures that the descriptor is open. An invalid one would only cause EBADF.
        let socket = unsafe { BorrowedFd::borrow_raw(self.descriptor) };
        self.sent = Some(send(socket, self.bytes, send_flags()).unwrap_or(0));
    }
}

/// Return a ring, or None if the kernel has no io_uring or does not support `send` with it (before Linux 5.6).
#[cfg(target_os = "linux")]
fn create_ring() -> Option<IoUring> {
    let ring = IoUring::new(MAX_BATCH as u32).ok()?;
    let mut probe = Probe::new();
    ring.submitter().register_probe(&mut probe).ok()?;
    probe.is_supported(opcode::Send::CODE).then_some(ring)
}

/// Submit all writes to io_uring, and collect their results. Return false if some writes were not attempted.
#[cfg(target_os = "linux")]
fn send_with_ring(ring: &mut IoUring, writes: &mut [SocketWrite<'_>]) -> bool {
    for (index, write) in writes.iter().enumerate() {
        let entry = opcode::Send::new(types::Fd(write.descriptor), write.bytes.as_ptr(), write.bytes.len() as u32)
            .flags(send_flags().bits() as i32)
            .build()
            .user_data(index as u64);
        // SAFETY: the bytes outlive this call, and the kernel does not use them afterwards: with MSG_DONTWAIT, `send` completes during its
        // submission, and operations that have not started are cancelled with the ring.
        if unsafe { ring.submission().push(&entry) }.is_err() {
            return false;
        }
    }
    let mut missing = writes.len();
    while missing > 0 {
        let _ = ring.submit(); // the completions show how many were submitted
        let before = missing;
        for completed in ring.completion() {
            writes[completed.user_data() as usize].sent = Some(completed.result().try_into().unwrap_or(0));
            missing -= 1;
        }
        if missing == before {
            return false;
        }
    }
    true
}
