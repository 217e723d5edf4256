//! One client's stream: its TLS, the framing of its messages, and its bounded output.

use std::io::{self, ErrorKind, Read};
use std::mem;
use std::os::fd::AsRawFd;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use palaver_fork::ParentOnly;
use palaver_platform::{limit_unsent_bytes, send_flags};
use palaver_turn::{Client, stream_message_size};
use socket2::Socket;

/// Number of unsent bytes from which relayed packets are dropped. The kernel holds as many again. Late media are useless, and loss makes
/// the sender reduce its rate.
const MAX_QUEUE_BYTES: usize = 64 << 10;
/// Number of unsent bytes at which a client that keeps sending requests without reading is disconnected.
const MAX_UNSENT_BYTES: usize = 2 * MAX_QUEUE_BYTES;
/// Amount of output that is written at once, in bytes.
const WRITE_BYTES: usize = 14 << 10;

/// Established TLS session.
pub trait Cipher: Send {
    /// Append the plaintext of all complete records to `plaintext`. Return false if the session has ended or failed.
    fn decrypt(&mut self, received: &[u8], plaintext: &mut Vec<u8>) -> bool;
    /// Append the records that wait to be sent, and those for `plaintext`, to `output`.
    fn encrypt(&mut self, plaintext: &[u8], output: &mut Vec<u8>);
    /// Append `close_notify` to `output`.
    fn close(&mut self, output: &mut Vec<u8>);
}

/// Connection of one client. After an error of any method, the caller must drop it.
pub(crate) struct Stream {
    pub(crate) client: Client,
    /// Whether the client has closed its side, so that reading must continue until it finds the end.
    pub(crate) is_read_closed: bool,
    socket: ParentOnly<Socket>,
    token: Token,
    cipher: Option<Box<dyn Cipher>>,
    /// Plaintext of an incomplete message.
    partial: Vec<u8>,
    /// Bytes that the socket has not accepted. The poll reports a writable socket only while there are some.
    unsent: Vec<u8>,
}

impl Stream {
    pub(crate) fn new(
        registry: &Registry,
        token: Token,
        client: Client,
        socket: ParentOnly<Socket>,
        cipher: Option<Box<dyn Cipher>>,
    ) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        // Both fail for a socket pair.
        let _ = socket.set_tcp_nodelay(true);
        let _ = limit_unsent_bytes(socket.as_raw_fd(), MAX_QUEUE_BYTES as _);
        registry.register(&mut SourceFd(&socket.as_raw_fd()), token, Interest::READABLE)?;
        Ok(Self { client, is_read_closed: false, socket, token, cipher, partial: Vec::new(), unsent: Vec::new() })
    }

    /// Read once into `buffer`, and replace `plaintext` with the input that is not handled yet. Return whether the socket may have more.
    /// `plaintext` is valid even after an error.
    pub(crate) fn read(&mut self, buffer: &mut [u8], plaintext: &mut Vec<u8>) -> io::Result<bool> {
        plaintext.clear();
        plaintext.extend_from_slice(&mem::take(&mut self.partial));
        let size = match (&*self.socket).read(buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(size) => size,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(true),
            Err(error) => return Err(error),
        };
        match &mut self.cipher {
            None => plaintext.extend_from_slice(&buffer[..size]),
            Some(cipher) => cipher.decrypt(&buffer[..size], plaintext).then_some(()).ok_or(ErrorKind::UnexpectedEof)?,
        }
        Ok(size == buffer.len() || self.is_read_closed)
    }

    /// Call `handle` for each complete message in `plaintext`, and keep the rest for the next `read`.
    pub(crate) fn split(&mut self, mut plaintext: &[u8], mut handle: impl FnMut(&Client, &[u8])) -> io::Result<()> {
        while let Some(&start) = plaintext.first_chunk() {
            let size = stream_message_size(start).ok_or(ErrorKind::InvalidData)?;
            let Some((message, rest)) = plaintext.split_at_checked(size) else { break };
            handle(&self.client, message);
            plaintext = rest;
        }
        self.partial = plaintext.to_vec();
        Ok(())
    }

    /// Send messages in as few writes as possible. Return how many relayed packets were dropped because the queue is full.
    ///
    /// `output` is a buffer that all streams share, so that an idle stream has none.
    /// Each message gets a TLS record of its own, because coturn's client reads only the first message of a record.
    pub(crate) fn send<'a>(
        &mut self,
        registry: &Registry,
        messages: impl Iterator<Item = &'a [u8]>,
        output: &mut Vec<u8>,
    ) -> io::Result<usize> {
        let mut dropped = 0;
        output.clear();
        for message in messages {
            if self.unsent.len() >= MAX_QUEUE_BYTES && !is_response(message) {
                dropped += 1;
                continue;
            }
            match &mut self.cipher {
                Some(cipher) => cipher.encrypt(message, output),
                None => output.extend_from_slice(message),
            }
            if output.len() >= WRITE_BYTES {
                self.write(registry, output)?;
            }
        }
        if !output.is_empty() {
            self.write(registry, output)?;
        }
        Ok(dropped)
    }

    /// Continue to send after the socket has become writable.
    pub(crate) fn resume(&mut self, registry: &Registry) -> io::Result<()> {
        if !self.unsent.is_empty() {
            let written = self.write_some(&self.unsent)?;
            self.unsent.drain(..written);
            if self.unsent.is_empty() {
                self.unsent = Vec::new();
                self.watch(registry, Interest::READABLE)?;
            }
        }
        Ok(())
    }

    /// Send what the socket accepts at once, and close the connection.
    pub(crate) fn close(mut self, registry: &Registry) {
        if let Some(cipher) = &mut self.cipher {
            cipher.close(&mut self.unsent);
        }
        let _ = self.write_some(&self.unsent);
        // The gateway may not have closed its descriptor yet, which would keep the socket in the poll.
        let _ = registry.deregister(&mut SourceFd(&self.socket.as_raw_fd()));
    }

    /// Send or queue `output`, and clear it.
    fn write(&mut self, registry: &Registry, output: &mut Vec<u8>) -> io::Result<()> {
        let mut bytes = &output[..];
        if self.unsent.is_empty() {
            bytes = &bytes[self.write_some(bytes)?..];
            if !bytes.is_empty() {
                self.watch(registry, Interest::READABLE | Interest::WRITABLE)?;
            }
        }
        self.unsent.extend_from_slice(bytes);
        output.clear();
        if self.unsent.len() > MAX_UNSENT_BYTES { Err(ErrorKind::OutOfMemory.into()) } else { Ok(()) }
    }

    /// Write until the socket is full, and return the number of bytes written.
    fn write_some(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut written = 0;
        while written < bytes.len() {
            match self.socket.send_with_flags(&bytes[written..], send_flags().bits() as _) {
                Ok(size) => written += size,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(written)
    }

    fn watch(&self, registry: &Registry, interest: Interest) -> io::Result<()> {
        registry.reregister(&mut SourceFd(&self.socket.as_raw_fd()), self.token, interest)
    }
}

/// Return whether a message is a STUN response (RFC 8489 § 5), which a client on a stream does not ask for again.
fn is_response(message: &[u8]) -> bool {
    message[0] & 0xC1 == 0x01
}
