//! Fast path of a client at the room's owner: relay of SDP and ICE candidates, messages to the room, heartbeats and audio levels.

use std::cell::Cell;
use std::sync::atomic::AtomicU64;

use palaver_signaling::{
    AcknowledgedPosition, AudioLevel, BINARY, BucketStates, Encoding, EventPosition, FastPathOutcome, Heartbeat,
    PeerNegotiationState, RelayMethod, RelayRequest, RoomMessage, TEXT, process_frames, read_relay,
};
use pyo3::buffer::PyBuffer;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList, PyString};
use pyo3::{PyTraverseError, intern};

use crate::signaling::client_frames::{bytes_of, join};
use crate::signaling::histogram::Histogram;
use crate::signaling::log_tail::EventLogTail;
use crate::signaling::offer_answer::OfferAnswer;
use crate::signaling::outbox::FrameSink;
use crate::signaling::peer_routes::{Lookup, OpeningRules, PeerRoutes, RouteName};
use crate::signaling::rate_limit::{RateLimit, charge};
use crate::signaling::room_event_listener::RoomEventListener;
use crate::signaling::room_messages::{AcceptedMessage, ByteLimit, RoomMessageContext};

/// Rate limit, and the index of its leaky-bucket state in the Python list of floats that each client, address and identity has.
pub(crate) type IndexedLimit = (Py<RateLimit>, usize);

const SLOW_PATH: PyResult<FastPathOutcome> = Ok(FastPathOutcome::SlowPath);

thread_local! {
    /// Reusable buffer for a client's WebSocket payload after unmasking (RFC 6455 § 5.3).
    static UNMASKED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Limits, clock and counters that all fast paths of a node share.
#[pyclass(module = "palaver.core")]
pub(crate) struct FastPathContext {
    clock: Py<PyAny>,
    calls: Py<PyDict>,
    /// Request duration histogram for each [`RelayMethod`], indexed by the variant.
    seconds: [Py<Histogram>; 3],
    /// Lists that suspend the fast path while any of them is not empty, such as the list of injected faults.
    unless: Vec<Py<PyList>>,
    limits: Option<RelayLimits>,
    opening: Option<OpeningRules>,
    heartbeats: Option<HeartbeatContext>,
    messages: Option<RoomMessageContext>,
    levels: Option<AudioLevelContext>,
    /// Whether heartbeats are answered even if they acknowledge events, or if the client's list of nodes is outdated.
    is_behind: bool,
}

struct RelayLimits {
    sdp_bytes: usize,
    rates: [IndexedLimit; 3],
    large_bytes: usize,
    large: IndexedLimit,
}

/// Rate limit, wall clock and duration histogram for the heartbeats of a node's clients.
struct HeartbeatContext {
    rate: IndexedLimit,
    wall: Py<PyAny>,
    seconds: Py<Histogram>,
    /// Callable that returns whether a client needs a new list of nodes to reconnect to.
    has_news: Py<PyAny>,
    /// Callable that processes a session's acknowledgment of new events, or returns false to leave the heartbeat to the slow path.
    acknowledge: Option<Py<PyAny>>,
}

/// Rate limit and duration histogram for the audio levels of a node's clients.
struct AudioLevelContext {
    rate: IndexedLimit,
    seconds: Py<Histogram>,
    /// Callable that records a session's level, or returns false to leave the request to the slow path.
    accept: Py<PyAny>,
    /// Callable like `accept` for a level with `holdMs`, and callable that sends the resulting events after the reply.
    held: Option<[Py<PyAny>; 2]>,
}

#[pymethods]
impl FastPathContext {
    #[new]
    fn new(clock: Py<PyAny>, calls: Py<PyDict>, seconds: &Bound<'_, PyAny>, unless: Vec<Py<PyList>>) -> PyResult<Self> {
        let of = |method| -> PyResult<Py<Histogram>> {
            Ok(seconds.get_item(name_of(seconds.py(), method))?.cast_into()?.unbind())
        };
        let seconds = [of(RelayMethod::Offer)?, of(RelayMethod::Answer)?, of(RelayMethod::Candidates)?];
        Ok(Self {
            clock,
            calls,
            seconds,
            unless,
            limits: None,
            opening: None,
            heartbeats: None,
            messages: None,
            levels: None,
            is_behind: false,
        })
    }

    const fn set_behind(&mut self, is_behind: bool) {
        self.is_behind = is_behind;
    }

    #[pyo3(signature = (*, sdp_bytes, offers, answers, candidates, large_bytes, large))]
    fn limit(
        &mut self,
        sdp_bytes: usize,
        offers: IndexedLimit,
        answers: IndexedLimit,
        candidates: IndexedLimit,
        large_bytes: usize,
        large: IndexedLimit,
    ) {
        let rates = [offers, answers, candidates];
        self.limits = Some(RelayLimits { sdp_bytes, rates, large_bytes, large });
    }

    #[pyo3(signature = (*, kind, rights, limit))]
    fn open_connections(&mut self, kind: Py<PyAny>, rights: Py<PyAny>, limit: usize) {
        self.opening = Some(OpeningRules { kind, rights, limit });
    }

    #[pyo3(signature = (*, rate, wall, seconds, has_news, acknowledge = None))]
    fn answer_heartbeats(
        &mut self,
        rate: IndexedLimit,
        wall: Py<PyAny>,
        seconds: Py<Histogram>,
        has_news: Py<PyAny>,
        acknowledge: Option<Py<PyAny>>,
    ) {
        self.heartbeats = Some(HeartbeatContext { rate, wall, seconds, has_news, acknowledge });
    }

    #[pyo3(signature = (*, rate, seconds, accept, held = None))]
    fn take_audio_levels(
        &mut self,
        rate: IndexedLimit,
        seconds: Py<Histogram>,
        accept: Py<PyAny>,
        held: Option<[Py<PyAny>; 2]>,
    ) {
        self.levels = Some(AudioLevelContext { rate, seconds, accept, held });
    }

    #[pyo3(signature = (*, rate, byte_rate, seconds, accept, turns))]
    fn send_messages(
        &mut self,
        rate: IndexedLimit,
        byte_rate: ByteLimit,
        seconds: Py<Histogram>,
        accept: Py<PyAny>,
        turns: Py<PyAny>,
    ) {
        let uncharged = AtomicU64::new(0);
        self.messages = Some(RoomMessageContext { rate, bytes: byte_rate, seconds, accept, turns, uncharged });
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.clock)?;
        visit.call(&self.calls)?;
        if let Some(OpeningRules { kind, rights, .. }) = &self.opening {
            visit.call(kind)?;
            visit.call(rights)?;
        }
        if let Some(HeartbeatContext { wall, seconds, has_news, acknowledge, .. }) = &self.heartbeats {
            visit.call(wall)?;
            visit.call(seconds)?;
            visit.call(has_news)?;
            visit.call(acknowledge)?;
        }
        if let Some(AudioLevelContext { seconds, accept, held, .. }) = &self.levels {
            visit.call(seconds)?;
            visit.call(accept)?;
            held.iter().flatten().try_for_each(|callable| visit.call(callable))?;
        }
        self.messages.iter().try_for_each(|messages| messages.traverse(&visit))?;
        self.seconds.iter().try_for_each(|histogram| visit.call(histogram))?;
        self.unless.iter().try_for_each(|list| visit.call(list))
    }
}

impl FastPathContext {
    fn now(&self, py: Python<'_>) -> PyResult<f64> {
        self.clock.call0(py)?.extract(py)
    }

    /// Count a processed request and its duration since `now`, and set `now` to the current time.
    fn count(
        &self,
        py: Python<'_>,
        method: &Bound<'_, PyString>,
        seconds: &Py<Histogram>,
        now: &mut f64,
    ) -> PyResult<()> {
        let begin = std::mem::replace(now, self.now(py)?);
        let calls = self.calls.bind(py);
        let before: u64 = calls.get_item(method)?.map_or(Ok(0), |calls| calls.extract())?;
        calls.set_item(method, before + 1)?;
        seconds.borrow_mut(py).observe(*now - begin);
        Ok(())
    }
}

fn name_of(py: Python<'_>, method: RelayMethod) -> &Bound<'_, PyString> {
    match method {
        RelayMethod::Offer => intern!(py, "sdpOffer"),
        RelayMethod::Answer => intern!(py, "sdpAnswer"),
        RelayMethod::Candidates => intern!(py, "iceCandidate"),
    }
}

/// Way by which a client's message has reached the fast path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entry {
    /// From a socket or a link.
    Direct,
    /// From the message handler in Python, which charges the time to the turn budget itself.
    Python,
}

/// Client request that has passed the check of its size.
struct Admitted<'a> {
    bytes: &'a [u8],
    /// Bucket state for the size of a large request, which must be stored if the fast path handles the request.
    size_due: Option<(BucketStates, usize)>,
}

/// Fast path for one client, which relays SDP and candidates, sends messages to the room, and answers heartbeats.
#[pyclass(module = "palaver.core")]
pub(crate) struct FastPath {
    shared: Py<FastPathContext>,
    sender: Py<RoomEventListener>,
    sink: Py<PyAny>,
    encoding: Encoding,
    log: Py<EventLogTail>,
    peer: String,
    /// Leaky-bucket states of the client's accounts. The last list belongs to the client's identity.
    meters: Vec<Py<PyList>>,
    routes: PeerRoutes,
}

#[pymethods]
impl FastPath {
    #[new]
    #[pyo3(signature = (shared, sender, sink, log, peer, meters, find = None))]
    fn new(
        shared: Py<FastPathContext>,
        sender: Py<RoomEventListener>,
        sink: &Bound<'_, PyAny>,
        log: Py<EventLogTail>,
        peer: String,
        meters: Vec<Py<PyList>>,
        find: Option<Py<PyAny>>,
    ) -> PyResult<Self> {
        let is_binary = FrameSink::of(sink).binary()?;
        let encoding = if is_binary { Encoding::MessagePack } else { Encoding::Json };
        let routes = PeerRoutes::new(find);
        Ok(Self { shared, sender, sink: sink.clone().unbind(), encoding, log, peer, meters, routes })
    }

    #[pyo3(signature = (message, /))]
    fn pass_on(&mut self, message: &Bound<'_, PyBytes>) -> PyResult<bool> {
        Ok(self.process(message.py(), message.as_bytes(), Entry::Python)? != FastPathOutcome::SlowPath)
    }

    #[pyo3(signature = (buffer, size, max_payload, /))]
    pub(crate) fn take(
        &mut self,
        py: Python<'_>,
        buffer: PyBuffer<u8>,
        size: usize,
        max_payload: usize,
    ) -> PyResult<(usize, usize, usize)> {
        let bytes = bytes_of(&buffer, size)?;
        let mut unmasked = UNMASKED.take();
        let shared = self.shared.clone_ref(py);
        let shared = shared.borrow(py);
        let mut now = shared.now(py)?;
        let opcode = if self.encoding == Encoding::Json { TEXT } else { BINARY };
        let processed = process_frames(bytes, opcode, max_payload, |frame| {
            unmasked.resize(unmasked.len().max(frame.size()), 0);
            let message = &mut unmasked[..frame.size()];
            frame.unmask(message);
            let is_valid = opcode == BINARY || str::from_utf8(message).is_ok();
            if is_valid { self.dispatch(py, &shared, message, Entry::Direct, &mut now) } else { SLOW_PATH }
        })?;
        UNMASKED.set(unmasked);
        Ok((processed.bytes, processed.messages, processed.payload))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.shared)?;
        visit.call(&self.sender)?;
        visit.call(&self.sink)?;
        visit.call(&self.log)?;
        self.meters.iter().try_for_each(|meter| visit.call(meter))?;
        self.routes.traverse(&visit)
    }

    fn __clear__(&mut self) {
        self.routes.clear();
    }
}

impl FastPath {
    pub(crate) fn process(&mut self, py: Python<'_>, message: &[u8], entry: Entry) -> PyResult<FastPathOutcome> {
        let shared = self.shared.clone_ref(py);
        let shared = shared.borrow(py);
        let mut now = shared.now(py)?;
        self.dispatch(py, &shared, message, entry, &mut now)
    }

    fn dispatch(
        &mut self,
        py: Python<'_>,
        shared: &FastPathContext,
        message: &[u8],
        entry: Entry,
        now: &mut f64,
    ) -> PyResult<FastPathOutcome> {
        let is_connected = self.sender.borrow(py).sink.as_ref().is_some_and(|sink| sink.is(&self.sink));
        if !is_connected || shared.unless.iter().any(|list| !list.bind(py).is_empty()) {
            return SLOW_PATH;
        }
        if let Some(heartbeats) = &shared.heartbeats
            && let Some(heartbeat) = Heartbeat::read(message, self.encoding)
        {
            return self.answer_heartbeat(py, shared, heartbeats, &heartbeat, now);
        }
        let Some(limits) = &shared.limits else { return SLOW_PATH };
        let Some(request) = self.admit_size(py, limits, message, *now)? else { return SLOW_PATH };
        if let Some(relay) = read_relay(message, self.encoding, limits.sdp_bytes) {
            return self.relay(py, shared, &limits.rates[relay.content.method as usize], &request, &relay, now);
        }
        let Some(context) = &shared.messages else { return SLOW_PATH };
        let began = if entry == Entry::Direct { Some(context.work_clock(py)?) } else { None };
        let outcome = self.send_message(py, shared, context, &request, now)?;
        if outcome == FastPathOutcome::SlowPath {
            return self.take_audio_level(py, shared, &request, now);
        }
        if let Some(began) = began {
            context.charge_turn(self.sender.bind(py), began)?;
        }
        Ok(outcome)
    }

    /// Check the rate limit for the bytes of large requests, without charging it. The cost of such a request is its parsing.
    fn admit_size<'a>(
        &self,
        py: Python<'_>,
        limits: &RelayLimits,
        bytes: &'a [u8],
        now: f64,
    ) -> PyResult<Option<Admitted<'a>>> {
        if bytes.len() <= limits.large_bytes {
            return Ok(Some(Admitted { bytes, size_due: None }));
        }
        let ((limit, index), size) = (&limits.large, u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        let due = limit.get().check(py, now, size, *index, &self.meters[self.meters.len() - 1..])?;
        Ok(due.map(|due| Admitted { bytes, size_due: Some((due, *index)) }))
    }

    /// Send a message to all other participants, if the rate limits and `ConversationHandler.accept_ordinary` allow it.
    fn send_message(
        &self,
        py: Python<'_>,
        shared: &FastPathContext,
        context: &RoomMessageContext,
        request: &Admitted<'_>,
        now: &mut f64,
    ) -> PyResult<FastPathOutcome> {
        let Some(message) = RoomMessage::read(request.bytes, self.encoding) else { return SLOW_PATH };
        let ((limit, index), identity) = (&context.rate, self.meters[self.meters.len() - 1].bind(py));
        let Some(due) = limit.get().check(py, *now, 1, *index, &self.meters)? else { return SLOW_PATH };
        let Some(bytes_due) = context.bytes.check(identity, request.bytes.len(), *now)? else { return SLOW_PATH };
        let accepted = context.accept.bind(py).call1((&self.sender, message.topic, message.id))?;
        let Some(accepted) = accepted.extract::<Option<AcceptedMessage<'_>>>()? else { return SLOW_PATH };
        request.charge(py, &due, *index, &self.meters)?;
        context.bytes.charge(identity, bytes_due)?;

        shared.count(py, intern!(py, "sendMessage"), &context.seconds, now)?;
        accepted.publish(&message, self.log.bind(py), self.sender.bind(py))?; // first, while `takes_chat` is unchanged
        let outcome = send_reply(self.sink.bind(py), message.reply(&accepted.stamp()?))?;
        *now = shared.now(py)?;
        Ok(outcome)
    }

    /// Record an audio level, if the rate limits and `MediaControlHandler` allow it.
    fn take_audio_level(
        &self,
        py: Python<'_>,
        shared: &FastPathContext,
        request: &Admitted<'_>,
        now: &mut f64,
    ) -> PyResult<FastPathOutcome> {
        let Some(AudioLevelContext { rate: (limit, index), seconds, accept, held }) = &shared.levels else {
            return SLOW_PATH;
        };
        let Some(report) = AudioLevel::read(request.bytes, self.encoding) else { return SLOW_PATH };
        let Some(due) = limit.get().check(py, *now, 1, *index, &self.meters)? else { return SLOW_PATH };
        let (is_accepted, deliver) = match (report.hold_ms, held) {
            (None, _) => (accept.call1(py, (&self.sender, report.level, *now))?, None),
            (Some(hold_ms), Some([hold, deliver])) => {
                (hold.call1(py, (&self.sender, report.level, hold_ms))?, Some(deliver))
            }
            (Some(_), None) => return SLOW_PATH,
        };
        if !is_accepted.is_truthy(py)? {
            return SLOW_PATH;
        }
        request.charge(py, &due, *index, &self.meters)?;
        let outcome = send_reply(self.sink.bind(py), report.reply())?;
        shared.count(py, intern!(py, "audioLevel"), seconds, now)?;
        if let Some(deliver) = deliver {
            deliver.call0(py)?;
        }
        Ok(outcome)
    }

    /// Answer a heartbeat, unless it needs the slow path.
    fn answer_heartbeat(
        &self,
        py: Python<'_>,
        shared: &FastPathContext,
        context: &HeartbeatContext,
        heartbeat: &Heartbeat<'_>,
        now: &mut f64,
    ) -> PyResult<FastPathOutcome> {
        let corked = self.sender.borrow(py).corked;
        if corked || !shared.is_behind && context.has_news.call1(py, (&self.sink,))?.is_truthy(py)? {
            return SLOW_PATH;
        }
        let (limit, index) = &context.rate;
        let Some(due) = limit.get().check(py, *now, 1, *index, &self.meters)? else { return SLOW_PATH };
        if !shared.is_behind && !self.acknowledge(py, context, heartbeat.seq_seen)? {
            return SLOW_PATH;
        }
        charge(py, &due, *index, &self.meters)?;
        let last_seq = self.sender.borrow(py).last_seq; // the acknowledgment may have sent the events that waited for an audience
        let outcome = send_reply(self.sink.bind(py), heartbeat.reply(unix_millis(py, &context.wall)?, last_seq))?;
        shared.count(py, intern!(py, "heartbeat"), &context.seconds, now)?;
        Ok(outcome)
    }

    /// Acknowledge the events up to `seen`, unless the room knows that position already. Return false if that needs the slow path.
    fn acknowledge(&self, py: Python<'_>, context: &HeartbeatContext, seen: Option<u64>) -> PyResult<bool> {
        let Some(seen) = seen else { return Ok(true) };
        let sender = self.sender.bind(py);
        let position = AcknowledgedPosition {
            seen: sender.getattr(intern!(py, "seq_seen"))?.extract()?,
            done: sender.getattr(intern!(py, "seq_done"))?.extract()?,
        };
        if position.covers(seen, sender.borrow().last_seq, self.log.borrow(py).tail.seq()) {
            return Ok(true);
        }
        context
            .acknowledge
            .as_ref()
            .map_or(Ok(false), |acknowledge| acknowledge.call1(py, (sender, seen))?.is_truthy(py))
    }

    /// Return the connection of another peer, if it can take a frame in this client's encoding now.
    fn ready_sink<'py>(&self, receiver: &Bound<'py, RoomEventListener>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let Some(connection) = receiver.borrow().open_sink(receiver.py()) else { return Ok(None) };
        let sink = FrameSink::of(&connection);
        let is_ready = sink.binary()? == (self.encoding == Encoding::MessagePack) && !sink.is_slow()?;
        Ok(is_ready.then_some(connection))
    }

    /// Relay a client's offer, answer or ICE candidates to another peer, or return `SlowPath` to leave the message to Python. All checks
    /// precede the first change.
    fn relay(
        &mut self,
        py: Python<'_>,
        shared: &FastPathContext,
        (limit, index): &IndexedLimit,
        request: &Admitted<'_>,
        relay: &RelayRequest<'_>,
        now: &mut f64,
    ) -> PyResult<FastPathOutcome> {
        let (message, RelayRequest { to, content, .. }) = (request.bytes, relay);
        let Ok(transport) = str::from_utf8(&message[content.transport.clone()]) else { return SLOW_PATH };
        let Some(due) = limit.get().check(py, *now, 1, *index, &self.meters)? else { return SLOW_PATH };
        let name = RouteName { from: &self.peer, transport, to };
        let route = match (self.routes.look_up(self.sender.bind(py), name)?, &shared.opening) {
            (Lookup::Connected(route), _) => route,
            // A new connection accepts any offer, so none of the later checks can fail.
            (Lookup::Unconnected(pair), Some(rules))
                if content.method == RelayMethod::Offer
                    && pair.may_connect(rules)?
                    && self.ready_sink(&pair.receiver)?.is_some() =>
            {
                self.routes.connect(pair, name, rules, self.log.bind(py))?
            }
            _ => return SLOW_PATH,
        };
        let route = self.routes.at(route);
        let Some(sink) = self.ready_sink(route.receiver.bind(py))? else { return SLOW_PATH };

        let OfferAnswer { exchange: before, has_early, is_guarded, .. } = *route.negotiation.borrow(py);
        let state = PeerNegotiationState { progress: before, has_early, is_guarded };
        let Some(exchange) = state.after(content.method, route.by, content.generation) else { return SLOW_PATH };
        request.charge(py, &due, *index, &self.meters)?;
        route.negotiation.borrow_mut(py).exchange = exchange;
        let changed = (before != exchange).then(|| (route.key.as_str(), exchange.to_bytes()));

        let outcome = send_reply(self.sink.bind(py), relay.reply())?;
        let mut log = self.log.borrow_mut(py);
        let seq = log.tail.seq() + 1;
        let prev = std::mem::replace(&mut route.receiver.borrow_mut(py).last_seq, seq);
        let position = EventPosition { epoch: log.tail.epoch(), seq, prev };
        let event = content.notification(message, &self.peer, position).expect("a relayed payload has at most 48 KiB");
        let frame = join(py, &event.parts())?;
        let is_replicated = log.push_frame(frame.as_bytes(), route.receiver_id.bind(py), changed)?;
        drop(log);
        if !is_replicated
            && changed.is_some()
            && let Some(news) = &route.negotiation.borrow(py).news
        {
            news.bind(py).append(&route.negotiation)?;
        }
        FrameSink::of(&sink).send_frame(&frame, false)?;

        shared.count(py, name_of(py, content.method), &shared.seconds[content.method as usize], now)?;
        Ok(outcome)
    }
}

impl Admitted<'_> {
    /// Store the bucket states `due` of the request's rate limit at `index` of `meters`, and charge the size of a large request.
    fn charge(&self, py: Python<'_>, due: &BucketStates, index: usize, meters: &[Py<PyList>]) -> PyResult<()> {
        charge(py, due, index, meters)?;
        self.size_due.map_or(Ok(()), |(due, index)| charge(py, &due, index, &meters[meters.len() - 1..]))
    }
}

/// Queue the reply to a request; a notification has none. Return `Close` if the connection refuses the reply.
fn send_reply(sink: &Bound<'_, PyAny>, reply: Option<Vec<u8>>) -> PyResult<FastPathOutcome> {
    let Some(reply) = reply else { return Ok(FastPathOutcome::Handled) };
    let is_queued = FrameSink::of(sink).send_frame(&PyBytes::new(sink.py(), &reply), false)?;
    Ok(if is_queued { FastPathOutcome::Handled } else { FastPathOutcome::Close })
}

/// Call `wall`, which returns Unix time in seconds, and convert the result to milliseconds.
pub(crate) fn unix_millis(py: Python<'_>, wall: &Py<PyAny>) -> PyResult<u64> {
    let seconds: f64 = wall.call0(py)?.extract(py)?;
    Ok((seconds * 1000.0) as u64)
}
