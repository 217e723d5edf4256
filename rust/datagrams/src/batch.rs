//! Outgoing datagrams, sent with one `sendmmsg`. Datagrams of equal size for one receiver form one message (UDP GSO).

use std::io::{self, ErrorKind, IoSlice};
use std::mem;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::os::fd::RawFd;

use palaver_platform::{MessageHeader, send_messages};
use socket2::SockAddr;

use crate::OutgoingDatagram;
use crate::control::ControlMessages;

/// Maximum number of datagrams in one message. Newer kernels accept 128 (`UDP_MAX_SEGMENTS`).
const MAX_SEGMENTS: usize = 64;
/// Maximum size of one message in bytes, which is the largest UDP payload over IPv4.
const MAX_MESSAGE_BYTES: usize = 65_507;

/// Datagrams to send, grouped into messages for the kernel.
pub(crate) struct SendmmsgBatch<'a> {
    payloads: Vec<IoSlice<'a>>,
    messages: Vec<SegmentedMessage>,
    is_ipv6: bool,
    /// Whether a message may contain several datagrams. `send` clears the flag if a network device cannot segment messages.
    pub(crate) can_segment: bool,
}

/// One `sendmmsg` message: consecutive datagrams with the same addresses. All have the same size, but the last one may be smaller.
#[derive(Clone)]
struct SegmentedMessage {
    from: Option<IpAddr>,
    to: SocketAddr,
    /// Positions of the datagrams in `SendmmsgBatch::payloads`.
    payloads: Range<usize>,
}

impl<'a> SendmmsgBatch<'a> {
    pub(crate) fn new(capacity: usize, is_ipv6: bool, can_segment: bool) -> Self {
        Self { payloads: Vec::with_capacity(capacity), messages: Vec::with_capacity(capacity), is_ipv6, can_segment }
    }

    pub(crate) fn push(&mut self, OutgoingDatagram { from, to, bytes }: OutgoingDatagram<'a>) {
        let index = self.payloads.len();
        match self.messages.last_mut() {
            Some(last)
                if self.can_segment
                    && (last.from, last.to) == (from, to)
                    && can_append(&self.payloads[last.payloads.clone()], bytes.len()) =>
            {
                last.payloads.end += 1;
            }
            _ => self.messages.push(SegmentedMessage { from, to, payloads: index..index + 1 }),
        }
        self.payloads.push(IoSlice::new(bytes));
    }

    /// Send all datagrams. Return how many the kernel refused.
    pub(crate) fn send(&mut self, socket: RawFd) -> usize {
        let messages = mem::take(&mut self.messages);
        self.send_messages(socket, &messages)
    }

    fn send_messages(&mut self, socket: RawFd, messages: &[SegmentedMessage]) -> usize {
        let mut extras: Vec<(SockAddr, ControlMessages)> =
            messages.iter().map(|message| (message.to.into(), self.control_for(message))).collect();
        let mut headers: Vec<MessageHeader> = (messages.iter().zip(&mut extras))
            .map(|(message, (to, control))| header(to, control, &self.payloads[message.payloads.clone()]))
            .collect();
        let (mut done, mut refused) = (0, 0);
        while done < headers.len() {
            let rest = &mut headers[done..];
            // SAFETY: the headers point into `extras` and `self.payloads`, and both stay unchanged until this function returns.
            let error = match unsafe { send_messages(socket, rest) } {
                Ok(sent) => {
                    done += sent.max(1);
                    continue;
                }
                Err(error) => error,
            };
            match error.kind() {
                ErrorKind::Interrupted => {}
                ErrorKind::WouldBlock => {
                    return refused + messages[done..].iter().map(|message| message.payloads.len()).sum::<usize>();
                }
                _ => {
                    refused += self.retry(socket, &messages[done], &error); // an error concerns the first message only
                    done += 1;
                }
            }
        }
        refused
    }

    /// Resend a refused message without GSO, or else without its source address. Return how many datagrams the kernel still refused.
    fn retry(&mut self, socket: RawFd, message: &SegmentedMessage, error: &io::Error) -> usize {
        if message.payloads.len() > 1 {
            // EIO means that the device has no checksum offload. Other errors, such as a small MTU, concern one route only.
            self.can_segment &= error.raw_os_error() != Some(libc::EIO);
            let single = |index| SegmentedMessage { payloads: index..index + 1, ..*message };
            self.send_messages(socket, &message.payloads.clone().map(single).collect::<Vec<_>>())
        } else if message.from.is_some() {
            // The host may have lost the local address.
            self.send_messages(socket, &[SegmentedMessage { from: None, ..message.clone() }])
        } else {
            1
        }
    }

    fn control_for(&self, message: &SegmentedMessage) -> ControlMessages {
        let mut control = ControlMessages::EMPTY;
        if let Some(from) = message.from {
            control.add_source(from, self.is_ipv6);
        }
        if message.payloads.len() > 1 {
            control.add_segment_size(self.payloads[message.payloads.start].len() as u16);
        }
        control
    }
}

/// Return whether a datagram of `size` bytes can follow `payloads` in one UDP GSO message.
fn can_append(payloads: &[IoSlice<'_>], size: usize) -> bool {
    let (segment, count) = (payloads[0].len(), payloads.len());
    payloads[count - 1].len() == segment
        && (1..=segment).contains(&size)
        && count < MAX_SEGMENTS
        && count * segment + size <= MAX_MESSAGE_BYTES
}

/// Create the `sendmmsg` header of a message. The header points into all three arguments, which must outlive it.
fn header(to: &SockAddr, control: &mut ControlMessages, payloads: &[IoSlice<'_>]) -> MessageHeader {
    // SAFETY: a zeroed MessageHeader is valid.
    let mut header: MessageHeader = unsafe { mem::zeroed() };
    header.msg_hdr.msg_name = to.as_ptr().cast_mut().cast();
    header.msg_hdr.msg_namelen = to.len();
    header.msg_hdr.msg_iov = payloads.as_ptr().cast_mut().cast(); // an IoSlice has the layout of an iovec
    header.msg_hdr.msg_iovlen = payloads.len() as _;
    header.msg_hdr.msg_control = control.bytes.as_mut_ptr().cast();
    header.msg_hdr.msg_controllen = control.length as _;
    header
}
