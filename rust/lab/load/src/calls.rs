//! Calls: groups of clients that follow a [`Script`]. They negotiate once all have joined, and send periodic requests until they leave.
//!
//! Unlike flows, routines run in every phase, because a server would drop silent clients while thousands of others still join.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use memchr::memmem;

use crate::client::State;
use crate::connections::{reason_of, word_after};
use crate::driver::Driver;
use crate::plan::{Phase, Plan};
use crate::script::{Request, Script};
use crate::traffic::CATCH_UP;

/// Number of a client's first request. Lower numbers are left to the steps of joining and to the goodbye.
const FIRST_NUMBER: u64 = 10;

/// State of a client in its call.
#[derive(Default)]
pub(crate) struct Caller {
    script: usize,
    /// Index of the call's first client.
    pub(crate) first: usize,
    requests: u64,
    /// One bit for each of [`Script::markers`] that the client has received.
    markers: u32,
    received_at: u64,
    pending: Vec<PendingRequest>,
}

struct PendingRequest {
    /// First bytes of the reply.
    reply: Vec<u8>,
    due: u64,
    purpose: Purpose,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Setup(usize),
    Measured,
    Unmeasured,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    /// Send the request of a routine, at `deadline` or after a silence.
    Routine { routine: usize, deadline: u64 },
    /// Repeat a step of joining that the server has postponed.
    Join(usize),
    /// Repeat a step of the setup that the server has postponed.
    Setup(usize),
}

/// State of all calls.
pub(crate) struct Calls {
    /// State of each client, or None if the client follows no script.
    pub(crate) callers: Vec<Option<Caller>>,
    /// Number of calls whose setup is in progress.
    pub(crate) negotiating: usize,
    /// Number of measured requests without a reply.
    pub(crate) unanswered: usize,
    /// Time, client and task, earliest first.
    tasks: BinaryHeap<Reverse<(u64, usize, Task)>>,
}

impl Calls {
    pub(crate) fn new(plan: &Plan) -> Self {
        let mut callers: Vec<_> = plan.clients.iter().map(|_| None).collect();
        for (script, spec) in plan.scripts.iter().enumerate() {
            for &first in &spec.calls {
                callers[first..first + spec.seats].fill_with(|| Some(Caller { script, first, ..Caller::default() }));
            }
        }
        Self { callers, negotiating: 0, unanswered: 0, tasks: BinaryHeap::new() }
    }

    /// Return the script of a client, and the index of its call's first client.
    pub(crate) fn script_of<'a>(&self, plan: &'a Plan, index: usize) -> Option<(&'a Script, usize)> {
        self.callers[index].as_ref().map(|caller| (&plan.scripts[caller.script], caller.first))
    }

    fn schedule(&mut self, at: u64, index: usize, task: Task) {
        self.tasks.push(Reverse((at, index, task)));
    }
}

impl Driver {
    /// Start the routines of a client that has joined, and the setup of its call if all others have joined, too.
    pub(crate) fn enter_call(&mut self, index: usize) {
        let plan = self.plan.clone();
        let Some((script, first)) = self.calls.script_of(&plan, index) else { return };
        for (routine, spec) in script.routines.iter().enumerate() {
            if first + spec.request.seat == index {
                let deadline = spec.next_time(first, self.now);
                self.calls.schedule(self.now, index, Task::Routine { routine, deadline });
            }
        }
        if self.clients[first..first + script.seats].iter().all(|client| client.state == State::Ready) {
            self.calls.negotiating += 1;
            self.send_setup(index, 0);
        }
    }

    /// Send a step of the setup in the call of a client. After the last step, the setup has ended.
    fn send_setup(&mut self, index: usize, step: usize) {
        let plan = self.plan.clone();
        let Some((script, first)) = self.calls.script_of(&plan, index) else { return };
        match script.setup.get(step) {
            Some(request) if self.clients[first + request.seat].state == State::Ready => {
                self.send_request(first + request.seat, request, self.now, Purpose::Setup(step));
                // A failed write would replace the connection that is being read. `on_readable` flushes that client.
                if first + request.seat != index {
                    self.flush(first + request.seat);
                }
            }
            Some(_) => self.abandon_setup(),
            None => self.calls.negotiating -= 1,
        }
    }

    fn abandon_setup(&mut self) {
        self.calls.negotiating -= 1;
        if self.progress.phase != Phase::Closing {
            self.notes.refused("disconnected during the setup of a call", b"", None);
        }
    }

    fn send_request(&mut self, index: usize, request: &Request, due: u64, purpose: Purpose) {
        let Some(caller) = &mut self.calls.callers[index] else { return };
        let number = FIRST_NUMBER + caller.requests;
        caller.requests += 1;
        self.send_message(index, &request.message, number);
        self.progress.sent += 1;
        let Some(template) = &request.reply else { return };
        let mut reply = Vec::new();
        self.fill(&mut reply, index, template, number);
        if let Some(caller) = &mut self.calls.callers[index] {
            caller.pending.push(PendingRequest { reply, due, purpose });
            self.calls.unanswered += usize::from(purpose == Purpose::Measured);
        }
    }

    /// Run the due tasks of all calls. Return the time of the next task, or `u64::MAX`.
    pub(crate) fn run_calls(&mut self) -> u64 {
        for _ in 0..CATCH_UP {
            let Some(&Reverse((due, index, task))) = self.calls.tasks.peek() else { return u64::MAX };
            if due > self.now {
                return due;
            }
            self.calls.tasks.pop();
            match task {
                Task::Routine { routine, deadline } => self.run_routine(index, routine, deadline),
                Task::Setup(step) => self.send_setup(index, step),
                Task::Join(step) if self.clients[index].state == State::Opening(step) => self.begin_step(index, step),
                Task::Join(_) => {}
            }
            self.flush(index);
        }
        self.now
    }

    /// Send the request of a routine if it is due, and schedule the next check.
    fn run_routine(&mut self, index: usize, routine: usize, deadline: u64) {
        let plan = self.plan.clone();
        let Some(caller) = &self.calls.callers[index] else { return };
        let script = &plan.scripts[caller.script];
        let spec = &script.routines[routine];
        let applies = spec.applies(caller.markers);
        let quiet_since = caller.received_at.max(deadline.saturating_sub(nanos(spec.period)));
        let due = spec.silence.filter(|_| applies).map_or(deadline, |wait| deadline.min(quiet_since + nanos(wait)));
        if due > self.now {
            return self.calls.schedule(due, index, Task::Routine { routine, deadline });
        }
        let deadline = match spec.silence {
            Some(_) => self.now + nanos(spec.period),
            None => spec.next_time(caller.first, self.now),
        };
        self.calls.schedule(self.now, index, Task::Routine { routine, deadline });
        if !applies || self.clients[index].state != State::Ready {
            return;
        }
        let mut purpose = Purpose::Unmeasured;
        if self.progress.phase == Phase::Measuring {
            purpose = Purpose::Measured;
            self.stages[script.stage].figures.sent += 1;
            self.stages[script.stage].lateness.add(self.now - due);
        }
        self.send_request(index, &spec.request, due, purpose);
    }

    /// Record the time and the markers of any message to a client.
    pub(crate) fn observe_message(&mut self, index: usize, payload: &[u8]) {
        let Some(caller) = &mut self.calls.callers[index] else { return };
        caller.received_at = self.now;
        for (bit, marker) in self.plan.scripts[caller.script].markers.iter().enumerate() {
            caller.markers |= u32::from(memmem::find(payload, marker).is_some()) << bit;
        }
    }

    /// Handle the reply to a request of a script. Return whether the message was one.
    pub(crate) fn handle_call_reply(&mut self, index: usize, payload: &[u8], head: &[u8]) -> bool {
        let Some(caller) = &mut self.calls.callers[index] else { return false };
        let Some(position) = caller.pending.iter().position(|request| head.starts_with(&request.reply)) else {
            return false;
        };
        let PendingRequest { due, purpose, .. } = caller.pending.remove(position);
        let stage = self.plan.scripts[caller.script].stage;
        let is_refused = !self.plan.error.is_empty() && memmem::find(head, &self.plan.error).is_some();
        let delay = if is_refused { self.retry_delay(payload) } else { None };
        // The rush of the setup may overload a server that sustains the calls.
        if is_refused && (delay.is_none() || purpose == Purpose::Measured) {
            self.progress.errors += 1;
            self.notes.refused(&reason_of(payload, &self.plan.reason), payload, delay.map(u64::from));
        }
        self.progress.arrived += u64::from(!is_refused);
        match (purpose, delay) {
            (Purpose::Setup(step), Some(delay)) => self.retry(index, Task::Setup(step), delay),
            (Purpose::Setup(step), None) => self.send_setup(index, step + 1),
            (Purpose::Measured, _) => self.count_reply(stage, due, is_refused),
            (Purpose::Unmeasured, _) => {}
        }
        true
    }

    fn count_reply(&mut self, stage: usize, due: u64, is_refused: bool) {
        self.update_clock();
        self.calls.unanswered -= 1;
        let stage = &mut self.stages[stage];
        if is_refused {
            stage.figures.refused += 1;
            return stage.limit(self.now);
        }
        stage.figures.arrived += 1;
        stage.figures.in_time += u64::from(self.progress.phase == Phase::Measuring);
        stage.latency.add(self.now - due);
    }

    /// Repeat a caller's step of joining after the delay that a refusal names. Return whether the step will be repeated.
    pub(crate) fn postpone_join(&mut self, index: usize, step: usize, refusal: &[u8]) -> bool {
        let Some(delay) = self.retry_delay(refusal).filter(|_| self.calls.callers[index].is_some()) else {
            return false;
        };
        self.retry(index, Task::Join(step), delay);
        true
    }

    /// Return the delay that a refusal asks for, in milliseconds.
    fn retry_delay(&self, refusal: &[u8]) -> Option<u32> {
        str::from_utf8(word_after(refusal, &self.plan.after)?).ok()?.parse().ok()
    }

    fn retry(&mut self, index: usize, task: Task, delay_ms: u32) {
        self.calls.schedule(self.now + nanos(Duration::from_millis(delay_ms.into())), index, task);
    }

    /// Give up the requests of a client whose connection has ended.
    pub(crate) fn cut_requests(&mut self, index: usize) {
        let Some(caller) = &mut self.calls.callers[index] else { return };
        let stage = self.plan.scripts[caller.script].stage;
        caller.markers = 0; // the next server may be of another release
        for request in std::mem::take(&mut caller.pending) {
            match request.purpose {
                Purpose::Setup(_) => self.abandon_setup(),
                Purpose::Measured => {
                    self.calls.unanswered -= 1;
                    self.stages[stage].figures.cut += 1;
                }
                Purpose::Unmeasured => {}
            }
        }
    }

    /// Count the measured requests that have no reply at the end of the draining phase.
    pub(crate) fn count_unanswered(&mut self) {
        for caller in self.calls.callers.iter_mut().flatten() {
            for request in caller.pending.iter_mut().filter(|request| request.purpose == Purpose::Measured) {
                request.purpose = Purpose::Unmeasured;
                self.stages[self.plan.scripts[caller.script].stage].figures.undrained += 1;
            }
        }
        self.calls.unanswered = 0;
    }
}

pub(crate) fn nanos(duration: Duration) -> u64 {
    duration.as_nanos() as u64
}
