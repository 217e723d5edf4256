//! Incoming datagrams, read with one `recvmmsg`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::fd::RawFd;
use std::{io, mem, ptr};

use libc::{iovec, sockaddr_in, sockaddr_in6};
use palaver_platform::{MessageHeader, receive_messages};

use crate::control::{self, ControlMessages};

/// Maximum number of datagrams that one system call reads.
const CAPACITY: usize = 32;
/// Maximum size of a datagram in bytes. Longer datagrams are truncated.
const MAX_DATAGRAM_BYTES: usize = 2048;

/// A received datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceivedDatagram<'a> {
    /// Address of the sender.
    pub from: SocketAddr,
    /// Local address that the datagram was sent to.
    pub to: IpAddr,
    /// Payload.
    pub bytes: &'a [u8],
}

/// Reusable buffers with the datagrams of the latest `DatagramSocket::receive`.
pub struct Inbox {
    payloads: Vec<[u8; MAX_DATAGRAM_BYTES]>,
    /// Sender, local address and length of each datagram.
    datagrams: Vec<(SocketAddr, IpAddr, usize)>,
}

impl Default for Inbox {
    fn default() -> Self {
        Self { payloads: vec![[0; MAX_DATAGRAM_BYTES]; CAPACITY], datagrams: Vec::with_capacity(CAPACITY) }
    }
}

impl Inbox {
    /// Iterate over the datagrams in the order of their arrival.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = ReceivedDatagram<'_>> {
        let datagrams = self.datagrams.iter().zip(&self.payloads);
        datagrams.map(|(&(from, to, length), payload)| ReceivedDatagram { from, to, bytes: &payload[..length] })
    }

    /// Return whether the socket may have more datagrams, because the inbox had no space left.
    pub fn is_full(&self) -> bool {
        self.datagrams.len() == CAPACITY
    }

    /// Replace the content of the inbox with the next datagrams of a socket. `bound` is the address that the socket is bound to.
    pub(crate) fn fill(&mut self, socket: RawFd, bound: IpAddr) -> io::Result<()> {
        self.datagrams.clear();
        // SAFETY: these C structures are valid with all bytes zero.
        let (mut headers, mut vectors, mut senders): (
            [MessageHeader; CAPACITY],
            [iovec; CAPACITY],
            [sockaddr_in6; CAPACITY],
        ) = unsafe { mem::zeroed() };
        let mut controls = [ControlMessages::EMPTY; CAPACITY];
        let buffers = self.payloads.iter_mut().zip(&mut vectors).zip(senders.iter_mut().zip(&mut controls));
        for (header, ((payload, vector), (sender, control))) in headers.iter_mut().zip(buffers) {
            *vector = iovec { iov_base: payload.as_mut_ptr().cast(), iov_len: payload.len() };
            header.msg_hdr.msg_name = ptr::from_mut(sender).cast();
            header.msg_hdr.msg_namelen = size_of::<sockaddr_in6>() as _;
            header.msg_hdr.msg_iov = vector;
            header.msg_hdr.msg_iovlen = 1;
            header.msg_hdr.msg_control = control.bytes.as_mut_ptr().cast();
            header.msg_hdr.msg_controllen = control.bytes.len() as _;
        }
        // SAFETY: each header points to buffers that have the given lengths and outlive the call.
        let count = unsafe { receive_messages(socket, &mut headers) }?;
        self.datagrams.extend(headers.iter().zip(&senders).take(count).map(|(header, sender)| {
            let to = control::local_address(&header.msg_hdr).unwrap_or(bound);
            (socket_address(sender), to, header.msg_len as usize)
        }));
        Ok(())
    }
}

/// Convert an IPv4 or IPv6 address that the kernel has written.
fn socket_address(address: &sockaddr_in6) -> SocketAddr {
    let port = u16::from_be(address.sin6_port); // at the same offset in both families
    if i32::from(address.sin6_family) == libc::AF_INET6 {
        let ip = Ipv6Addr::from(address.sin6_addr.s6_addr);
        return SocketAddrV6::new(ip, port, address.sin6_flowinfo, address.sin6_scope_id).into();
    }
    // SAFETY: a sockaddr_in is smaller than a sockaddr_in6, has the same alignment, and is valid with any bytes.
    let address = unsafe { &*ptr::from_ref(address).cast::<sockaddr_in>() };
    (Ipv4Addr::from(address.sin_addr.s_addr.to_ne_bytes()), port).into()
}
