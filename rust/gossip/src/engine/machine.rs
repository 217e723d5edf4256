//! State of the gossip engine, its construction, and the dispatch of inputs to its parts.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;

use super::budget::SignatureBudget;
use super::config::{DetectionProtocol, EngineConfig};
use super::contact::VerifiedNodeRecord;
use super::expiry::{SWEEP_INTERVAL, Tombstone, min_renewal_age};
use super::flap::FlapDamping;
use super::flush::PendingFlush;
use super::gossip::GossipSchedule;
use super::heal::RecentLosses;
use super::identity::Identity;
use super::join::SeedState;
use super::join_diagnosis::JoinDiagnosis;
use super::leave::LeaveProgress;
use super::links::RealOrSimulatedLinks;
use super::membership::ShownStatus;
use super::message_receiving::IncomingMessages;
use super::message_sending::OutgoingMessages;
use super::packets::Transport;
use super::partition::PartitionDetector;
use super::payload::PackedPayloads;
use super::probe::{LocalHealth, ProbeTracker};
use super::probe_order::ProbeOrder;
use super::programs::KnownPrograms;
use super::requests::PendingRequests;
use super::roll_call::RollCall;
use super::round_trip::RttEstimator;
use super::routes::Routes;
use super::row_journal::RowJournal;
use super::self_view::SelfView;
use super::shared_map::MapReplication;
use super::signature_checker::SignatureChecker;
use super::subscription::Subscription;
use super::suspicion::Suspicions;
use super::sync::AntiEntropyState;
use super::tags::TagStore;
use super::timers::{EngineClock, Timer, Timers};
use super::verdict::Verdicts;
use super::wall_clock::WallClockMonitor;
use super::{Ban, ClockReading, Command, Counters, Event, FailureCertificate, Input, LogRecord, Output};
use crate::node_record::TagsField;
use crate::rng::Rng;
use crate::{
    BroadcastBuffer, ClusterTag, Error, IdHashBuilder, MembershipTable, NodeId, Priority, Status, Time,
    VersionedStatus, Vitals, ceiling_for,
};

/// Cluster node without sockets and clocks. [`crate::engine`] describes the contract.
#[derive(Debug, Clone)]
pub struct Engine {
    pub(super) config: EngineConfig,
    pub(super) identity: Identity,
    pub(super) id: NodeId,
    pub(super) cluster: ClusterTag,
    pub(super) clock: EngineClock,
    pub(super) wall_clock: WallClockMonitor,
    pub(super) rng: Rng,
    pub(super) timers: Timers,
    pub(super) signatures: SignatureChecker,
    pub(super) budget: SignatureBudget,
    pub(super) links: RealOrSimulatedLinks,
    pub(super) table: MembershipTable,
    /// Latest signed record of each other member.
    pub(super) contacts: HashMap<NodeId, Arc<VerifiedNodeRecord>, IdHashBuilder>,
    pub(super) certificates: HashMap<NodeId, FailureCertificate, IdHashBuilder>,
    pub(super) bans: HashMap<NodeId, Ban, IdHashBuilder>,
    pub(super) tombstones: HashMap<NodeId, Tombstone, IdHashBuilder>,
    /// Time from which each member whose record predates the admission rules must meet these rules.
    pub(super) admission_deadlines: HashMap<NodeId, Time, IdHashBuilder>,
    pub(super) vitals: HashMap<NodeId, Vitals, IdHashBuilder>,
    /// Time at which each node was last sent a rate-limited reply, such as the answer to a handshake.
    pub(super) last_replies: HashMap<NodeId, Time, IdHashBuilder>,
    /// Time at which a refused node or an identity conflict was last reported.
    pub(super) last_refusal_report: Option<Time>,
    /// Members that have been reported for signing conflicting records. Each is reported once.
    pub(super) equivocators: HashSet<NodeId, IdHashBuilder>,
    pub(super) own: LocalNodeState,
    /// Other members that are alive or unreachable.
    pub(super) peers: ProbeOrder,
    pub(super) probes: ProbeTracker,
    pub(super) health: LocalHealth,
    pub(super) round_trips: RttEstimator,
    pub(super) suspicions: Suspicions,
    pub(super) verdicts: Verdicts,
    pub(super) roll_call: RollCall,
    /// Time of the latest ping that was sent to a suspected member outside of the probe schedule.
    pub(super) last_extra_ping: Option<Time>,
    pub(super) partition: PartitionDetector,
    /// Addresses and ids of unreachable members.
    pub(super) watched_addresses: BTreeSet<(SocketAddr, NodeId)>,
    pub(super) recent_losses: RecentLosses,
    pub(super) flaps: FlapDamping,
    pub(super) self_view: SelfView,
    pub(super) buffer: BroadcastBuffer,
    /// Generator for choosing the receivers of messages. `rng` is for jitter and shuffling.
    pub(super) target_rng: Rng,
    pub(super) gossip_schedule: GossipSchedule,
    pub(super) outgoing: OutgoingMessages,
    pub(super) incoming: IncomingMessages,
    pub(super) routes: Routes,
    pub(super) subscription: Subscription,
    pub(super) flushes: Vec<PendingFlush>,
    pub(super) requests: PendingRequests,
    pub(super) tags: TagStore,
    pub(super) map: MapReplication,
    pub(super) syncs: AntiEntropyState,
    pub(super) seeds: SeedState,
    pub(super) diagnosis: JoinDiagnosis,
    pub(super) programs: KnownPrograms,
    pub(super) leaving: LeaveProgress,
    /// Status that the application last saw for each member whose change has not been reported yet.
    pub(super) status_before: HashMap<NodeId, Option<ShownStatus>, IdHashBuilder>,
    pub(super) row_journal: Option<RowJournal>,
    pub(super) members_version: u64,
    pub(super) counters: Counters,
    /// Output collected during the current call of [`Engine::handle`]. Empty between calls.
    pub(super) output: Output,
    /// Records merged during the current call of [`Engine::handle`], to be appended to the write-ahead log.
    pub(super) pending_log: Vec<u8>,
    /// Whether saved records are being restored, which must be neither logged nor gossiped again.
    pub(super) is_restoring: bool,
}

/// Data that the node publishes about itself.
#[derive(Debug, Clone)]
pub(super) struct LocalNodeState {
    pub(super) contact: Arc<VerifiedNodeRecord>,
    pub(super) vitals: Vitals,
    /// Load in the latest gossiped report.
    pub(super) gossiped_vitals: Vitals,
    pub(super) vitals_seq: u64,
    pub(super) is_load_report_scheduled: bool,
    /// Start time of the engine. Shortly after it, other nodes may not have this node's new X25519 key yet.
    pub(super) started_at: Time,
    /// Time at which this node last refuted an accusation that it could not verify.
    pub(super) last_unverified_refutation: Option<Time>,
    ceiling: Option<u64>,
}

impl Engine {
    /// Create a node that knows only itself. [`Command::Restore`] and [`Command::Join`] come next.
    pub fn new(config: EngineConfig, identity: Identity, seed: u64, moment: ClockReading) -> Result<Self, Error> {
        config.check()?;
        let mut rng = Rng::new(seed);
        let hasher = IdHashBuilder::new(rng.bits());
        let id = identity.keys.node_id();
        let cluster = ClusterTag::of(&config.cluster);
        let signatures = SignatureChecker::new(config.rules.signature_cache.clone(), config.rules.check_signatures);
        let links = RealOrSimulatedLinks::new(&config, &identity, cluster, hasher)?;
        let clock = EngineClock::new(moment.now, moment.unix_millis);
        let alive = VersionedStatus::new(identity.incarnation, Status::Alive)?;
        let contact =
            identity.sign(alive, moment.unix_millis, &links.handshake_info(&config), &TagsField::None, None)?;
        let mut engine = Self {
            table: MembershipTable::new(id, config.max_members, hasher)?,
            contacts: HashMap::with_hasher(hasher),
            certificates: HashMap::with_hasher(hasher),
            bans: HashMap::with_hasher(hasher),
            tombstones: HashMap::with_hasher(hasher),
            admission_deadlines: HashMap::with_hasher(hasher),
            vitals: HashMap::with_hasher(hasher),
            last_replies: HashMap::with_hasher(hasher),
            last_refusal_report: None,
            equivocators: HashSet::with_hasher(hasher),
            own: LocalNodeState {
                contact,
                vitals: Vitals::default(),
                gossiped_vitals: Vitals::default(),
                vitals_seq: 0,
                is_load_report_scheduled: false,
                started_at: moment.now,
                last_unverified_refutation: None,
                ceiling: identity.ceiling,
            },
            peers: ProbeOrder::new(id, config.rules.detection == DetectionProtocol::Observers),
            probes: ProbeTracker::default(),
            health: LocalHealth::new(match config.rules.detection {
                DetectionProtocol::Swim => 0,
                DetectionProtocol::Observers | DetectionProtocol::Memberlist => LocalHealth::MAX,
            }),
            round_trips: RttEstimator::new(config.probe_timeout_min, config.probe_timeout_max),
            suspicions: Suspicions::new(hasher),
            verdicts: Verdicts::new(hasher),
            roll_call: RollCall::default(),
            last_extra_ping: None,
            partition: PartitionDetector::default(),
            watched_addresses: BTreeSet::new(),
            recent_losses: RecentLosses::default(),
            flaps: FlapDamping::new(hasher),
            self_view: SelfView::default(),
            buffer: BroadcastBuffer::new(config.buffer_capacity, hasher)?,
            target_rng: Rng::new(rng.bits()),
            gossip_schedule: GossipSchedule::default(),
            outgoing: OutgoingMessages::default(),
            incoming: IncomingMessages::default(),
            routes: Routes::default(),
            subscription: Subscription::default(),
            flushes: Vec::new(),
            requests: PendingRequests::default(),
            tags: TagStore::default(),
            map: MapReplication::default(),
            syncs: AntiEntropyState::default(),
            seeds: SeedState::default(),
            diagnosis: JoinDiagnosis::default(),
            programs: KnownPrograms::default(),
            leaving: LeaveProgress::default(),
            status_before: HashMap::with_hasher(hasher),
            row_journal: None,
            members_version: 0,
            counters: Counters::default(),
            output: Output::default(),
            pending_log: Vec::new(),
            is_restoring: false,
            wall_clock: WallClockMonitor::default(),
            timers: Timers::default(),
            config,
            identity,
            id,
            cluster,
            clock,
            rng,
            signatures,
            budget: SignatureBudget::default(),
            links,
        };
        engine.store_own_record();
        let phase = engine.rng.unit();
        engine.schedule(engine.config.probe_interval * phase, Timer::NextProbe);
        engine.schedule(engine.config.heal_interval * phase, Timer::Heal);
        engine.schedule(SWEEP_INTERVAL * phase, Timer::Sweep);
        // Renewals are spread evenly from the first interval on, even if all nodes start together, but never disturb the initial join.
        let interval = engine.config.resign_interval;
        let quiet = min_renewal_age(interval);
        engine.schedule(quiet + (interval - quiet) * phase, Timer::Renewal);
        Ok(engine)
    }

    /// Return the time for the next call of [`Engine::handle`] with [`Input::Deadline`], by the clock of [`ClockReading::now`].
    pub fn deadline(&self) -> Option<Time> {
        if self.leaving.has_stopped {
            return None;
        }
        self.timers.next().map(|due| self.clock.future_to_caller(due))
    }

    /// Return whether the node has left or is banned, and ignores all input.
    pub fn has_stopped(&self) -> bool {
        self.leaving.has_stopped
    }

    /// Process one input at `moment`, and append the resulting actions to `output`.
    ///
    /// Invalid network input is counted, and is no error for the caller. A command that cannot be carried out is an error and changes
    /// nothing.
    pub fn handle(&mut self, input: Input<'_>, moment: ClockReading, output: &mut Output) -> Result<(), Error> {
        if self.leaving.has_stopped {
            return Ok(());
        }
        self.begin_input(moment, output);
        let mut result = Ok(());
        match input {
            Input::Datagram { from, bytes } => self.receive(from, bytes, Transport::Udp),
            Input::Stream { from, bytes } => self.receive(from, bytes, Transport::Tcp),
            Input::Deadline => {
                while !self.leaving.has_stopped
                    && let Some(timer) = self.timers.pop(self.clock.now)
                {
                    self.fire(timer);
                }
            }
            Input::Command(command) => result = self.execute(command),
        }
        self.end_input(output);
        result
    }

    /// Advance the clock, and collect the engine's actions in `output` until [`Self::end_input`].
    pub(super) fn begin_input(&mut self, moment: ClockReading, output: &mut Output) {
        std::mem::swap(&mut self.output, output);
        let clock = self.row_journal.is_some().then(|| self.clock.clone());
        if let Some(seconds) = self.advance_clock(moment) {
            self.health.record_failures(1);
            self.output.events.push(Event::Paused(seconds));
            self.resume_map();
            self.expect_hold_notices();
            if let Some(before) = clock {
                self.record_moved_heartbeats(&before);
            }
        }
        self.detect_clock_jump(moment);
        self.reserve_incarnation(); // also reserves the first incarnation after the start
    }

    /// Advance only the clock. Return the duration of a stall in seconds, if there was one.
    pub(super) fn advance_clock(&mut self, moment: ClockReading) -> Option<f64> {
        let limit = if self.config.rules.pause_guard { self.config.pause_limit } else { f64::INFINITY };
        self.clock.unix_millis = moment.unix_millis;
        self.clock.advance(moment.now, self.timers.next(), limit)
    }

    pub(super) fn end_input(&mut self, output: &mut Output) {
        self.reserve_incarnation();
        if !self.pending_log.is_empty() {
            self.output.log.push(LogRecord::Membership(std::mem::take(&mut self.pending_log)));
        }
        std::mem::swap(&mut self.output, output);
    }

    fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::NextProbe => self.probe_next(),
            Timer::ProbeTimeout(nonce) => self.probe_timed_out(nonce),
            Timer::IndirectProbeTimeout(nonce) => self.indirect_probe_timed_out(nonce),
            Timer::Gossip => self.gossip(),
            Timer::DeathTimeout(subject, incarnation) => self.declare_dead(subject, incarnation),
            Timer::SecondZoneTimeout(subject, incarnation) => self.certify(&subject, incarnation, true),
            Timer::Recheck(subject, since, rechecks) => self.recheck(subject, since, rechecks),
            Timer::RollCall => self.continue_roll_call(),
            Timer::Heal => self.heal(),
            Timer::Renewal => self.renew_record(),
            Timer::ViewReport => self.report_view(),
            Timer::Sweep => self.sweep(),
            Timer::Join => self.retry_join(),
            Timer::Inquiries => self.continue_diagnosis(),
            Timer::SyncCheck => self.check_sync(),
            Timer::Leave => self.repeat_leave(),
            Timer::FlapHoldEnd(evidence, subject, returns) => self.end_flap_hold(evidence, subject, returns),
            Timer::SelfView => self.check_self_view(),
            Timer::LoadReport => self.gossip_vitals(),
            Timer::AntiEntropy => self.sync_again(),
            Timer::Send(key) => self.run_log(key),
            Timer::Acknowledge => self.send_acknowledgements(),
            Timer::Repair => self.repair(),
            Timer::Subscription => self.continue_subscription(),
            Timer::VacantSeed => self.greet_vacant_seeds(),
            Timer::Flush => self.complete_flushes(),
            Timer::Requests => self.check_requests(),
            Timer::MapRound => self.run_map_round(),
            Timer::MapPush => self.push_map_and_pause(),
            Timer::MapExpiry => self.handle_map_expiry(),
            Timer::MapRepair(request) => self.retry_map_repair(request),
            Timer::PublishTags => self.publish_tags(),
            Timer::FetchTags => self.fetch_tags(),
        }
    }

    fn execute(&mut self, command: Command) -> Result<(), Error> {
        match command {
            Command::Join(seeds) => self.join(seeds),
            Command::Restore(records) => self.restore(&records)?,
            Command::Leave => self.leave(self.config.leave_timeout),
            Command::LeaveWithin(timeout) => self.leave(timeout),
            Command::Broadcast { lane, payload } => self.broadcast(lane, &payload)?,
            Command::TakeBroadcasts { lane, payloads } => {
                let too_long = |payload: &[u8]| Error::check_size("broadcast", payload.len(), lane.max_message());
                payloads.iter().flat_map(PackedPayloads::iter).try_for_each(too_long)?;
                payloads.iter().flat_map(PackedPayloads::iter).for_each(|payload| self.append((lane, None), payload));
            }
            Command::Flush { id, timeout } => self.flush(Some(id), timeout, timeout),
            Command::Send { to, payload } => self.send_message(to, &payload)?,
            Command::Request { to, id, payload, timeout } => self.send_request(to, id, &payload, timeout)?,
            Command::Reply { to, id, payload, is_refusal } => self.send_reply(to, id, &payload, is_refusal)?,
            Command::SetQueueRoom(room) => self.set_queue_room(room),
            Command::SetTags(tags) => self.set_tags(tags)?,
            Command::OpenMap { replica, has_fixed_address } => self.open_map(replica, has_fixed_address)?,
            Command::PushMap => self.request_map_push(),
            Command::SetVitals(vitals) => self.set_vitals(vitals),
            Command::SetMetadata { name, metadata } => {
                self.change_own_record(|own| (own.name, own.metadata) = (name, metadata))?;
            }
            Command::SetAdmission(admission) => self.set_admission(admission),
            Command::SetTicket(ticket) => self.change_own_record(|own| own.ticket = Some(ticket))?,
            Command::Ban(ban) => self.handle_ban(ban)?,
            Command::ForceLeave(subject) => self.force_leave(subject),
            Command::Observe { node, status } => self.observe(&node, status),
        }
        Ok(())
    }

    /// Apply `change` to this node's identity, then sign and gossip the new record. The change is undone if signing fails.
    fn change_own_record(&mut self, change: impl FnOnce(&mut Identity)) -> Result<(), Error> {
        let before = self.identity.clone();
        change(&mut self.identity);
        let issued = self.publish_record(self.incarnation(), Status::Alive);
        if issued.is_err() {
            self.identity = before;
        }
        self.refit_tags();
        issued
    }

    /// Start a timer that fires `seconds` from now.
    pub(super) fn schedule(&mut self, seconds: f64, timer: Timer) {
        self.timers.set(self.clock.after(seconds), timer);
    }

    /// Return the node's current incarnation.
    pub fn incarnation(&self) -> u64 {
        self.own.contact.precedence.incarnation()
    }

    /// Sign and gossip this node's record.
    pub(super) fn publish_record(&mut self, incarnation: u64, status: Status) -> Result<(), Error> {
        // Members order records by incarnation and then by date, so only a new incarnation can have an earlier date.
        let (incarnation, issued_at) = if self.is_own_record_postdated() {
            (incarnation.max(self.incarnation() + 1), self.clock.unix_millis)
        } else {
            (incarnation, self.clock.unix_millis.max(self.own.contact.issued_at + 1))
        };
        let precedence = VersionedStatus::new(incarnation, status)?;
        let mut handshake_info = self.links.handshake_info(&self.config);
        handshake_info.is_hidden = self.self_view.is_announced && status == Status::Alive;
        let ends = (status == Status::Left).then(|| self.stream_ends());
        let contact = self.identity.sign(precedence, issued_at, &handshake_info, &self.tags.published, ends)?;
        let refutes = precedence.incarnation() > self.incarnation();
        let before = std::mem::replace(&mut self.own.contact, Arc::clone(&contact));
        self.store_own_record();
        let priority = if refutes { Priority::Refutation } else { Priority::of(status) }; // a refutation is urgent
        self.log_and_gossip_node(&contact, Some(&before), priority);
        Ok(())
    }

    /// Copy this node's current record to its row in the membership table.
    fn store_own_record(&mut self) {
        let (precedence, now) = (self.own.contact.precedence, self.clock.now);
        // This node's row always exists, so neither call can fail.
        let _ = self.table.update(self.id, Some(precedence.incarnation()), precedence.status(), None, now);
        self.table.store_record(&self.id, Arc::clone(&self.own.contact.stored));
    }

    /// Emit a log record that reserves the current incarnation number, so that it is not reused after a restart.
    fn reserve_incarnation(&mut self) {
        if !self.config.rules.reserve_incarnations {
            return;
        }
        let ceiling = ceiling_for(self.incarnation(), self.own.ceiling);
        if let Some(ceiling) = ceiling.expect("a precedence holds no incarnation above the last") {
            self.own.ceiling = Some(ceiling);
            self.output.log.push(LogRecord::Ceiling(ceiling));
        }
    }

    /// Return the number of signatures of records that the engine has checked.
    pub fn signature_checks(&self) -> u64 {
        self.signatures.checked_count()
    }

    /// Return all counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }
}
