//! Socket options and control messages: the local address of a datagram (ip(7), RFC 3542 § 6) and the segment size (udp(7)).

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::RawFd;

use libc::{c_int, cmsghdr, in_addr, in_pktinfo, in6_addr, in6_pktinfo, msghdr};
use palaver_platform::{UDP_SEGMENT, set_option};

/// Buffer size for a local address and a segment size, in bytes.
const CAPACITY: usize = space_for::<in6_pktinfo>() + space_for::<u16>();

/// Enable the control message with the local address for each datagram that a socket receives.
pub(crate) fn report_local_addresses(socket: RawFd, is_ipv6: bool) -> io::Result<()> {
    let (level, option) =
        if is_ipv6 { (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO) } else { (libc::IPPROTO_IP, libc::IP_PKTINFO) };
    set_option(socket, level, option, 1)
}

/// Return the local address in the control messages of `header`, which must be unchanged since recvmmsg.
pub(crate) fn local_address(header: &msghdr) -> Option<IpAddr> {
    // SAFETY: the kernel has written complete control messages, which libc's functions iterate over. Level and type tell the structure of
    // the data.
    unsafe {
        let mut next = libc::CMSG_FIRSTHDR(header);
        while let Some(message) = next.as_ref() {
            let data = libc::CMSG_DATA(next);
            match (message.cmsg_level, message.cmsg_type) {
                (libc::IPPROTO_IP, libc::IP_PKTINFO) => {
                    let info = data.cast::<in_pktinfo>().read_unaligned();
                    // macOS fills in only the destination of the IP header.
                    let local = if info.ipi_spec_dst.s_addr == 0 { info.ipi_addr } else { info.ipi_spec_dst };
                    return Some(Ipv4Addr::from(local.s_addr.to_ne_bytes()).into());
                }
                (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                    let info = data.cast::<in6_pktinfo>().read_unaligned();
                    return Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into());
                }
                _ => next = libc::CMSG_NXTHDR(header, next),
            }
        }
    }
    None
}

/// Buffer for the control messages of one message.
#[repr(C, align(8))] // alignment of a cmsghdr
pub(crate) struct ControlMessages {
    pub(crate) bytes: [u8; CAPACITY],
    /// Length of the control messages written so far, in bytes.
    pub(crate) length: usize,
}

impl ControlMessages {
    pub(crate) const EMPTY: Self = Self { bytes: [0; CAPACITY], length: 0 };

    /// Set the local address to send from. An IPv6 socket needs IPv4 addresses in their IPv6-mapped form.
    pub(crate) fn add_source(&mut self, address: IpAddr, is_ipv6: bool) {
        match address {
            IpAddr::V4(address) if !is_ipv6 => {
                let local = in_addr { s_addr: u32::from_ne_bytes(address.octets()) };
                let info = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: local, ipi_addr: in_addr { s_addr: 0 } };
                self.add(libc::IPPROTO_IP, libc::IP_PKTINFO, info);
            }
            address => {
                let octets = match address {
                    IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
                    IpAddr::V6(address) => address.octets(),
                };
                let info = in6_pktinfo { ipi6_addr: in6_addr { s6_addr: octets }, ipi6_ifindex: 0 };
                self.add(libc::IPPROTO_IPV6, libc::IPV6_PKTINFO, info);
            }
        }
    }

    /// Make the kernel split the message into datagrams of `size` bytes.
    pub(crate) fn add_segment_size(&mut self, size: u16) {
        self.add(libc::IPPROTO_UDP, UDP_SEGMENT, size);
    }

    fn add<T: Copy>(&mut self, level: c_int, kind: c_int, value: T) {
        let message = self.bytes[self.length..][..space_for::<T>()].as_mut_ptr().cast::<cmsghdr>();
        // SAFETY: the slice has space for the header and for `T`. The header is aligned, because CMSG_SPACE includes padding.
        unsafe {
            (*message).cmsg_level = level;
            (*message).cmsg_type = kind;
            (*message).cmsg_len = libc::CMSG_LEN(size_of::<T>() as u32) as _;
            libc::CMSG_DATA(message).cast::<T>().write_unaligned(value);
        }
        self.length += space_for::<T>();
    }
}

/// Return the size of a control message with a value of type `T`, in bytes.
const fn space_for<T>() -> usize {
    // SAFETY: CMSG_SPACE only calculates.
    unsafe { libc::CMSG_SPACE(size_of::<T>() as u32) as usize }
}
