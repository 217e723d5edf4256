//! Joining, message parsing and disconnecting of clients.

use std::io;

use memchr::memmem;
use mio::{Interest, Token};

use crate::addresses::MAX_HOPS;
use crate::client::{JoinKind, State};
use crate::driver::{Driver, SECOND};
use crate::plan::{Message, Phase};
use crate::stream::Stream;
use crate::{frame, handshake};

/// Number of bytes at the start of a message that contain its method, id and error.
const HEAD: usize = 256;
/// Delay before a client that churns or reconnects tries again, in nanoseconds.
pub(crate) const RETRY: u64 = SECOND / 10;
/// Close codes (RFC 6455 § 7.4.1) of a client that has finished, and of a connection that ended without a close frame.
const NORMAL: u16 = 1000;
const ABNORMAL: u16 = 1006;

impl Driver {
    /// Start to join at the server in the plan.
    pub(crate) fn open(&mut self, index: usize) {
        let client = &mut self.clients[index];
        (client.since, client.hops, client.server) = (self.now, 0, None);
        client.joins += 1;
        if let Some(stage) = self.plan.clients[index].churns {
            self.stages[stage].figures.sent += 1;
        }
        self.connect(index);
    }

    /// Open a connection.
    pub(crate) fn connect(&mut self, index: usize) {
        let plan = self.plan.clone();
        let spec = &plan.clients[index];
        let client = &mut self.clients[index];
        client.reset();
        (client.close_code, client.redirect) = (None, None);
        (client.state, client.tried) = (State::Upgrading, self.now);
        let server = client.server.as_ref().unwrap_or(&self.servers.homes[client.home]).clone();
        let opened =
            Stream::open(server.address, spec.source, !spec.reads, server.trust.as_ref()).and_then(|mut stream| {
                self.poll.registry().register(
                    &mut stream.tcp,
                    Token(index),
                    Interest::READABLE | Interest::WRITABLE,
                )?;
                Ok(stream)
            });
        match opened {
            Ok(stream) => {
                client.stream = Some(stream);
                handshake::request(&mut client.outbox, &server, spec);
            }
            Err(error) => self.fail(index, &describe_error(&error), b""),
        }
    }

    /// Follow a redirect of the server.
    fn follow(&mut self, index: usize, url: &str) {
        let client = &mut self.clients[index];
        if client.hops >= MAX_HOPS {
            return self.fail(index, &format!("sent on more than {MAX_HOPS} times"), b"");
        }
        client.hops += 1;
        match self.servers.visit(url, client.home) {
            Ok(server) => {
                self.clients[index].server = Some(server);
                self.connect(index);
            }
            Err(reason) => self.fail(index, &reason, b""),
        }
    }

    /// Record that the client could not join.
    pub(crate) fn fail(&mut self, index: usize, reason: &str, message: &[u8]) {
        if self.clients[index].join_kind != JoinKind::First {
            return self.try_later(index);
        }
        let server = self.clients[index].server.as_ref();
        let at = server.map(|server| format!(", at {} where the server had sent it", server.url));
        self.notes.refused(&format!("{reason}{}", at.unwrap_or_default()), message, None);
        self.progress.errors += 1;
        self.clients[index].reset();
        self.clients[index].since = self.now + RETRY;
        if self.plan.clients[index].churns.is_none() {
            self.progress.failed += 1;
            self.joining -= 1;
        }
    }

    pub(crate) fn flush(&mut self, index: usize) {
        match self.clients[index].flush() {
            Ok(count) => self.progress.bytes_out += count,
            Err(error) => self.handle_disconnect(index, &describe_error(&error)),
        }
    }

    /// Read the available data. If the connection is `over`, read to its end, because no further event follows.
    pub(crate) fn on_readable(&mut self, index: usize, over: bool) {
        let reads = self.plan.clients[index].reads || self.progress.phase == Phase::Closing;
        if !reads && self.clients[index].state == State::Ready {
            return;
        }
        let mut scratch = std::mem::take(&mut self.scratch);
        while let Some(stream) = &mut self.clients[index].stream {
            match stream.read(&mut scratch) {
                Ok((0, _)) => self.handle_disconnect(index, "closed by the server"),
                Ok((count, drained)) => {
                    self.progress.bytes_in += count as u64;
                    self.last_received = self.now;
                    self.process(index, &scratch[..count]);
                    if drained && !over {
                        break;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => self.handle_disconnect(index, &describe_error(&error)),
            }
        }
        self.scratch = scratch;
        self.flush(index);
    }

    /// Process new bytes together with the incomplete frame.
    fn process(&mut self, index: usize, bytes: &[u8]) {
        let mut inbox = std::mem::take(&mut self.clients[index].inbox);
        if inbox.is_empty() {
            let used = self.consume(index, bytes);
            inbox.extend_from_slice(&bytes[used..]);
        } else {
            inbox.extend_from_slice(bytes);
            let used = self.consume(index, &inbox);
            inbox.drain(..used);
        }
        if self.clients[index].stream.is_some() {
            self.clients[index].inbox = inbox;
        }
    }

    /// Process complete frames. Return the number of bytes processed.
    fn consume(&mut self, index: usize, bytes: &[u8]) -> usize {
        let mut used = 0;
        loop {
            let rest = &bytes[used..];
            match self.clients[index].state {
                State::Disconnected => return bytes.len(),
                State::Upgrading => match handshake::answer(rest) {
                    Ok(None) => return used,
                    Ok(Some(size)) => {
                        used += size;
                        self.begin_step(index, 0);
                    }
                    Err(reason) => self.fail(index, &reason, rest),
                },
                State::Opening(_) | State::Ready | State::Leaving => match frame::read(rest) {
                    Ok(None) => return used,
                    Ok(Some(frame)) => {
                        used += frame.size;
                        self.on_frame(index, &frame);
                    }
                    Err(rule) => {
                        self.handle_disconnect(index, rule);
                        return bytes.len(); // the connection has ended
                    }
                },
            }
        }
    }

    fn on_frame(&mut self, index: usize, frame: &frame::Frame<'_>) {
        let client = &mut self.clients[index];
        match frame.opcode {
            frame::TEXT | frame::BINARY if frame.fin => self.on_message(index, frame.payload),
            frame::TEXT | frame::BINARY => client.fragments = Some(frame.payload.to_vec()),
            frame::CONTINUATION => {
                let Some(fragments) = &mut client.fragments else {
                    return self.handle_disconnect(index, "a continuation of nothing");
                };
                fragments.extend_from_slice(frame.payload);
                if frame.fin {
                    let whole = client.fragments.take().unwrap_or_default();
                    self.on_message(index, &whole);
                }
            }
            frame::PING => self.push_frame(index, frame::PONG, frame.payload),
            frame::PONG => {}
            frame::CLOSE => {
                let code = frame.payload.get(..2).map_or(1005, |code| u16::from_be_bytes([code[0], code[1]]));
                client.close_code = Some(code);
                if matches!(client.state, State::Opening(_) | State::Ready) && Some(code) == self.plan.moved {
                    let reason = String::from_utf8_lossy(frame.payload.get(2..).unwrap_or_default());
                    client.redirect = self.servers.named(&reason).map(str::to_owned);
                }
                if client.state == State::Leaving && self.plan.clients[index].goodbye.is_none() {
                    return; // the response to our own close frame
                }
                self.push_frame(index, frame::CLOSE, &frame.payload[..frame.payload.len().min(2)]);
            }
            _ => self.handle_disconnect(index, "an opcode that nobody knows"),
        }
    }

    fn on_message(&mut self, index: usize, payload: &[u8]) {
        let plan = self.plan.clone();
        self.observe_message(index, payload);
        let is_in = self.clients[index].state == State::Ready;
        if let Some(before) = &plan.numbered
            && let Some(number) = word_after(if is_in { head(payload) } else { payload }, before)
        {
            number.clone_into(&mut self.clients[index].seen);
        }
        match self.clients[index].state {
            State::Opening(step) => {
                let way = self.clients[index].join_kind;
                let spec = &way.steps(&plan.clients[index])[step];
                if memmem::find(payload, &spec.expect).is_some() {
                    if let Some(before) = &spec.capture
                        && let Some(word) = word_after(payload, before)
                    {
                        self.clients[index].captured = word.to_vec();
                    }
                    if let Some(returns) = &plan.returns
                        && let Some(ticket) = word_after(payload, &returns.ticket)
                    {
                        self.clients[index].ticket = ticket.to_vec();
                    }
                    self.begin_step(index, step + 1);
                    if way == JoinKind::Resume {
                        self.count_missed(index, payload);
                    }
                } else if !plan.error.is_empty() && memmem::find(payload, &plan.error).is_some() {
                    if way != JoinKind::First {
                        self.handle_refused_resume(index, payload);
                    } else if !self.postpone_join(index, step, payload) {
                        self.fail(index, &reason_of(payload, &plan.reason), payload);
                    }
                }
            }
            State::Ready => self.on_traffic(index, payload, head(payload)),
            // A server that has refused the goodbye, as above its rate limit, would keep the connection open.
            State::Leaving if !plan.error.is_empty() && memmem::find(head(payload), &plan.error).is_some() => {
                self.push_frame(index, frame::CLOSE, &NORMAL.to_be_bytes());
            }
            State::Disconnected | State::Upgrading | State::Leaving => {}
        }
    }

    /// Send the message of this step. After the last step, the client has joined.
    pub(crate) fn begin_step(&mut self, index: usize, step: usize) {
        let plan = self.plan.clone();
        let spec = &plan.clients[index];
        let way = self.clients[index].join_kind;
        if let Some(step_spec) = way.steps(spec).get(step) {
            self.clients[index].state = State::Opening(step);
            if let Some(message) = &step_spec.send {
                self.send_message(index, message, 0);
            }
            return;
        }
        self.update_clock();
        self.clients[index].state = State::Ready;
        let took = self.now - self.clients[index].since;
        if way != JoinKind::First {
            self.resume_flows(index, took);
        } else if let Some(stage) = spec.churns {
            self.progress.cycles += 1;
            self.stages[stage].figures.arrived += 1;
            self.stages[stage].figures.in_time += u64::from(self.progress.phase == Phase::Measuring);
            self.stages[stage].latency.add(took);
            self.send_goodbye(index);
        } else {
            self.joining -= 1;
            self.progress.ready += 1;
            self.notes.ready_after.add(took);
            self.notes.ready_since_start.add(self.now);
            self.enter_call(index);
        }
    }

    /// Append a frame to a client's output buffer.
    fn push_frame(&mut self, index: usize, opcode: u8, payload: &[u8]) {
        let mask = next_mask(&mut self.mask);
        frame::append(&mut self.clients[index].outbox, opcode, mask, |out| out.extend_from_slice(payload));
    }

    /// Append a message to a client's output buffer.
    pub(crate) fn send_message(&mut self, index: usize, message: &Message, number: u64) {
        let mut outbox = std::mem::take(&mut self.clients[index].outbox);
        let opcode = if message.binary { frame::BINARY } else { frame::TEXT };
        let mask = next_mask(&mut self.mask);
        frame::append(&mut outbox, opcode, mask, |out| self.fill(out, index, message, number));
        self.clients[index].outbox = outbox;
    }

    fn send_goodbye(&mut self, index: usize) {
        let plan = self.plan.clone();
        match &plan.clients[index].goodbye {
            Some(message) => self.send_message(index, message, 0),
            None => self.push_frame(index, frame::CLOSE, &NORMAL.to_be_bytes()),
        }
        (self.clients[index].state, self.clients[index].since) = (State::Leaving, self.now);
        self.flush(index);
    }

    pub(crate) fn send_all_goodbyes(&mut self) {
        for index in 0..self.clients.len() {
            match self.clients[index].state {
                State::Ready => {
                    self.send_goodbye(index);
                    self.on_readable(index, false); // includes everything that a slow reader has not read
                }
                State::Upgrading | State::Opening(_) => self.clients[index].reset(),
                State::Disconnected | State::Leaving => {}
            }
        }
    }

    /// Handle the end of a connection.
    pub(crate) fn handle_disconnect(&mut self, index: usize, why: &str) {
        let client = &mut self.clients[index];
        let code = client.close_code;
        match client.state {
            State::Disconnected => {}
            State::Upgrading | State::Opening(_) => {
                if let Some(url) = client.redirect.take() {
                    return self.follow(index, &url);
                }
                let why = code.map_or_else(|| why.to_owned(), |code| format!("closed with {code}"));
                self.fail(index, &why, b"");
            }
            State::Leaving => {
                client.reset();
                if self.must_reconnect(index) {
                    self.open(index);
                }
            }
            State::Ready => {
                client.reset();
                self.progress.closed += 1;
                self.progress.ready -= 1;
                let code = code.unwrap_or(ABNORMAL);
                self.notes.closed(code);
                self.cut_requests(index);
                self.reconnect(index, code);
            }
        }
    }
}

/// Return a new mask (xorshift). Only browsers need an unpredictable one (RFC 6455 § 10.3).
fn next_mask(mask: &mut u32) -> u32 {
    *mask ^= *mask << 13;
    *mask ^= *mask >> 17;
    *mask ^= *mask << 5;
    *mask
}

fn head(payload: &[u8]) -> &[u8] {
    &payload[..payload.len().min(HEAD)]
}

/// Return the word after `after`, or None if `after` is empty or missing.
pub(crate) fn word_after<'a>(payload: &'a [u8], after: &[u8]) -> Option<&'a [u8]> {
    if after.is_empty() {
        return None;
    }
    let rest = &payload[memmem::find(payload, after)? + after.len()..];
    rest.split(|byte| b"\",}<".contains(byte)).next()
}

pub(crate) fn reason_of(payload: &[u8], before: &[u8]) -> String {
    let word = word_after(payload, before).unwrap_or(b"refused");
    String::from_utf8_lossy(&word[..word.len().min(64)]).into_owned()
}

fn describe_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".into(),
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => "connection reset".into(),
        _ => error.to_string(),
    }
}
