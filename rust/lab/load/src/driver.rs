//! Event loop of a run. It reads and writes for all clients, sends due messages, and controls the phases.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use palaver_platform::Timer;

use crate::addresses::ServerAddresses;
use crate::calls::Calls;
use crate::client::{Client, Role, State};
use crate::cpu_usage::{CpuUsage, cpu_time, cpu_usage};
use crate::flow::Flow;
use crate::plan::{Pace, Phase, Plan};
use crate::progress::{ABORT, Progress, STOP, Shared, lock};
use crate::report::{Notes, Report, Stage};

/// Maximum time between iterations of the loop, so that phases end in time.
const TICK: Duration = Duration::from_millis(20);
/// Size of the read buffer in bytes.
const SCRATCH: usize = 256 << 10;
/// Time limit for disconnecting all clients.
const CLOSING: Duration = Duration::from_secs(10);
pub(crate) const SECOND: u64 = 1_000_000_000;

pub(crate) struct Driver {
    pub(crate) plan: Arc<Plan>,
    pub(crate) servers: ServerAddresses,
    pub(crate) poll: Poll,
    pub(crate) clients: Vec<Client>,
    pub(crate) flows: Vec<Flow>,
    pub(crate) calls: Calls,
    pub(crate) stages: Vec<Stage>,
    pub(crate) notes: Notes,
    pub(crate) progress: Progress,
    /// Time in nanoseconds since `epoch`.
    pub(crate) now: u64,
    /// Number of clients that are joining before the stages begin.
    pub(crate) joining: usize,
    /// Index in `permanent` of the next client to connect.
    next_entry: usize,
    /// Clients that do not churn.
    permanent: Vec<usize>,
    /// Number of clients at the start of `permanent` that join before all others.
    first_clients: usize,
    pub(crate) churning: Vec<usize>,
    /// Time at which data was received last.
    pub(crate) last_received: u64,
    /// For each open-loop stage, the time of its next message and the number of messages sent.
    pub(crate) due: Vec<(u64, usize)>,
    /// Start time of each open-loop stage.
    pub(crate) due_begin: Vec<u64>,
    /// Flows of each stage.
    pub(crate) flows_of: Vec<Vec<usize>>,
    pub(crate) scratch: Vec<u8>,
    pub(crate) mask: u32,
    /// Flows that the server has told to wait, by the end of that time.
    pub(crate) paused: BTreeSet<(u64, usize)>,
    /// Number of fences without an answer.
    pub(crate) fences: usize,
    /// Disconnected clients that are reconnecting.
    pub(crate) reconnecting: Vec<usize>,
    shared: Arc<Shared>,
    epoch: Instant,
    phase_began: u64,
    measuring_began: u64,
    ticked: u64,
    timer: Timer,
    before: CpuUsage,
    report: Report,
    /// Number of rounds started.
    rounds: u64,
}

impl Driver {
    pub(crate) fn new(plan: Plan, shared: Arc<Shared>) -> Result<Self, String> {
        let kernel = |error: io::Error| format!("the kernel refuses: {error}");
        let servers = ServerAddresses::new(&plan)?;
        let poll = Poll::new().map_err(kernel)?;
        let timer = Timer::new().map_err(kernel)?;
        if let Some(descriptor) = timer.descriptor() {
            let token = Token(plan.clients.len());
            poll.registry().register(&mut SourceFd(&descriptor), token, Interest::READABLE).map_err(kernel)?;
        }
        let mut clients: Vec<Client> = plan.clients.iter().map(|_| Client::default()).collect();
        for (index, client) in clients.iter_mut().enumerate() {
            client.home = servers.home_of(index);
        }
        let flows: Vec<Flow> = plan.flows.iter().map(Flow::new).collect();
        let mut flows_of = vec![Vec::new(); plan.stages.len()];
        for (index, (flow, state)) in plan.flows.iter().zip(&flows).enumerate() {
            flows_of[flow.stage].push(index);
            clients[flow.sender].sends.push(index);
            for (receiver, &client) in flow.receivers.iter().enumerate() {
                clients[client].roles.push(Role { flow: index, receiver, is_reply: false });
            }
            if flow.reply.is_some() {
                clients[flow.sender].roles.push(Role { flow: index, receiver: state.replies(), is_reply: true });
            }
        }
        let (churning, mut permanent): (Vec<_>, Vec<_>) =
            (0..clients.len()).partition(|&index| plan.clients[index].churns.is_some());
        let first_clients: BTreeSet<usize> = plan.first_clients.iter().copied().collect();
        permanent.sort_by_key(|index| !first_clients.contains(index));
        Ok(Self {
            servers,
            poll,
            clients,
            flows,
            calls: Calls::new(&plan),
            stages: plan.stages.iter().map(|_| Stage::default()).collect(),
            notes: Notes::default(),
            progress: Progress::default(),
            now: 0,
            joining: 0,
            next_entry: 0,
            permanent,
            first_clients: first_clients.len(),
            churning,
            last_received: 0,
            due: vec![(0, 0); plan.stages.len()],
            due_begin: vec![0; plan.stages.len()],
            flows_of,
            scratch: vec![0; SCRATCH],
            mask: 0x9e37_79b9,
            paused: BTreeSet::new(),
            fences: 0,
            reconnecting: Vec::new(),
            shared,
            epoch: Instant::now(),
            phase_began: 0,
            measuring_began: 0,
            ticked: 0,
            timer,
            before: CpuUsage::default(),
            report: Report::default(),
            rounds: 0,
            plan: Arc::new(plan),
        })
    }

    /// Run the plan. Each phase has a time limit, so this ends whatever the server does.
    pub(crate) fn run(mut self) -> io::Result<Report> {
        self.epoch = Instant::now();
        self.before = cpu_usage();
        let mut events = Events::with_capacity(1024);
        let timer = Token(self.clients.len());
        while self.progress.phase != Phase::Done {
            self.advance();
            match self.poll.poll(&mut events, Some(self.timer.poll_timeout(TICK))) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                done => done?,
            }
            self.update_clock();
            for event in &events {
                if event.token() == timer {
                    continue;
                }
                let client = event.token().0;
                let over = event.is_read_closed() || event.is_error();
                if event.is_readable() || over {
                    self.on_readable(client, over);
                }
                if event.is_writable() {
                    self.flush(client);
                }
            }
            self.send_due()?;
            *lock(&self.shared.progress) = self.progress;
        }
        self.write_report();
        *lock(&self.shared.progress) = self.progress;
        Ok(self.report)
    }

    pub(crate) fn update_clock(&mut self) {
        self.now = self.epoch.elapsed().as_nanos() as u64;
    }

    /// End the current phase if it is complete.
    fn advance(&mut self) {
        self.update_clock();
        if self.now >= self.ticked + TICK.as_nanos() as u64 {
            self.ticked = self.now;
            self.progress.cpu = cpu_time();
            self.check_churning();
            self.check_reconnecting();
            self.check_overdue();
        }
        let timing = self.plan.timing;
        let since = Duration::from_nanos(self.now - self.phase_began);
        let stop = self.shared.stop.load(Relaxed);
        if stop >= STOP && self.progress.phase != Phase::Closing {
            self.report.stopped = true;
            self.leave_measuring();
            self.begin_phase(Phase::Closing);
        }
        if stop >= ABORT {
            self.progress.phase = Phase::Done;
        }
        match self.progress.phase {
            Phase::Connecting => {
                self.connect_clients();
                if self.joining + self.calls.negotiating == 0 && self.next_entry == self.permanent.len() {
                    self.end_connecting();
                } else if since > timing.connect {
                    self.abort_joining();
                    self.end_connecting();
                }
            }
            Phase::Settling
                if Duration::from_nanos(self.now.saturating_sub(self.last_received)) >= timing.settle
                    || since > timing.settle.saturating_mul(10) =>
            {
                self.report.settled = self.last_received;
                if timing.rounds {
                    self.begin_phase(Phase::Waiting);
                } else {
                    self.begin_phase(Phase::Warming);
                    self.start_stages();
                }
            }
            Phase::Waiting if self.shared.rounds.load(Relaxed) > self.rounds => {
                self.rounds += 1;
                self.begin_phase(Phase::Warming);
                self.start_stages();
            }
            Phase::Warming if since >= timing.warm_up => {
                let now = self.now;
                self.stages.iter_mut().for_each(|stage| stage.clear(now));
                self.flows.iter_mut().for_each(Flow::start_counting);
                self.before = cpu_usage();
                self.begin_phase(Phase::Measuring);
            }
            Phase::Measuring if since >= timing.measure => {
                self.leave_measuring();
                self.begin_phase(Phase::Draining);
            }
            Phase::Draining if since >= timing.drain || self.is_drained() => {
                self.count_undrained();
                if timing.rounds {
                    self.write_report();
                    *lock(&self.shared.round) = Some(self.report.clone());
                    self.begin_phase(Phase::Waiting);
                } else {
                    self.begin_phase(Phase::Closing);
                }
            }
            Phase::Closing if since > CLOSING || self.is_empty() => self.progress.phase = Phase::Done,
            _ => {}
        }
    }

    /// Return whether no message and no join is in transit. A join lasts until its connection has closed.
    fn is_drained(&self) -> bool {
        self.flows.iter().all(|flow| flow.pending == 0)
            && self.calls.unanswered == 0
            && self.churning.iter().all(|&index| self.clients[index].state == State::Disconnected)
    }

    fn is_empty(&self) -> bool {
        self.clients.iter().all(|client| client.state == State::Disconnected)
    }

    fn begin_phase(&mut self, phase: Phase) {
        self.progress.phase = phase;
        self.phase_began = self.now;
        *lock(&self.shared.progress) = self.progress;
        if phase == Phase::Closing {
            self.send_all_goodbyes();
        }
    }

    fn leave_measuring(&mut self) {
        if self.progress.phase == Phase::Measuring {
            self.report.measured = self.now - self.phase_began;
            let spent = cpu_usage();
            self.report.cpu = spent.cpu - self.before.cpu;
            self.report.waited = spent.waited - self.before.waited;
            self.measuring_began = self.phase_began;
            self.count_overdue();
        }
    }

    /// End the connecting phase. If no client has joined, the run ends.
    fn end_connecting(&mut self) {
        let spent = cpu_usage();
        self.report.entry = self.now;
        self.report.entry_cpu = spent.cpu - self.before.cpu;
        self.report.entry_waited = spent.waited - self.before.waited;
        let nobody = self.progress.ready == 0 && !self.permanent.is_empty() && self.churning.is_empty();
        self.begin_phase(if nobody { Phase::Closing } else { Phase::Settling });
    }

    fn count_overdue(&mut self) {
        for (index, stage) in self.plan.stages.iter().enumerate() {
            let due = self.due[index].0;
            if let Pace::Open { rate } | Pace::Churn { rate: Some(rate) } = stage.pace
                && due < self.now
            {
                self.stages[index].figures.overdue += ((self.now - due) as f64 * rate / 1e9) as u64;
            }
        }
    }

    /// Connect as many clients as are allowed at once.
    fn connect_clients(&mut self) {
        while self.joining + self.calls.negotiating < self.plan.connecting
            && (self.next_entry != self.first_clients || self.joining == 0)
            && let Some(&client) = self.permanent.get(self.next_entry)
        {
            self.next_entry += 1;
            self.joining += 1;
            self.open(client);
        }
    }

    fn abort_joining(&mut self) {
        let missing = self.permanent.len() - self.next_entry;
        self.next_entry = self.permanent.len();
        for _ in 0..missing {
            self.notes.refused("no time left to connect", b"", None);
        }
        for _ in 0..self.calls.negotiating {
            self.notes.refused("no time left to set up a call", b"", None);
        }
        self.progress.failed += missing as u64;
        for index in 0..self.clients.len() {
            if matches!(self.clients[index].state, State::Upgrading | State::Opening(_)) {
                self.fail(index, "no answer in time", b"");
            }
        }
    }

    fn start_stages(&mut self) {
        for stage in 0..self.stages.len() {
            match self.plan.stages[stage].pace {
                Pace::Closed { .. } => {
                    for flow in self.flows_of[stage].clone() {
                        self.refill(flow);
                    }
                }
                Pace::Open { .. } | Pace::Churn { rate: Some(_) } => {
                    (self.due[stage], self.due_begin[stage]) = ((self.now, 0), self.now)
                }
                Pace::Churn { rate: None } => {}
            }
        }
        self.check_churning();
    }

    fn count_undrained(&mut self) {
        self.count_unanswered();
        for (flow, state) in self.plan.flows.iter().zip(&mut self.flows) {
            let figures = &mut self.stages[flow.stage].figures;
            let unsent = std::mem::take(&mut state.postponed).len() as u64 * u64::from(flow.burst) * state.deliveries;
            *(if state.is_cut { &mut figures.cut } else { &mut figures.undrained }) += state.give_up() + unsent;
        }
        for (spec, client) in self.plan.clients.iter().zip(&self.clients) {
            if let Some(stage) = spec.churns {
                let is_joining = matches!(client.state, State::Upgrading | State::Opening(_));
                self.stages[stage].figures.undrained += u64::from(is_joining);
            }
        }
    }

    /// Return whether flows and churning clients are active.
    pub(crate) fn is_sending(&self) -> bool {
        matches!(self.progress.phase, Phase::Warming | Phase::Measuring)
    }

    /// Send the due messages of open-loop stages, and return the time of the next one, or `u64::MAX`.
    fn send_stages(&mut self) -> u64 {
        if !self.is_sending() {
            return u64::MAX;
        }
        self.resume_paused();
        let mut next = self.paused.first().map_or(u64::MAX, |&(until, _)| until);
        for stage in 0..self.stages.len() {
            if let Pace::Open { rate } | Pace::Churn { rate: Some(rate) } = self.plan.stages[stage].pace {
                self.send_stage(stage, rate);
                next = next.min(self.due[stage].0);
            }
        }
        next
    }

    /// Send all due messages, and set the timer for the next one.
    fn send_due(&mut self) -> io::Result<()> {
        let next = self.send_stages().min(self.run_calls());
        if next == u64::MAX {
            return Ok(());
        }
        self.update_clock();
        self.timer.set(Duration::from_nanos(next.saturating_sub(self.now)))
    }

    fn write_report(&mut self) {
        self.notes.write(&mut self.report);
        self.report.ready = self.progress.ready;
        self.report.failed = self.progress.failed;
        self.report.moves = self.servers.visits();
        self.report.others = self.progress.others;
        let named = self.plan.stages.iter().zip(&self.stages);
        self.report.stages = named.map(|(plan, stage)| stage.report(&plan.name, self.measuring_began)).collect();
    }
}
