//! Sender of the message `SteeredSockets` (`palaver/node/worker_handoff.py`), by which sockets move to another worker.

use std::io::IoSlice;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd};

use palaver_platform::send_flags;
use rustix::cmsg_space;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};

use crate::gateway::new_socket::NewSocket;

/// Maximum size of a message that a worker receives, in bytes (`MAX_CLIENT_BYTES`).
const MAX_BYTES: usize = 64 << 10;
/// Maximum number of sockets in a message that a worker receives (`MAX_CLIENTS_PER_TURN`).
const MAX_SOCKETS: usize = 64;

// Markers of MessagePack.
const NIL: u8 = 0xc0;
const BIN_32: u8 = 0xc6;
const STR_32: u8 = 0xdb;
const ARRAY_32: u8 = 0xdd;

/// Send sockets to an inbox, in several messages if necessary, and append each socket to `sent` or `kept`.
///
/// The caller must close the sent sockets without a further write, because no nonce of TLS may be used twice.
pub(super) fn send(
    inbox: BorrowedFd<'_>,
    mut sockets: Vec<NewSocket>,
    sent: &mut Vec<NewSocket>,
    kept: &mut Vec<NewSocket>,
) {
    match encode(&sockets) {
        Some(message) if send_message(inbox, &message, &sockets) => sent.append(&mut sockets),
        None if sockets.len() > 1 => {
            let second_half = sockets.split_off(sockets.len() / 2);
            send(inbox, sockets, sent, kept);
            send(inbox, second_half, sent, kept);
        }
        _ => kept.append(&mut sockets),
    }
}

fn send_message(inbox: BorrowedFd<'_>, message: &[u8], sockets: &[NewSocket]) -> bool {
    let descriptors: Vec<_> = sockets.iter().map(|socket| socket.stream.as_fd()).collect();
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(MAX_SOCKETS))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    ancillary.push(SendAncillaryMessage::ScmRights(&descriptors))
        && sendmsg(inbox, &[IoSlice::new(message)], &mut ancillary, send_flags() | SendFlags::DONTWAIT).is_ok()
}

/// Return the message for the sockets, or None if it exceeds a limit or the TLS session of a socket cannot move.
fn encode(sockets: &[NewSocket]) -> Option<Vec<u8>> {
    if sockets.len() > MAX_SOCKETS {
        return None;
    }
    let mut message = Vec::with_capacity(1024 * sockets.len());
    put_header(&mut message, ARRAY_32, 4);
    put(&mut message, STR_32, b"Steered");
    put_header(&mut message, ARRAY_32, sockets.len());
    for socket in sockets {
        put(&mut message, STR_32, socket.peer.to_string().as_bytes());
    }
    put_header(&mut message, ARRAY_32, sockets.len());
    for socket in sockets {
        let Some(session) = &socket.session else {
            message.push(NIL);
            continue;
        };
        let (state, outgoing) = session.export()?;
        put_header(&mut message, ARRAY_32, 3);
        put(&mut message, BIN_32, &state);
        put(&mut message, BIN_32, &socket.request);
        put(&mut message, BIN_32, &[&socket.unsent, outgoing].concat());
    }
    put_header(&mut message, ARRAY_32, sockets.len());
    for socket in sockets {
        put(&mut message, STR_32, socket.room.as_deref().unwrap_or_default().as_bytes());
    }
    (message.len() <= MAX_BYTES).then_some(message)
}

fn put_header(message: &mut Vec<u8>, marker: u8, size: usize) {
    message.push(marker);
    message.extend_from_slice(&(size as u32).to_be_bytes());
}

fn put(message: &mut Vec<u8>, marker: u8, content: &[u8]) {
    put_header(message, marker, content.len());
    message.extend_from_slice(content);
}
