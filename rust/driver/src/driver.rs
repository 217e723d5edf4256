//! Handle for starting the thread of a cluster node, sending requests to that thread, and stopping it.

use std::fmt;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;

use mio::Poll;
use palaver_fork::ParentOnly;
use palaver_gossip::engine::{AdmissionPolicy, Command, Engine, EngineConfig, Identity, Lane, Member, Topic};
use palaver_gossip::{
    AdmissionTicket, Error, Lifetime, MapHandle, MapReplica, NodeId, Status, Vitals, first_incarnation,
};

use crate::clock;
use crate::counters::DriverCounters;
use crate::disk::{MembershipStorage, RestoredState};
use crate::event_queue::{DriverEvent, EventQueue};
use crate::reactor::{Reactor, WAKER};
use crate::seeds::{Seed, SeedList};
use crate::settings::{Settings, StartError};
use crate::sockets;
use crate::submissions::Submissions;
use crate::subscribers::{Subscribers, TopicEvent};
use crate::waker::Waker;
use crate::watchdog::LoopWatchdog;

/// Maximum number of pending requests for the thread. Further callers block.
const MAX_JOBS: usize = 256;

pub(crate) type Job = Box<dyn FnOnce(&mut Reactor) + Send>;

/// Event queue, heartbeat count and counters, shared between the node's thread and its [`Driver`].
#[derive(Debug)]
pub(crate) struct SharedDriverState {
    pub(crate) events: Arc<EventQueue>,
    pub(crate) submissions: Submissions,
    subscribers: Mutex<Subscribers>,
    /// Whether the node has left although a member had not acknowledged a message.
    pub(crate) has_left_unflushed: AtomicBool,
    pub(crate) heartbeats: AtomicU64,
    /// [`Engine::members_version`], or `u64::MAX` after the thread has ended.
    pub(crate) members_version: AtomicU64,
    pub(crate) counters: Mutex<DriverCounters>,
    pub(crate) map: OnceLock<MapHandle>,
}

impl SharedDriverState {
    pub(crate) fn subscribers(&self) -> MutexGuard<'_, Subscribers> {
        self.subscribers.lock().unwrap_or_else(PoisonError::into_inner) // no code panics while the lock is held
    }

    /// Refuse all further broadcasts, and writes to the shared map.
    pub(crate) fn close(&self) {
        self.submissions.close();
        if let Some(map) = self.map.get() {
            map.lock().close();
        }
    }
}

/// Error of a request to a node that has stopped. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeStopped;

impl fmt::Display for NodeStopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the node has stopped: its last event has the reason; nothing was changed")
    }
}

impl std::error::Error for NodeStopped {}

/// Progress of joining the cluster through seeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinProgress {
    /// There are no seeds.
    None,
    /// No seed has answered yet.
    Asking,
    /// No seed has answered after three attempts. The node continues to try.
    Silent,
    /// A seed has answered.
    Joined,
}

/// Summary of which members can be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reachability {
    /// Number of members, including this node.
    pub members: usize,
    /// Members that are alive, but do not answer this node.
    pub suspected: Vec<NodeId>,
    /// Members that a quorum has found unreachable.
    pub unreachable: Vec<NodeId>,
    /// Members declared dead.
    pub dead: Vec<NodeId>,
    /// Whether a partition is suspected, so that no member is declared dead.
    pub partition_suspected: bool,
    /// Progress of joining through seeds.
    pub seeds: JoinProgress,
}

/// Outcome of a flush.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FlushResult {
    /// Members that have not acknowledged a message.
    pub unconfirmed: Vec<NodeId>,
    /// Whether broadcasts still wait for the first join.
    pub awaits_join: bool,
}

/// Cluster node that runs on its own thread. Dropping it ends the node without leaving the cluster.
#[derive(Debug)]
pub struct Driver {
    shared: Arc<SharedDriverState>,
    jobs: SyncSender<Job>,
    waker: Arc<Waker>,
    thread: Mutex<Option<JoinHandle<()>>>,
    bound: SocketAddr,
    advertised: SocketAddr,
    has_fixed_address: bool,
    /// Id of the next request. It begins at random, so that a late reply to an earlier process matches no request.
    next_request: AtomicU64,
}

/// Return the first incarnation of a process. It includes the milliseconds, so that a node without a disk can restart within a second.
fn incarnation_at(ceiling: Option<u64>, unix_millis: u64) -> Result<u64, Error> {
    let seconds = unix_millis / 1_000;
    Ok(first_incarnation(ceiling, seconds)?.max(first_incarnation(None, seconds)? + unix_millis % 1_000 * 64))
}

impl Driver {
    /// Bind the sockets, read the saved state and start the node. If any step fails, everything is released.
    pub fn start(settings: Settings) -> Result<Self, StartError> {
        settings.check()?;
        let subscribers = Subscribers::new(settings.queue, settings.config.waits_for_readers);
        let events = Arc::new(EventQueue::new(settings.queue).map_err(StartError::System)?);
        let (disk, restored) = match &settings.state_dir {
            None => (None, RestoredState::default()),
            Some(directory) => {
                let salt = u64::from_le_bytes(random()?);
                let (disk, restored) = MembershipStorage::open(directory, salt, Arc::clone(&events))?;
                (Some(disk), restored)
            }
        };
        let sockets = sockets::bind(settings.bind)?;
        let has_fixed_address = settings.bind.port() != 0 || settings.advertise.is_some();
        let bound = sockets.address;
        let advertised = settings.advertise.unwrap_or(bound);
        let identity = Identity {
            keys: settings.keys,
            name: settings.name,
            address: advertised,
            metadata: settings.metadata,
            incarnation: incarnation_at(restored.ceiling, clock::moment().unix_millis)?,
            ceiling: restored.ceiling,
            exchange_secret: random()?,
            ticket: settings.ticket,
        };
        let seed = u64::from_le_bytes(random()?);
        let config = EngineConfig { allows_aes: true, ..settings.config };
        let engine = Engine::new(config, identity, seed, clock::moment())?;
        engine.check_tags(&settings.tags)?;
        let next_request = AtomicU64::new(u64::from_le_bytes(random()?) >> 1);
        let poll = ParentOnly::open(Poll::new).map_err(StartError::System)?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER).map_err(StartError::System)?);
        let seed_list = SeedList::new(settings.resolver, Arc::clone(&waker), bound, advertised);
        let (jobs, waiting_jobs) = sync_channel(MAX_JOBS);
        let shared = Arc::new(SharedDriverState {
            events,
            submissions: Submissions::new(&engine),
            subscribers: Mutex::new(subscribers),
            has_left_unflushed: AtomicBool::new(false),
            heartbeats: AtomicU64::new(0),
            members_version: AtomicU64::new(0),
            counters: Mutex::default(),
            map: OnceLock::new(),
        });
        let watchdog = LoopWatchdog::new(settings.blocked_after, settings.leave_after);
        let reactor = Reactor::new(engine, sockets, poll, disk, Arc::clone(&shared), waiting_jobs, watchdog, seed_list)
            .map_err(StartError::System)?;
        let (state, seeds, tags) = (Arc::clone(&shared), settings.seeds, settings.tags);
        let run = move || {
            let result = std::panic::catch_unwind(AssertUnwindSafe(|| reactor.run(restored.records, tags, seeds)));
            if result.is_err() {
                let reason = "the node's thread panicked: see the standard error".to_owned();
                state.close();
                state.members_version.store(u64::MAX, Relaxed);
                state.events.push(DriverEvent::Stopped { acknowledged: 0, reason });
            }
        };
        let thread = std::thread::Builder::new().name("palaver-gossip".to_owned());
        let thread = thread.spawn(run).map_err(StartError::System)?;
        Ok(Self {
            shared,
            jobs,
            waker,
            thread: Mutex::new(Some(thread)),
            bound,
            advertised,
            has_fixed_address,
            next_request,
        })
    }

    /// Return whether this process is a fork of the one that started the node. The thread then belongs to the parent, and
    /// this handle must be neither used nor dropped, because other threads may have held its locks at the fork.
    pub fn is_forked(&self) -> bool {
        self.shared.events.is_forked()
    }

    /// Run a closure on the node's thread, and wait for its result.
    fn call<R: Send + 'static>(&self, job: impl FnOnce(&mut Reactor) -> R + Send + 'static) -> Result<R, NodeStopped> {
        let (sender, receiver) = sync_channel(1);
        let job: Job = Box::new(move |reactor| {
            let _ = sender.send(job(reactor)); // the caller waits, so this cannot fail
        });
        self.jobs.send(job).map_err(|_| NodeStopped)?;
        self.waker.wake();
        receiver.recv().map_err(|_| NodeStopped)
    }

    /// Return the address that the node listens at.
    pub fn bound(&self) -> SocketAddr {
        self.bound
    }

    /// Return the gossip address that this node announces to other nodes.
    pub fn advertised(&self) -> SocketAddr {
        self.advertised
    }

    /// Return the file descriptor that is readable while events are queued.
    pub fn fd(&self) -> RawFd {
        self.shared.events.fd()
    }

    /// Remove and return all queued events, without waiting for new ones.
    ///
    /// With `hold`, broadcasts, gaps and direct messages keep their room in the queue until [`Self::release`].
    pub fn drain(&self, hold: bool) -> Vec<DriverEvent> {
        let (events, has_new_room) = self.shared.events.drain(hold);
        self.wake_if(has_new_room);
        events
    }

    /// Free the room of the oldest message that [`Self::drain`] has held.
    pub fn release(&self) {
        self.wake_if(self.shared.events.release());
    }

    fn wake_if(&self, is_needed: bool) {
        if is_needed {
            self.waker.wake();
        }
    }

    /// Queue a broadcast, without waiting for the node's thread. Fails if it is too long, its lane has no room, or the node has stopped.
    pub fn broadcast(&self, lane: Lane, payload: &[u8]) -> Result<(), Error> {
        self.wake_if(self.shared.submissions.push(lane, payload)?);
        Ok(())
    }

    /// Add a subscriber of a topic, and return its id. [`Self::fd`] also becomes readable when an idle subscriber gets an event.
    pub fn subscribe(&self, topic: Topic<'_>) -> u64 {
        self.shared.subscribers().add(topic)
    }

    /// Remove a subscriber with its unread events.
    pub fn unsubscribe(&self, subscriber: u64) {
        self.shared.subscribers().remove(subscriber);
        self.waker.wake();
    }

    /// Return the subscribers that were idle and have got an event since the last call.
    pub fn take_woken_subscribers(&self) -> Vec<u64> {
        std::mem::take(&mut self.shared.subscribers().woken).into_iter().collect()
    }

    /// Remove and return the oldest unread event of a subscriber.
    pub fn next_topic_event(&self, subscriber: u64) -> Option<TopicEvent> {
        let (event, has_new_room) = self.shared.subscribers().take(subscriber)?;
        self.wake_if(has_new_room);
        Some(event)
    }

    /// Begin to replicate the shared map. From now on, [`Self::fd`] is also readable after [`MapReplica::take_notice`].
    pub fn open_map(&self) -> Result<Result<(), Error>, NodeStopped> {
        self.command(Command::OpenMap { replica: self.map().clone(), has_fixed_address: self.has_fixed_address })
    }

    /// Call `action` with this node's copy of the shared map, which has no expired entry even if the node's thread is late or has stopped.
    pub fn read_map<R>(&self, action: impl FnOnce(&mut MapReplica) -> R) -> R {
        let mut replica = self.map().lock();
        if replica.has_deadlines() {
            replica.expire(clock::map_time());
        }
        action(&mut replica)
    }

    fn map(&self) -> &MapHandle {
        self.shared.map.get_or_init(MapHandle::default)
    }

    /// Set or delete a key of the open shared map, without waiting for the node's thread.
    pub fn write_map(&self, key: &str, value: Option<&[u8]>, lifetime: Lifetime) -> Result<(), Error> {
        let mut replica = self.map().lock();
        let was_woken = replica.needs_push();
        replica.write(key, value, lifetime, clock::map_time())?;
        let (needs_push, has_notice) = (replica.needs_push(), replica.take_notice());
        drop(replica);
        self.wake_if(needs_push && !was_woken);
        if has_notice {
            self.shared.events.wake();
        }
        Ok(())
    }

    /// Send a request to a member, and return its id.
    pub fn request(&self, to: NodeId, payload: Vec<u8>, timeout: f64) -> Result<Result<u64, Error>, NodeStopped> {
        let id = self.next_request.fetch_add(1, Relaxed);
        Ok(self.command(Command::Request { to, id, payload, timeout })?.map(|()| id))
    }

    /// Begin a flush of at most `timeout` seconds. Return the channel for its result, which closes if the node stops first.
    pub fn flush(&self, timeout: f64) -> Result<Receiver<FlushResult>, NodeStopped> {
        let (sender, receiver) = sync_channel(1);
        self.call(move |reactor| reactor.flush(timeout, Some(sender)))?;
        Ok(receiver)
    }

    /// Begin a flush without waiting for it. Return the id that its event [`palaver_gossip::engine::Event::Flushed`] will have.
    pub fn begin_flush(&self, timeout: f64) -> Result<u64, NodeStopped> {
        self.call(move |reactor| reactor.flush(timeout, None))
    }

    /// Return whether the node has left although a member had not acknowledged a message.
    pub fn has_left_unflushed(&self) -> bool {
        self.shared.has_left_unflushed.load(Relaxed)
    }

    /// Signal to the watchdog that the application's event loop is running.
    pub fn record_heartbeat(&self) {
        self.shared.heartbeats.fetch_add(1, Relaxed);
    }

    /// Return the current counters, or the final ones of a stopped node.
    pub fn counters(&self) -> DriverCounters {
        self.call(Reactor::publish_counters)
            .unwrap_or_else(|_| *self.shared.counters.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Send a command to the engine.
    pub fn command(&self, command: Command) -> Result<Result<(), Error>, NodeStopped> {
        self.call(|reactor| reactor.command(command))
    }

    /// Replace the seeds, and join the cluster through the new ones.
    pub fn join(&self, seeds: Vec<Seed>) -> Result<(), NodeStopped> {
        self.call(|reactor| reactor.join(seeds))
    }

    /// Set the load that this node reports to the other members.
    pub fn set_vitals(&self, vitals: Vitals) -> Result<(), NodeStopped> {
        self.call(move |reactor| reactor.set_vitals(vitals))
    }

    /// Replace the admission rules. Fails if they would let anybody join at an address that other machines can reach.
    pub fn set_admission(
        &self,
        admission: AdmissionPolicy,
        ticket: Option<AdmissionTicket>,
    ) -> Result<Result<(), StartError>, NodeStopped> {
        self.call(move |reactor| {
            Settings::check_exposure(&admission, reactor.sockets.address)?;
            if let Some(ticket) = ticket {
                reactor.command(Command::SetTicket(ticket))?; // first, because it can fail before anything has changed
            }
            Ok(reactor.command(Command::SetAdmission(admission))?)
        })
    }

    /// Set whether the application accepts TCP connections for room traffic from other nodes. Each arrives as [`DriverEvent::LinkOffered`].
    pub fn take_links(&self, take: bool) -> Result<(), NodeStopped> {
        self.call(move |reactor| reactor.streams.takes_links = take)
    }

    /// Start to flush and leave the cluster, within `timeout` seconds or the engine's own timeout. [`DriverEvent::Stopped`] follows.
    pub fn leave(&self, timeout: Option<f64>) -> Result<(), NodeStopped> {
        self.call(move |reactor| reactor.leave("left", timeout))
    }

    /// Return whether the thread has ended. False while another caller waits for its end in `close`.
    pub fn has_exited(&self) -> bool {
        self.thread.try_lock().is_ok_and(|thread| thread.as_ref().is_none_or(JoinHandle::is_finished))
    }

    /// End the node without leaving the cluster, and wait until files and sockets are closed.
    pub fn close(&self) {
        let _ = self.call(Reactor::end); // fails if the node has already ended
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner); // a second caller waits here for the end, too
        if let Some(thread) = thread.take() {
            let _ = thread.join(); // a panic has been reported in the `Stopped` event
        }
    }

    /// Run `query` with the engine on the node's thread, and return its result.
    pub fn query<R: Send + 'static>(
        &self,
        query: impl FnOnce(&Engine) -> R + Send + 'static,
    ) -> Result<R, NodeStopped> {
        self.call(|reactor| query(&reactor.engine))
    }

    /// Return a number that changes with [`Engine::members_version`], before the events of the change are queued, and at the node's end.
    pub fn members_version(&self) -> u64 {
        self.shared.members_version.load(Relaxed)
    }

    /// Return a summary of which members can be reached.
    pub fn reachability(&self) -> Result<Reachability, NodeStopped> {
        self.call(|reactor| {
            let members = reactor.engine.members_where(|_, status| status <= Status::Dead);
            let ids = |is: &dyn Fn(&Member) -> bool| {
                members.iter().filter(|member| is(member)).map(|member| member.id).collect()
            };
            Reachability {
                members: members.iter().filter(|member| member.status < Status::Dead).count(),
                suspected: ids(&|member| member.suspected && member.status == Status::Alive),
                unreachable: ids(&|member| member.status == Status::Unreachable && member.id != reactor.engine.id()),
                dead: ids(&|member| member.status == Status::Dead),
                partition_suspected: reactor.engine.is_partition_suspected(),
                seeds: reactor.seeds,
            }
        })
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.close();
    }
}

fn random<const N: usize>() -> Result<[u8; N], StartError> {
    let mut bytes = [0; N];
    let system = |error: getrandom::Error| StartError::System(std::io::Error::other(error.to_string()));
    getrandom::fill(&mut bytes).map_err(system)?;
    Ok(bytes)
}
