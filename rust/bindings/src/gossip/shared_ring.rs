//! Byte stream in shared memory from one process to another, which wakes its reader only on request.
//!
//! Written bytes stay readable after the writer's process has ended. Positions count the bytes since the start of the stream.

use std::io;
use std::os::fd::{BorrowedFd, OwnedFd, RawFd};
use std::ptr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use pyo3::buffer::PyBuffer;

/// Start of the shared memory, which is all zeros at first. The data follows.
#[repr(C)]
struct Header {
    written: AtomicU64,
    read: AtomicU64,
    /// Position of the first byte of the memory. It moves whenever the ring is empty, so that most pages are never touched.
    base: AtomicU64,
    /// One more than the number of bytes that the writer had sent another way before it used the ring; 0 until then.
    preceding: AtomicU64,
    /// 1 if the reader has been woken and has not read yet.
    is_woken: AtomicU64,
}

/// One end of a ring: its mapped memory, and the eventfd that the reader polls. There must be one writer and one reader.
pub(crate) struct SharedRing {
    memory: PyBuffer<u8>,
    bell: OwnedFd,
}

impl SharedRing {
    /// Use a memory mapping, and a duplicate of the eventfd `bell`.
    pub(crate) fn new(memory: PyBuffer<u8>, bell: RawFd) -> io::Result<Self> {
        let is_aligned = memory.buf_ptr().cast::<Header>().is_aligned();
        let has_space = memory.len_bytes() > size_of::<Header>();
        if memory.readonly() || !memory.is_c_contiguous() || !is_aligned || !has_space || bell < 0 {
            return Err(io::Error::other("a ring needs a writable memory mapping and an eventfd"));
        }
        // SAFETY: the descriptor is only duplicated, which fails with EBADF if it is not open.
        Ok(Self { memory, bell: unsafe { BorrowedFd::borrow_raw(bell) }.try_clone_to_owned()? })
    }

    fn header(&self) -> &Header {
        // SAFETY: `new` has checked size and alignment, `memory` keeps the mapping, and both processes access the header atomically.
        unsafe { &*self.memory.buf_ptr().cast() }
    }

    fn capacity(&self) -> usize {
        self.memory.len_bytes() - size_of::<Header>()
    }

    /// Return the address of a position, and the size of the memory from there to its end.
    fn locate(&self, position: u64) -> (*mut u8, usize) {
        let offset = (position.wrapping_sub(self.header().base.load(SeqCst)) % self.capacity() as u64) as usize;
        (self.memory.buf_ptr().cast::<u8>().wrapping_add(size_of::<Header>() + offset), self.capacity() - offset)
    }

    /// Return the number of bytes that the reader has not read yet.
    pub(crate) fn unread(&self) -> usize {
        let header = self.header();
        (header.written.load(SeqCst).wrapping_sub(header.read.load(SeqCst)) as usize).min(self.capacity())
    }

    /// Return whether the stream continues in the ring for a reader that has received this many bytes in total.
    pub(crate) fn follows(&self, received: u64) -> bool {
        self.header().preceding.load(SeqCst).checked_sub(1).is_some_and(|preceding| preceding <= received)
    }

    /// Tell the reader that the stream continues in the ring after this many bytes.
    pub(crate) fn begin(&self, preceding: u64) {
        self.header().preceding.store(preceding + 1, SeqCst);
    }

    /// Append a first part of `bytes`, and return its size, which is 0 if the ring is full.
    pub(crate) fn write(&self, bytes: &[u8]) -> usize {
        let (header, unread) = (self.header(), self.unread());
        let written = header.written.load(SeqCst);
        if unread == 0 {
            header.base.store(written, SeqCst); // the reader only uses the base while there is unread data
        }
        let (address, contiguous) = self.locate(written);
        let size = bytes.len().min(self.capacity() - unread).min(contiguous);
        // SAFETY: the range is inside the mapping, and the reader does not access it before `written` includes it.
        unsafe { ptr::copy_nonoverlapping(bytes.as_ptr(), address, size) };
        header.written.store(written.wrapping_add(size as u64), SeqCst);
        size
    }

    /// Move unread bytes into `buffer`, and return their number. The writer may wake the reader again from now on.
    pub(crate) fn read(&self, buffer: &mut [u8]) -> usize {
        let header = self.header();
        header.is_woken.store(0, SeqCst);
        let (total, mut copied) = (self.unread().min(buffer.len()), 0);
        let position = header.read.load(SeqCst);
        while copied < total {
            let (address, contiguous) = self.locate(position.wrapping_add(copied as u64));
            let size = contiguous.min(total - copied);
            // SAFETY: the range is inside the mapping, and the writer does not access it before `read` has passed it.
            unsafe { ptr::copy_nonoverlapping(address, buffer[copied..].as_mut_ptr(), size) };
            copied += size;
        }
        header.read.store(position.wrapping_add(total as u64), SeqCst);
        total
    }

    /// Make the eventfd readable, unless the reader has been woken already.
    pub(crate) fn wake_reader(&self) {
        if self.header().is_woken.swap(1, SeqCst) == 0 {
            let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes()); // only fails if the counter is about to overflow
        }
    }
}
