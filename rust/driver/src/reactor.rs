//! Event loop of the node's thread. It passes input and timers to the engine, and carries out the engine's output.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, SyncSender};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use mio::{Events, Interest, Poll, Token};
use palaver_fork::ParentOnly;
use palaver_gossip::engine::{Command, Engine, Event, Input, Lane, LogRecord, Output, Tags};
use palaver_gossip::{Error, Vitals};

use crate::clock::{moment, monotonic, thread_cpu};
use crate::counters::DriverCounters;
use crate::disk::MembershipStorage;
use crate::driver::{FlushResult, Job, JoinProgress, SharedDriverState};
use crate::event_queue::{DriverEvent, LinkSocket};
use crate::seeds::{Seed, SeedList, UNRESOLVED};
use crate::sockets::BoundSockets;
use crate::streams::{ReceivedStream, TcpStreams};
use crate::watchdog::{CHECK_INTERVAL, LoopWatchdog, WatchdogEvent};

const UDP: Token = Token(0);
const LISTENER: Token = Token(1);
pub(crate) const WAKER: Token = Token(2);
const FIRST_STREAM: usize = 16;
/// Maximum number of datagrams handled before timers and requests get their turn: of the application's messages, and of other kinds.
const MAX_DATAGRAMS: (usize, usize) = (64, 256);
/// Maximum number of datagrams with the application's messages that are set aside, so that probes behind them are answered first.
const MAX_POSTPONED: usize = 4_096;
/// Maximum size of a datagram that is set aside, in bytes. Larger ones are handled at once.
const MAX_POSTPONED_BYTES: usize = 1_500;
/// Interval at which the broadcasts of a busy application are fetched, in seconds. A log collects messages for as long.
const FETCH_INTERVAL: f64 = 0.001;
/// Maximum number of turns at reading TCP connections, of one message each, before datagrams and timers get their turn.
const MAX_STREAM_READS: usize = 16;
/// Number of the application's broadcasts after which datagrams and timers get their turn.
const MAX_BROADCASTS: usize = 2_048;
/// Size of the buffer for reading sockets, in bytes. Every UDP payload and every bulk message fits.
const SCRATCH: usize = 128 << 10;
/// Maximum time between iterations of the loop in seconds, for connection timeouts, the watchdog and metrics.
const TICK: f64 = 1.0;

/// Event loop of the node's thread, which owns the engine, the sockets and the disk.
pub(crate) struct Reactor {
    pub(crate) engine: Engine,
    pub(crate) sockets: BoundSockets,
    pub(crate) seeds: JoinProgress,
    pub(crate) streams: TcpStreams,
    seed_list: SeedList,
    poll: ParentOnly<Poll>,
    disk: Option<MembershipStorage>,
    shared: Arc<SharedDriverState>,
    jobs: Receiver<Job>,
    output: Output,
    /// Received datagrams with the application's messages, and their senders.
    postponed: VecDeque<(SocketAddr, Vec<u8>)>,
    counters: DriverCounters,
    watchdog: LoopWatchdog,
    vitals: Vitals,
    leave_reason: Option<&'static str>,
    /// Outcome of a stopped node: the number of members that acknowledged its departure, and why it stopped. None while the node runs.
    ended: Option<(usize, String)>,
    last_tick: f64,
    /// Callers that wait for a flush, by its id.
    flushes: HashMap<u64, SyncSender<FlushResult>>,
    next_flush: u64,
}

impl Reactor {
    #[expect(clippy::too_many_arguments, reason = "the parts that the thread owns, each once")]
    pub(crate) fn new(
        engine: Engine,
        mut sockets: BoundSockets,
        poll: ParentOnly<Poll>,
        disk: Option<MembershipStorage>,
        shared: Arc<SharedDriverState>,
        jobs: Receiver<Job>,
        watchdog: LoopWatchdog,
        seed_list: SeedList,
    ) -> io::Result<Self> {
        poll.registry().register(&mut *sockets.udp, UDP, Interest::READABLE)?;
        poll.registry().register(&mut *sockets.listener, LISTENER, Interest::READABLE)?;
        Ok(Self {
            engine,
            sockets,
            seeds: JoinProgress::None,
            seed_list,
            poll,
            streams: TcpStreams::new(FIRST_STREAM),
            disk,
            shared,
            jobs,
            output: Output::default(),
            postponed: VecDeque::new(),
            counters: DriverCounters::default(),
            watchdog,
            vitals: Vitals::default(),
            leave_reason: None,
            ended: None,
            last_tick: f64::NEG_INFINITY,
            flushes: HashMap::new(),
            next_flush: 0,
        })
    }

    /// Restore `records`, join through `seeds`, and run the event loop until the node stops. The last event gives the reason.
    pub(crate) fn run(mut self, records: Vec<u8>, tags: Tags, seeds: Vec<Seed>) {
        // The saved records may be of another version or another cluster. Other members have the current ones.
        if !records.is_empty()
            && let Err(error) = self.command(Command::Restore(records))
        {
            self.shared.events.push(DriverEvent::LogFailed(error.to_string()));
        }
        let _ = self.command(Command::SetTags(tags)); // checked before the start
        self.join(seeds);
        let (acknowledged, reason) =
            self.run_until_ended().unwrap_or_else(|error| (0, format!("system error: {error}")));
        self.shared.close();
        self.shared.members_version.store(u64::MAX, Relaxed);
        if let Some(disk) = self.disk.take() {
            disk.save(self.engine.snapshot()); // written when the disk is dropped
        }
        self.publish_counters();
        self.shared.events.push(DriverEvent::Stopped { acknowledged, reason });
    }

    fn run_until_ended(&mut self) -> io::Result<(usize, String)> {
        let mut events = Events::with_capacity(256);
        let mut scratch = vec![0; SCRATCH];
        let (mut has_datagrams, mut has_connections) = (true, true);
        loop {
            if let Some(ended) = self.ended.take() {
                return Ok(ended);
            }
            self.serve_map();
            let has_broadcasts = self.exchange_room();
            let is_busy = has_datagrams || has_broadcasts || self.streams.is_readable();
            let wait = if is_busy { 0.0 } else { self.next_timeout() };
            if let Err(error) = self.poll.poll(&mut events, Some(Duration::from_secs_f64(wait)))
                && error.kind() != io::ErrorKind::Interrupted
            {
                return Err(error);
            }
            for event in &events {
                match event.token() {
                    UDP => has_datagrams = true,
                    LISTENER => has_connections = true,
                    WAKER => {}
                    token => self.streams.handle_event(token, monotonic(), &mut self.counters),
                }
            }
            self.receive_streams(&mut scratch);
            if has_datagrams {
                has_datagrams = self.receive(&mut scratch);
            }
            self.take_broadcasts(MAX_BROADCASTS);
            self.run_timers();
            while let Ok(job) = self.jobs.try_recv() {
                job(self);
            }
            let now = monotonic();
            if has_connections {
                let registry = self.poll.registry();
                has_connections = self.streams.accept(&self.sockets.listener, registry, now, &mut self.counters);
            }
            self.refresh_seeds(now);
            self.check_watchdog(now);
            if now - self.last_tick >= TICK {
                self.tick(now);
            }
        }
    }

    /// Tell the engine of the application's writes to the shared map, and wake the application if the map has news.
    fn serve_map(&mut self) {
        let Some(map) = self.shared.map.get() else { return };
        if map.lock().take_notice() {
            self.shared.events.wake();
        }
        if map.lock().needs_push() {
            let _ = self.command(Command::PushMap); // cannot fail
        }
    }

    /// Pass about `count` of the application's broadcasts in each lane to the engine.
    fn take_broadcasts(&mut self, count: usize) {
        for lane in [Lane::Urgent, Lane::Ordinary, Lane::Topic] {
            let payloads = self.shared.submissions.take(lane, count);
            if !payloads.is_empty() {
                let _ = self.command(Command::TakeBroadcasts { lane, payloads }); // their size has been checked
            }
        }
    }

    /// Tell the engine and the application how many messages the other one can take. Return whether broadcasts wait for the engine.
    fn exchange_room(&mut self) -> bool {
        // The application wakes this thread only after its queue was full, so the engine must not stay without room for another reason.
        loop {
            let (mut room, known) = (self.shared.events.room(), self.engine.queue_room());
            room[Lane::Topic as usize] = self.shared.subscribers().room(monotonic);
            if room == known || self.engine.has_stopped() {
                break;
            }
            let _ = self.command(Command::SetQueueRoom(room)); // cannot fail
            if self.engine.queue_room() == room {
                break;
            }
        }
        let (is_writable, has_broadcasts) = self.shared.submissions.publish(&self.engine);
        if is_writable {
            self.shared.events.push(DriverEvent::Engine(Event::Writable));
        }
        has_broadcasts
    }

    /// Begin a flush of all messages so far, and return its id. The result goes to `result`, or else to the queue of events.
    pub(crate) fn flush(&mut self, timeout: f64, result: Option<SyncSender<FlushResult>>) -> u64 {
        self.take_broadcasts(usize::MAX);
        self.next_flush += 1;
        self.flushes.extend(result.map(|result| (self.next_flush, result)));
        let _ = self.command(Command::Flush { id: self.next_flush, timeout }); // cannot fail
        self.next_flush
    }

    /// Return the time until the next timer in seconds.
    fn next_timeout(&self) -> f64 {
        let longest = if self.watchdog.is_armed() { CHECK_INTERVAL } else { TICK };
        let due = self.engine.deadline().map_or(f64::INFINITY, |due| due.seconds() - monotonic());
        due.clamp(0.0, if self.shared.submissions.is_watched() { FETCH_INTERVAL } else { longest })
    }

    /// Read datagrams, and handle those with the application's messages last. Return whether more may be waiting.
    fn receive(&mut self, scratch: &mut [u8]) -> bool {
        let (mut handled, mut has_more) = (0, true);
        while has_more && handled < MAX_DATAGRAMS.1 && self.postponed.len() < MAX_POSTPONED {
            match self.sockets.udp.recv_from(scratch) {
                Ok((length, from)) => {
                    self.counters.received_bytes += length as u64;
                    let bytes = &scratch[..length];
                    if length <= MAX_POSTPONED_BYTES && self.engine.carries_messages(bytes) {
                        self.postponed.push_back((from, bytes.to_vec()));
                    } else {
                        let _ = self.handle(Input::Datagram { from, bytes });
                        handled += 1;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => has_more = false, // nothing to read, or an ICMP error about an earlier datagram
            }
        }
        for _ in 0..MAX_DATAGRAMS.0 {
            let Some((from, bytes)) = self.postponed.pop_front() else { return has_more };
            let _ = self.handle(Input::Datagram { from, bytes: &bytes });
        }
        true
    }

    fn run_timers(&mut self) {
        if self.engine.deadline().is_some_and(|due| due.seconds() <= monotonic()) {
            let _ = self.handle(Input::Deadline);
        }
    }

    fn receive_streams(&mut self, scratch: &mut [u8]) {
        for _ in 0..MAX_STREAM_READS {
            if !self.streams.is_readable() {
                break;
            }
            match self.streams.receive(scratch, self.poll.registry(), monotonic(), &mut self.counters) {
                None => {}
                Some((from, ReceivedStream::Message(bytes))) => {
                    let _ = self.handle(Input::Stream { from, bytes: &bytes });
                }
                Some((from, ReceivedStream::Link(socket))) => {
                    self.shared.events.push(DriverEvent::LinkOffered { socket: LinkSocket(socket), from });
                }
            }
        }
    }

    /// Send a command to the engine. If it fails, nothing has changed.
    pub(crate) fn command(&mut self, command: Command) -> Result<(), Error> {
        self.handle(Input::Command(command))
    }

    /// Pass an input to the engine, and carry out the output. Only commands can fail.
    fn handle(&mut self, input: Input<'_>) -> Result<(), Error> {
        let mut output = std::mem::take(&mut self.output);
        let result = self.engine.handle(input, moment(), &mut output);
        self.shared.members_version.store(self.engine.members_version(), Relaxed);
        self.process_output(&mut output);
        self.output = output;
        result
    }

    /// Carry out the engine's output: write its log records to disk, then queue its events, then send its messages.
    ///
    /// An acknowledgement says that the application can read a message, so the acknowledgement must not leave before the event is queued.
    fn process_output(&mut self, output: &mut Output) {
        for record in output.log.drain(..) {
            let Some(disk) = &self.disk else { break };
            match record {
                LogRecord::Ceiling(ceiling) => {
                    if let Err(failure) = disk.reserve(ceiling) {
                        // Nothing may be sent at this incarnation. Other nodes see a crash.
                        self.ended = Some((0, format!("the incarnation cannot be reserved: {failure}")));
                    }
                }
                LogRecord::Membership(records) => disk.append(records),
            }
        }
        if self.ended.is_some() {
            output.clear();
            return;
        }
        let (mut events, mut topic_events) = (Vec::with_capacity(output.events.len()), Vec::new());
        for event in output.events.drain(..) {
            match event {
                Event::Flushed { id, unconfirmed, awaits_join } if self.flushes.contains_key(&id) => {
                    if let Some(result) = self.flushes.remove(&id) {
                        let _ = result.send(FlushResult { unconfirmed, awaits_join }); // fails if a signal has interrupted the caller
                    }
                    continue;
                }
                Event::Stopped { acknowledged, banned, is_flushed } => {
                    self.shared.has_left_unflushed.store(!is_flushed && !banned, Relaxed);
                    let reason = if banned { "banned" } else { self.leave_reason.unwrap_or("left") };
                    self.ended = Some((acknowledged, reason.to_owned()));
                    continue;
                }
                // New addresses of a seed name make the engine join again, which is no news for the application.
                Event::Joined | Event::Alone if self.seeds == JoinProgress::Joined => continue,
                Event::Alone if self.seeds == JoinProgress::Silent => continue,
                Event::Joined => self.seeds = JoinProgress::Joined,
                Event::Alone if self.seeds == JoinProgress::Asking => self.seeds = JoinProgress::Silent,
                _ => {}
            }
            if event.is_for_topics() {
                topic_events.push(event);
            } else {
                events.push(DriverEvent::Engine(event));
            }
        }
        if !topic_events.is_empty() && self.shared.subscribers().deliver(topic_events) {
            self.shared.events.wake();
        }
        if !events.is_empty() {
            self.shared.events.push_all(events);
        }
        for transmission in output.datagrams.drain(..).filter(|transmission| transmission.to != UNRESOLVED) {
            if self.sockets.udp.send_to(&transmission.bytes, transmission.to).is_err() {
                self.counters.unsent += 1;
            }
        }
        if !output.streams.is_empty() {
            let (registry, now) = (self.poll.registry(), monotonic());
            for message in output.streams.drain(..) {
                self.streams.send(message, registry, now, &mut self.counters);
            }
        }
    }

    pub(crate) fn join(&mut self, seeds: Vec<Seed>) {
        self.seeds = if seeds.is_empty() { JoinProgress::None } else { JoinProgress::Asking };
        self.seed_list.replace(seeds);
        let _ = self.command(Command::Join(self.seed_list.for_engine(false))); // cannot fail
    }

    /// Resolve the host names among the seeds when that is due, and pass changed addresses to the engine.
    fn refresh_seeds(&mut self, now: f64) {
        let has_joined = self.seeds == JoinProgress::Joined;
        if self.seed_list.poll(now, has_joined) {
            let _ = self.command(Command::Join(self.seed_list.for_engine(has_joined))); // cannot fail
        }
    }

    /// Set the load that this node reports. The node also reports that it is draining while the application's event loop is blocked.
    pub(crate) fn set_vitals(&mut self, vitals: Vitals) {
        self.vitals = vitals;
        let draining = vitals.draining || self.watchdog.is_blocked;
        let _ = self.command(Command::SetVitals(Vitals { draining, ..vitals })); // cannot fail
    }

    /// Begin to leave, within `timeout` seconds or the engine's own timeout.
    pub(crate) fn leave(&mut self, reason: &'static str, timeout: Option<f64>) {
        self.leave_reason.get_or_insert(reason);
        self.shared.close();
        self.take_broadcasts(usize::MAX);
        let _ = self.command(timeout.map_or(Command::Leave, Command::LeaveWithin)); // cannot fail
    }

    /// End the node without leaving the cluster.
    pub(crate) fn end(&mut self) {
        self.ended.get_or_insert((0, "closed".to_owned()));
    }

    fn check_watchdog(&mut self, now: f64) {
        let event = match self.watchdog.check(self.shared.heartbeats.load(Relaxed), now) {
            None => return,
            Some(WatchdogEvent::Expired(_)) => {
                if self.leave_reason.is_none() {
                    self.leave("blocked", None);
                }
                return;
            }
            Some(WatchdogEvent::Blocked(seconds)) => DriverEvent::Blocked(seconds),
            Some(WatchdogEvent::Unblocked(seconds)) => DriverEvent::Unblocked(seconds),
        };
        self.shared.events.push(event);
        self.set_vitals(self.vitals);
    }

    fn tick(&mut self, now: f64) {
        self.last_tick = now;
        self.streams.sweep(now, &mut self.counters);
        if let Some(disk) = &self.disk
            && disk.needs_snapshot()
        {
            disk.save(self.engine.snapshot());
        }
        self.publish_counters();
    }

    /// Refresh the counters, copy them to the state shared with the [`crate::Driver`], and return them.
    pub(crate) fn publish_counters(&mut self) -> DriverCounters {
        self.counters.engine = self.engine.counters();
        self.counters.connections = self.streams.open_count() as u64;
        self.counters.broadcasts_lost = self.shared.events.total_lost();
        self.counters.log_bytes_lost =
            self.disk.as_ref().map_or(self.counters.log_bytes_lost, MembershipStorage::lost_bytes);
        self.counters.cpu_seconds = thread_cpu();
        *self.shared.counters.lock().unwrap_or_else(PoisonError::into_inner) = self.counters;
        self.counters
    }
}
