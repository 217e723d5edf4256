//! State of one client, and its output buffer.

use std::io;
use std::sync::Arc;

use crate::addresses::ServerAddress;
use crate::plan::{self, Step};
use crate::stream::Stream;

/// Progress of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    /// There is no connection.
    #[default]
    Disconnected,
    /// The client waits for the response to the upgrade request.
    Upgrading,
    /// The client is in this step of joining.
    Opening(usize),
    /// The client has joined.
    Ready,
    /// The client has said goodbye, and waits until the server closes.
    Leaving,
}

/// Reason for joining.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum JoinKind {
    /// First connection.
    #[default]
    First,
    /// Reconnection to a session.
    Resume,
    /// New session after the server has forgotten the previous one.
    NewSession,
}

impl JoinKind {
    /// Return the steps for joining.
    pub(crate) fn steps(self, client: &plan::Client) -> &[Step] {
        match self {
            Self::Resume => client.back.as_slice(),
            Self::First | Self::NewSession => &client.opening,
        }
    }
}

/// Messages that a client waits for: arrivals as receiver number `receiver` of a flow, or replies.
#[derive(Clone, Copy)]
pub(crate) struct Role {
    pub(crate) flow: usize,
    pub(crate) receiver: usize,
    pub(crate) is_reply: bool,
}

#[derive(Default)]
pub(crate) struct Client {
    pub(crate) state: State,
    pub(crate) join_kind: JoinKind,
    pub(crate) stream: Option<Stream>,
    /// Time at which the client started to join or to leave.
    pub(crate) since: u64,
    /// Time of the latest connection attempt.
    pub(crate) tried: u64,
    /// Number of times that the client has started to join.
    pub(crate) joins: usize,
    pub(crate) captured: Vec<u8>,
    /// Ticket for reconnecting.
    pub(crate) ticket: Vec<u8>,
    /// Latest number received ([`plan::Part::Seen`]).
    pub(crate) seen: Vec<u8>,
    pub(crate) roles: Vec<Role>,
    /// Flows that the client sends.
    pub(crate) sends: Vec<usize>,
    /// Bytes of an incomplete frame.
    pub(crate) inbox: Vec<u8>,
    /// Fragments of an incomplete message.
    pub(crate) fragments: Option<Vec<u8>>,
    /// Output buffer, of which the kernel has accepted the bytes before `written`.
    pub(crate) outbox: Vec<u8>,
    written: usize,
    /// Code of the received close frame.
    pub(crate) close_code: Option<u16>,
    /// URL that the close frame redirects to.
    pub(crate) redirect: Option<String>,
    /// Index of the client's address among those in the plan.
    pub(crate) home: usize,
    /// Server to connect to, or None for `home`.
    pub(crate) server: Option<Arc<ServerAddress>>,
    /// Number of redirects while joining.
    pub(crate) hops: u8,
}

impl Client {
    /// Write as much as the kernel accepts. Return the number of bytes.
    pub(crate) fn flush(&mut self) -> io::Result<u64> {
        let Some(stream) = &mut self.stream else { return Ok(0) };
        stream.push()?;
        let mut count = 0;
        while self.written < self.outbox.len() {
            match stream.write(&self.outbox[self.written..]) {
                Ok(taken) => {
                    self.written += taken;
                    count += taken as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(count),
                // Not connected yet; an event follows.
                Err(error) if error.kind() == io::ErrorKind::NotConnected => return Ok(count),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.outbox.clear();
        self.written = 0;
        Ok(count)
    }

    /// Close the connection and reset its state.
    pub(crate) fn reset(&mut self) {
        self.state = State::Disconnected;
        self.stream = None;
        self.inbox = Vec::new();
        self.fragments = None;
        self.outbox.clear();
        self.written = 0;
    }
}
