//! Socket options, and batches of datagrams.

use std::io;
use std::os::fd::RawFd;
use std::time::{Duration, SystemTime};

use libc::{c_int, c_uint, msghdr};
use rustix::net::SendFlags;

use crate::selection::is_linux;

/// Option and control message of Linux for the size of the datagrams in a message (udp(7)).
pub const UDP_SEGMENT: c_int = 103;
/// Option of Linux for the time that sent data may stay unacknowledged (tcp(7)).
const TCP_USER_TIMEOUT: c_int = 18;
/// Option of Linux for the amount of data that may wait in a socket before its first transmission.
const TCP_NOTSENT_LOWAT: c_int = 25;
/// Option of Linux for a socket's memory counters, and the position of the drops among them (`linux/sock_diag.h`).
const SO_MEMINFO: c_int = 55;
const SK_MEMINFO_DROPS: usize = 8;
/// Request of Linux for the arrival time of the latest packet that was read (socket(7)).
const SIOCGSTAMP: u16 = 0x8906;

/// One message of a batch, with the layout of Linux's `mmsghdr`.
#[repr(C)]
pub struct MessageHeader {
    /// Buffers of the message.
    pub msg_hdr: msghdr,
    /// Number of bytes that were sent or received.
    pub msg_len: c_uint,
}

/// Return the flags for a `send` to a stream that neither blocks nor ends the process. The socket must be non-blocking.
pub fn send_flags() -> SendFlags {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    }
    SendFlags::DONTWAIT
}

/// Set a socket option to a value of the type that the kernel expects for the option.
pub fn set_option<T>(socket: RawFd, level: c_int, option: c_int, value: T) -> io::Result<()> {
    // SAFETY: the value has the given size, and the kernel only reads it.
    let result = unsafe { libc::setsockopt(socket, level, option, (&raw const value).cast(), size_of::<T>() as _) };
    checked(result as isize).map(drop)
}

/// End a TCP connection whose data stay unacknowledged for `timeout`.
pub fn set_write_timeout(socket: RawFd, timeout: Duration) -> io::Result<()> {
    if is_linux() {
        set_option(socket, libc::IPPROTO_TCP, TCP_USER_TIMEOUT, timeout.as_millis() as c_uint)
    } else {
        Ok(())
    }
}

/// Make a TCP socket refuse further data while more than `bytes` wait to be sent for the first time.
pub fn limit_unsent_bytes(socket: RawFd, bytes: c_int) -> io::Result<()> {
    if is_linux() { set_option(socket, libc::IPPROTO_TCP, TCP_NOTSENT_LOWAT, bytes) } else { Ok(()) }
}

/// Return whether the kernel supports UDP GSO. Linux before 4.18 would ignore the segment size and send one large datagram.
pub fn supports_segmentation(socket: RawFd) -> bool {
    is_linux() && set_option::<c_int>(socket, libc::IPPROTO_UDP, UDP_SEGMENT, 0).is_ok() // 0 is the default
}

/// Return the number of datagrams that the kernel has dropped for a socket, mostly because its buffer was full. The number wraps around.
pub fn dropped_datagrams(socket: RawFd) -> Option<u32> {
    let mut counters = [0_u32; SK_MEMINFO_DROPS + 1];
    let mut size = size_of_val(&counters) as libc::socklen_t;
    // SAFETY: the kernel writes at most `size` bytes.
    let mut read =
        || unsafe { libc::getsockopt(socket, libc::SOL_SOCKET, SO_MEMINFO, counters.as_mut_ptr().cast(), &mut size) };
    (is_linux() && read() == 0).then_some(counters[SK_MEMINFO_DROPS])
}

/// Return the arrival time of the latest datagram that was read from a socket. The kernel records these times from the first call on.
pub fn last_arrival(socket: RawFd) -> Option<SystemTime> {
    let mut time: [libc::c_long; 2] = [0; 2];
    // SAFETY: the kernel writes seconds and microseconds, each as a `long`.
    if !is_linux() || unsafe { libc::ioctl(socket, SIOCGSTAMP.into(), time.as_mut_ptr()) } != 0 {
        return None;
    }
    let [seconds, micros] = time.map(|number| u64::try_from(number).ok());
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds?) + Duration::from_micros(micros?))
}

/// Send messages until one fails, and return their number. An error concerns the first message.
///
/// # Safety
/// Each header must point to buffers of the lengths that it names.
pub unsafe fn send_messages(socket: RawFd, headers: &mut [MessageHeader]) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        // SAFETY: the caller guarantees the buffers.
        return checked(unsafe { libc::sendmmsg(socket, headers.as_mut_ptr().cast(), headers.len() as _, 0) } as isize);
    }
    one_by_one(headers, |header| {
        if header.msg_controllen == 0 {
            header.msg_control = std::ptr::null_mut(); // BSD kernels refuse an empty buffer
        }
        // SAFETY: the caller guarantees the buffers.
        unsafe { libc::sendmsg(socket, header, 0) }
    })
}

/// Receive the waiting messages of a non-blocking socket, and return their number.
///
/// # Safety
/// Each header must point to writable buffers of the lengths that it names.
pub unsafe fn receive_messages(socket: RawFd, headers: &mut [MessageHeader]) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if is_linux() {
        let (first, count) = (headers.as_mut_ptr().cast(), headers.len() as _);
        // SAFETY: the caller guarantees the buffers.
        return checked(unsafe { libc::recvmmsg(socket, first, count, 0, std::ptr::null_mut()) } as isize);
    }
    // SAFETY: the caller guarantees the buffers.
    one_by_one(headers, |header| unsafe { libc::recvmsg(socket, header, 0) })
}

fn one_by_one(headers: &mut [MessageHeader], call: impl Fn(&mut msghdr) -> isize) -> io::Result<usize> {
    for (done, header) in headers.iter_mut().enumerate() {
        match checked(call(&mut header.msg_hdr)) {
            Ok(length) => header.msg_len = length as c_uint,
            Err(error) if done == 0 => return Err(error),
            Err(_) => return Ok(done),
        }
    }
    Ok(headers.len())
}

fn checked(result: isize) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}
