//! Reconnection of disconnected clients to their sessions, as real clients do.
//!
//! Their flows wait in the meantime. Open-loop messages are sent later, and their latency is measured from the scheduled time, so the
//! results include the interruption. A fence (`limits.rs`) shows which earlier messages have arrived.

use memchr::memmem;

use crate::calls::nanos;
use crate::client::{JoinKind, State};
use crate::connections::{RETRY, reason_of};
use crate::driver::{Driver, SECOND};
use crate::flow::UNTIL_FENCE;
use crate::plan::Phase;

/// Time limit in nanoseconds for an attempt to reconnect.
const PATIENCE: u64 = 3 * SECOND;

impl Driver {
    /// Start to reconnect a client whose connection has ended with this code.
    pub(crate) fn reconnect(&mut self, index: usize, code: u16) {
        let Some(returns) = &self.plan.returns else { return };
        if self.plan.clients[index].back.is_none()
            || !returns.codes.contains(&code)
            || self.progress.phase == Phase::Closing
        {
            return;
        }
        let client = &mut self.clients[index];
        (client.join_kind, client.since, client.hops) = (JoinKind::Resume, self.now, 0);
        client.server = client.redirect.take().and_then(|url| self.servers.visit(&url, client.home).ok());
        for server in 0..client.sends.len() {
            let flow = &mut self.flows[client.sends[server]];
            flow.is_cut = true;
            if flow.fence.take().is_some_and(|fence| fence.answered.is_none()) {
                self.fences -= 1;
            }
        }
        self.reconnecting.push(index);
        self.connect(index);
    }

    /// Abandon an attempt to reconnect. The next one uses the next address in the plan.
    pub(crate) fn try_later(&mut self, index: usize) {
        let client = &mut self.clients[index];
        client.reset();
        (client.server, client.home) = (None, (client.home + 1) % self.servers.homes.len());
    }

    /// Start due attempts to reconnect, and abandon those that take too long.
    pub(crate) fn check_reconnecting(&mut self) {
        for position in (0..self.reconnecting.len()).rev() {
            let index = self.reconnecting[position];
            let waits = self.now.saturating_sub(self.clients[index].tried);
            let script = self.calls.script_of(&self.plan, index);
            let timeout = script.map_or(PATIENCE, |(script, _)| nanos(script.reconnect_timeout));
            match self.clients[index].state {
                _ if self.clients[index].join_kind == JoinKind::First => {
                    self.reconnecting.swap_remove(position);
                }
                State::Disconnected if waits >= RETRY && self.progress.phase != Phase::Closing => self.connect(index),
                State::Upgrading | State::Opening(_) if waits >= timeout => self.try_later(index),
                _ => {}
            }
        }
    }

    /// Handle a refused attempt to reconnect. If the server has forgotten the client, it starts a new session.
    pub(crate) fn handle_refused_resume(&mut self, index: usize, payload: &[u8]) {
        let plan = self.plan.clone();
        let is_final = plan.returns.as_ref().is_some_and(|returns| memmem::find(payload, &returns.never).is_some());
        if is_final && self.clients[index].join_kind == JoinKind::Resume {
            self.clients[index].join_kind = JoinKind::NewSession;
            return self.begin_step(index, 0);
        }
        self.progress.errors += 1;
        self.notes.refused(&reason_of(payload, &plan.reason), payload, None);
        self.try_later(index);
    }

    /// Resume the flows of a client that has joined again.
    pub(crate) fn resume_flows(&mut self, index: usize, pause: u64) {
        let way = std::mem::replace(&mut self.clients[index].join_kind, JoinKind::First);
        self.progress.ready += 1;
        self.notes.pauses.add(pause);
        self.notes.anew += u64::from(way == JoinKind::NewSession);
        let plan = self.plan.clone();
        for flow in self.clients[index].sends.clone() {
            if way == JoinKind::NewSession
                && let Some(prologue) = &plan.flows[flow].prologue
            {
                self.send_message(index, prologue, 0);
            }
            if self.flows[flow].pending > 0 && plan.flows[flow].inquiry.is_some() {
                self.flows[flow].paused_until = UNTIL_FENCE;
                self.send_fence(flow);
            } else {
                self.stages[plan.flows[flow].stage].figures.cut += self.flows[flow].give_up();
                self.flows[flow].is_cut = false;
                self.catch_up(flow);
            }
        }
    }

    /// Count the missed messages, which are in the response to the reconnection.
    pub(crate) fn count_missed(&mut self, index: usize, payload: &[u8]) {
        for server in 0..self.clients[index].roles.len() {
            let role = self.clients[index].roles[server];
            if !role.is_reply {
                for _ in 0..self.flows[role.flow].arrival.find_iter(payload).count() {
                    self.on_arrival(role.flow, role.receiver, false);
                }
            }
        }
    }

    /// Send the messages that became due while a flow was waiting.
    pub(crate) fn catch_up(&mut self, index: usize) {
        for at in std::mem::take(&mut self.flows[index].postponed) {
            self.send_burst(index, at);
        }
        self.refill(index);
    }
}
