//! Sending of flows according to the schedule of their stage, and counting of arrivals.

use std::io::Write;

use memchr::memmem;

use crate::client::State;
use crate::driver::Driver;
use crate::flow::UNTIL_FENCE;
use crate::plan::{Message, Pace, Part, Phase};

/// Maximum number of late open-loop messages that are sent before the next read.
pub(crate) const CATCH_UP: usize = 256;

impl Driver {
    /// Append a message with its placeholders replaced.
    pub(crate) fn fill(&self, out: &mut Vec<u8>, sender: usize, message: &Message, number: u64) {
        let first = self.calls.callers[sender].as_ref().map_or(0, |caller| caller.first);
        for part in &message.parts {
            match part {
                Part::Bytes(bytes) => out.extend_from_slice(bytes),
                Part::Captured(client) => out.extend_from_slice(&self.clients[first + client].captured),
                Part::Word => {
                    let words = &self.plan.clients[sender].words;
                    if let Some(turn) = self.clients[sender].joins.checked_rem(words.len()) {
                        out.extend_from_slice(&words[turn]);
                    }
                }
                Part::Ticket => out.extend_from_slice(&self.clients[sender].ticket),
                Part::Seen => out.extend_from_slice(&self.clients[sender].seen),
                // Writing to a Vec cannot fail.
                Part::Number => drop(write!(out, "{number}")),
            }
        }
    }

    /// Return whether the sender of a flow has joined, and all captured words in its messages exist.
    pub(crate) fn may_send(&self, index: usize) -> bool {
        self.clients[self.plan.flows[index].sender].state == State::Ready
            && self.flows[index].named.iter().all(|&client| !self.clients[client].captured.is_empty())
    }

    /// Send the next burst of a flow, which was due at `at`, if possible.
    pub(crate) fn send_burst(&mut self, index: usize, at: u64) {
        let plan = self.plan.clone();
        let spec = &plan.flows[index];
        let burst = u64::from(spec.burst);
        if spec.limit.is_some_and(|limit| self.flows[index].bursts >= limit) {
            return;
        }
        let flow = &mut self.flows[index];
        if flow.is_cut && flow.has_room(spec.burst) {
            if matches!(plan.stages[spec.stage].pace, Pace::Open { .. }) {
                flow.postponed.push(at);
            }
            return;
        }
        if flow.paused_until == UNTIL_FENCE || !flow.has_room(spec.burst) || !self.may_send(index) {
            self.stages[spec.stage].figures.left_out += burst;
            return;
        }
        if let Some(prologue) = spec.prologue.as_ref().filter(|_| self.flows[index].bursts == 0) {
            self.send_message(spec.sender, prologue, 0);
        }
        self.flows[index].bursts += 1;
        let messages = match &spec.inquiry {
            Some(inquiry) if self.flows[index].sends_requests && !inquiry.requests.is_empty() => &inquiry.requests,
            _ => &spec.messages,
        };
        for _ in 0..burst {
            let number = self.flows[index].send(at, self.now);
            let message = &messages[((number - 1) % messages.len() as u64) as usize];
            self.send_message(spec.sender, message, number);
        }
        self.stages[spec.stage].figures.sent += burst;
        self.progress.sent += burst;
        self.flush(spec.sender);
    }

    /// Send the due messages of an open-loop stage.
    pub(crate) fn send_stage(&mut self, stage: usize, rate: f64) {
        let flows = std::mem::take(&mut self.flows_of[stage]);
        let churns = matches!(self.plan.stages[stage].pace, Pace::Churn { .. });
        let (mut due, mut turn) = self.due[stage];
        let gap = 1e9 / rate;
        for _ in 0..CATCH_UP {
            self.update_clock();
            if due > self.now || (flows.is_empty() && !churns) {
                break;
            }
            self.stages[stage].lateness.add(self.now - due);
            if churns {
                self.connect_next(stage, due);
            } else {
                self.send_burst(flows[turn % flows.len()], due);
            }
            turn += 1;
            // Computed from the start, so that rounding errors do not add up.
            due = self.due_begin[stage] + (turn as f64 * gap) as u64;
        }
        self.due[stage] = (due, turn);
        self.flows_of[stage] = flows;
    }

    /// Process a message to a client that has joined. The start of the message, `head`, identifies its kind.
    pub(crate) fn on_traffic(&mut self, index: usize, payload: &[u8], head: &[u8]) {
        if (self.fences > 0 && self.handle_fence_answer(index, head)) || self.handle_call_reply(index, payload, head) {
            return;
        }
        for position in 0..self.clients[index].roles.len() {
            let role = self.clients[index].roles[position];
            let flow = &self.flows[role.flow];
            let finder = if role.is_reply { flow.reply.as_ref() } else { Some(&flow.arrival) };
            if finder.is_some_and(|finder| finder.find(head).is_some()) {
                return self.on_arrival(role.flow, role.receiver, role.is_reply);
            }
        }
        if !self.plan.error.is_empty() && memmem::find(head, &self.plan.error).is_some() {
            return self.on_refusal(index, payload);
        }
        self.progress.others += 1;
    }

    pub(crate) fn on_arrival(&mut self, index: usize, receiver: usize, is_reply: bool) {
        self.update_clock();
        let flow = &mut self.flows[index];
        let Some(at) = flow.arrive(receiver, self.now) else {
            self.progress.others += 1;
            return;
        };
        let spec = &self.plan.flows[index];
        let stage = &mut self.stages[spec.stage];
        let took = self.now.saturating_sub(at);
        let counts = u64::from(flow.has_counted(receiver));
        if is_reply {
            stage.figures.replies += counts;
            self.progress.replies += 1;
        } else {
            stage.figures.arrived += counts;
            stage.figures.in_time += u64::from(self.progress.phase == Phase::Measuring);
            self.progress.arrived += 1;
        }
        if counts > 0 {
            (if is_reply { &mut stage.reply_latency } else { &mut stage.latency }).add(took);
        }
        if let Pace::Closed { window } = self.plan.stages[spec.stage].pace
            && flow.pending <= u64::from(window - 1) * u64::from(spec.burst) * flow.deliveries
            && flow.paused_until == 0
            && self.is_sending()
        {
            self.send_burst(index, self.now);
        }
        self.end_flow(index);
    }

    /// Send the epilogue after all messages of a flow have arrived.
    pub(crate) fn end_flow(&mut self, index: usize) {
        let (plan, flow) = (self.plan.clone(), &self.flows[index]);
        let spec = &plan.flows[index];
        if let Some(epilogue) = &spec.epilogue
            && flow.pending == 0
            && spec.limit.is_some_and(|limit| flow.bursts >= limit)
        {
            for &client in spec.receivers.iter().chain([&spec.sender]) {
                if self.clients[client].state == State::Ready {
                    self.send_message(client, epilogue, 0);
                    self.flush(client);
                }
            }
        }
    }
}
