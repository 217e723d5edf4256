//! One voter's copy of the replicated map.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::{ChangeMembers, Config, ServerState, SnapshotPolicy, StepDownPolicy, Vote};
use tokio::sync::oneshot;

use crate::executor::Executor;
use crate::network::Network;
use crate::runtime::Instant;
use crate::storage::Storage;
use crate::types::{Changes, Command, Row, Types, VoterId, Voters, lock};

type Raft = openraft::Raft<Types, Storage>;

/// Time after a leader's last message in which its followers elect no other, in ms. The round trip to a majority must be shorter.
const LEADER_LEASE_MS: u64 = 1_000;
/// Maximum wait for a majority's answers to a heartbeat.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of log entries after which a snapshot replaces them.
const SNAPSHOT_ENTRIES: u64 = 500;
/// Id that no voter has. A vote for this id only raises the term.
const NO_VOTER: VoterId = 0;

/// Role of a replica, and the latest voters in its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Term in which this replica is the leader, or 0.
    pub leader_term: u64,
    /// Groups of which each must have a majority: one, or two while the voters change. Empty while the log is empty.
    pub groups: Vec<Voters>,
    /// Index of the entry that has the groups.
    pub index: u64,
    /// Whether that entry is known to be committed.
    pub is_committed: bool,
    /// Latest term that this replica knows, or 0.
    pub term: u64,
}

/// Work that a replica has for its caller.
#[derive(Debug)]
pub struct Output {
    /// Messages with their receivers.
    pub messages: Vec<(VoterId, Vec<u8>)>,
    /// Rows to write atomically, after all earlier batches. Call [`Replica::confirm_batch`] once they are on the disk.
    pub batch: Option<Vec<Row>>,
    /// Tickets of the operations that have ended, and whether each has succeeded. A failed one may still take effect.
    pub results: Vec<(u64, bool)>,
    /// New status, if it has changed.
    pub status: Option<Status>,
    /// Time at which [`Replica::poll`] is due without further input.
    pub deadline: Option<Duration>,
}

/// Raft node without threads, sockets, files or a clock.
///
/// The caller must call [`poll`](Self::poll) after any other method. It must repeat a batch that cannot be written. The replica
/// answers heartbeats meanwhile, but promises nothing that the disk lacks. An idle replica sends no heartbeats: the caller detects a
/// lost leader, and calls [`campaign`](Self::campaign). Safety does not depend on when it does.
pub struct Replica {
    raft: Raft,
    storage: Storage,
    network: Network,
    results: Arc<Mutex<Vec<(u64, bool)>>>,
    reported: Status,
    executor: Executor,
}

impl Replica {
    /// Start from the rows on the disk, or fail if they are damaged. A random `seed` tells replies from those to an earlier replica.
    pub fn open(id: VoterId, rows: &BTreeMap<i64, Vec<u8>>, seed: u64, now: Duration) -> Result<Self, String> {
        let storage = Storage::load(rows).map_err(|error| error.to_string())?;
        if storage.has_hole() {
            return Err("the log has a hole".into());
        }
        let (network, executor) = (Network::new(seed), Executor::default());
        let starting = Box::pin(Raft::new(id, Arc::new(config()), network.clone(), storage.clone(), storage.clone()));
        let (sender, mut started) = oneshot::channel();
        executor.spawn(async move { drop(sender.send(starting.await)) });
        executor.run(Instant::ORIGIN + now);
        let raft =
            started.try_recv().map_err(|_| "the log and its snapshot disagree")?.map_err(|error| error.to_string())?;
        Ok(Self { raft, storage, network, results: Arc::default(), reported: Status::default(), executor })
    }

    /// Run until nothing more can be done at the monotonic time `now`. Fail if the log must be discarded.
    pub fn poll(&mut self, now: Duration) -> Result<Output, String> {
        self.executor.run(Instant::ORIGIN + now);
        let status = self.status()?;
        let has_changed = std::mem::replace(&mut self.reported, status.clone()) != status;
        Ok(Output {
            messages: self.network.take_outgoing(),
            batch: self.storage.take_batch(),
            results: std::mem::take(&mut lock(&self.results)),
            status: has_changed.then_some(status),
            deadline: self.executor.next_deadline().map(|deadline| deadline.saturating_sub(Instant::ORIGIN)),
        })
    }

    fn status(&self) -> Result<Status, String> {
        if self.storage.is_contradicted() {
            return Err("the leader lacks committed entries, as after a restore from backups".into());
        }
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        metrics.running_state.as_ref().map_err(ToString::to_string)?;
        let membership = &metrics.membership_config;
        let with_name = |id: &VoterId| (*id, membership.get_node(id).cloned().unwrap_or_default());
        // openraft updates no metrics while it waits for a vote to be written.
        let vote = self.storage.vote();
        let is_leader =
            metrics.state == ServerState::Leader && vote.is_some_and(|vote| vote.leader_id == metrics.vote.leader_id);
        Ok(Status {
            leader_term: if is_leader { metrics.current_term } else { 0 },
            term: vote.map_or(0, |vote| vote.leader_id.term),
            groups: membership.get_joint_config().iter().map(|ids| ids.iter().map(with_name).collect()).collect(),
            index: membership.log_id().map_or(0, |id| id.index),
            is_committed: membership.log_id().is_some() && metrics.last_applied >= *membership.log_id(),
        })
    }

    /// Report that the link with another replica has begun or ended.
    pub fn set_linked(&self, peer: VoterId, is_linked: bool) {
        self.network.set_linked(peer, is_linked);
        if is_linked {
            let raft = self.raft.clone();
            self.executor.spawn(async move {
                drop(raft.trigger().reset_backoff([peer]).await);
                drop(raft.trigger().heartbeat().await); // the answer reveals a later term, or a log that is behind
            });
        }
    }

    /// Handle a message of another replica.
    pub fn receive(&self, sender: VoterId, message: Vec<u8>) {
        self.executor.spawn(self.network.clone().receive(self.raft.clone(), self.storage.clone(), sender, message));
    }

    /// Report that the oldest unconfirmed batch is on the disk.
    pub fn confirm_batch(&self) {
        let storage = self.storage.clone();
        self.executor.spawn(async move { storage.confirm_batch() });
    }

    /// Begin an empty log with its first voters, and start an election. All replicas that do so must name the same voters.
    pub fn initialize(&self, voters: Voters) {
        let raft = self.raft.clone();
        self.executor.spawn(async move { drop(raft.initialize(voters).await) });
    }

    /// Start an election, if a majority would vote for this replica. With `after_term`, first skip all terms up to that one.
    pub fn campaign(&self, after_term: Option<u64>) {
        let (raft, storage) = (self.raft.clone(), self.storage.clone());
        self.executor.spawn(async move {
            if let Some(term) = after_term {
                let request = VoteRequest::new(Vote::new(term, NO_VOTER), storage.last_log_id());
                if !raft.vote(request).await.is_ok_and(|response| response.vote_granted) {
                    return;
                }
            }
            drop(raft.trigger().elect(true).await);
        });
    }

    /// Ask another voter to become the leader. This replica refuses all further operations of its term.
    pub fn transfer_leadership(&self, successor: VoterId) {
        let raft = self.raft.clone();
        self.executor.spawn(async move { drop(raft.trigger().transfer_leader(successor).await) });
    }

    /// Check that a majority still follows this replica in `term`. After a success, `values` has all committed changes.
    pub fn confirm(&self, ticket: u64, term: u64) {
        let raft = self.raft.clone();
        self.start(ticket, async move { confirmed_term(&raft, Duration::ZERO).await == Some(term) });
    }

    /// Change the map as the leader of `term`. Writes that overlap take effect in any order.
    pub fn write(&self, ticket: u64, term: u64, changes: Changes) {
        let raft = self.raft.clone();
        self.start(ticket, async move {
            renew_leader_lease(&raft).await
                && raft.client_write(Command { term, changes }).await.is_ok_and(|reply| reply.data)
        });
    }

    /// Replace the voters by joint consensus.
    pub fn change_voters(&self, ticket: u64, voters: Voters) {
        let raft = self.raft.clone();
        let ids = voters.keys().copied().collect();
        let change = ChangeMembers::Batch(vec![ChangeMembers::AddNodes(voters), ChangeMembers::ReplaceAllVoters(ids)]);
        self.start(ticket, async move {
            renew_leader_lease(&raft).await && raft.change_membership(change, false).await.is_ok()
        });
    }

    /// Return the map, as far as this replica has applied the log.
    pub fn values(&self) -> BTreeMap<String, String> {
        self.storage.values()
    }

    fn start(&self, ticket: u64, operation: impl Future<Output = bool> + Send + 'static) {
        let results = self.results.clone();
        self.executor.spawn(async move {
            let has_succeeded = operation.await;
            lock(&results).push((ticket, has_succeeded));
        });
    }
}

/// Return the leader's term once a majority has answered a message that is at most `max_age` older than this call.
async fn confirmed_term(raft: &Raft, max_age: Duration) -> Option<u64> {
    let option = LinearizerOption::new(Some(max_age), true).with_wait_timeout(CONFIRMATION_TIMEOUT);
    let linearizer = raft.get_read_linearizer(option).await.ok()?;
    let state = linearizer.await_ready(raft).await.ok()?;
    Some(state.read_log_id().log_id().leader_id.term)
}

/// Contact a majority unless it has answered recently, because openraft refuses the writes of a leader that has been idle.
async fn renew_leader_lease(raft: &Raft) -> bool {
    confirmed_term(raft, Duration::from_millis(LEADER_LEASE_MS / 2)).await.is_some()
}

fn config() -> Config {
    Config {
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        enable_leader_restore: Some(false),
        // Without timers, these three only limit round trips. Each must be greater than the previous one.
        heartbeat_interval: LEADER_LEASE_MS - 2,
        election_timeout_min: LEADER_LEASE_MS - 1,
        election_timeout_max: LEADER_LEASE_MS,
        install_snapshot_timeout: 10_000,
        backoff: Some("100ms 200ms ...5s".into()),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_ENTRIES),
        max_in_snapshot_log_to_keep: SNAPSHOT_ENTRIES / 10,
        removed_leader_step_down: StepDownPolicy::After(0),
        // A restored follower gets the rest of the log again. `Storage::compare` finds one with another history.
        allow_log_reversion: Some(true),
        ..Config::default()
    }
}
