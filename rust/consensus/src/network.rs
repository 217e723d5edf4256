//! Remote calls of openraft as messages, which the caller carries over ordered, reliable links.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{LogIdOf, SnapshotOf, VoteOf};
use openraft::{AnyError, Raft};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::oneshot;

use crate::storage::{MapState, Storage};
use crate::types::{Types, Values, VoterId, encode, lock};

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot(VoteOf<Types>, MapState),
    Transfer(TransferLeaderRequest<Types>),
}

impl Request {
    fn compare_with(&self, storage: &Storage) {
        match self {
            Self::Append(request) => {
                let entries = request.entries.iter().map(|entry| entry.log_id);
                storage.compare(&request.vote, entries.chain(request.prev_log_id).chain(request.leader_commit));
            }
            Self::Snapshot(vote, state) => storage.compare(vote, state.meta.last_log_id),
            Self::PreVote(_) | Self::Vote(_) | Self::Transfer(_) => {}
        }
    }
}

/// Serializable form of `AppendResult`. The log is short, so the leader needs no hint at where a conflict begins.
#[derive(Serialize, Deserialize)]
enum AppendReply {
    Matched(Option<LogIdOf<Types>>),
    Conflict(LogIdOf<Types>),
    HigherVote(VoteOf<Types>),
}

impl AppendReply {
    fn from_result(result: AppendResult<Types>) -> Self {
        match result {
            Ok(last) => Self::Matched(last),
            Err(AppendError::Conflict { log_id, .. }) => Self::Conflict(log_id),
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    fn into_result(self) -> AppendResult<Types> {
        match self {
            Self::Matched(last) => Ok(last),
            Self::Conflict(log_id) => Err(AppendError::Conflict { log_id, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Message {
    Request(u64, Request),
    /// Answer to the request with the same number, or null after an error.
    Reply(u64, Value),
}

#[derive(Default)]
struct Calls {
    last_number: u64,
    linked: BTreeSet<VoterId>,
    awaited_links: BTreeMap<VoterId, oneshot::Sender<()>>,
    unanswered: BTreeMap<(VoterId, u64), oneshot::Sender<Value>>,
    outgoing: Vec<(VoterId, Vec<u8>)>,
}

/// Handle of a voter's calls. A call has no timeout, and fails when its link ends.
#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<Calls>>);

impl Network {
    pub(crate) fn new(last_number: u64) -> Self {
        Self(Arc::new(Mutex::new(Calls { last_number, ..Calls::default() })))
    }

    pub(crate) fn set_linked(&self, peer: VoterId, is_linked: bool) {
        let mut calls = lock(&self.0);
        if is_linked {
            calls.linked.insert(peer);
            calls.awaited_links.remove(&peer);
        } else {
            calls.linked.remove(&peer);
            calls.unanswered.retain(|(receiver, _), _| *receiver != peer);
        }
    }

    pub(crate) fn take_outgoing(&self) -> Vec<(VoterId, Vec<u8>)> {
        std::mem::take(&mut lock(&self.0).outgoing)
    }

    /// Answer a request, or complete a call. Skip a message that only a later release knows.
    pub(crate) async fn receive(self, raft: Raft<Types, Storage>, storage: Storage, sender: VoterId, message: Vec<u8>) {
        match serde_json::from_slice(&message) {
            Ok(Message::Request(number, request)) => {
                request.compare_with(&storage);
                if storage.is_contradicted() {
                    return;
                }
                let reply = Message::Reply(number, answer(&raft, &storage, request).await.unwrap_or_default());
                lock(&self.0).outgoing.push((sender, encode(&reply)));
            }
            Ok(Message::Reply(number, reply)) => {
                if let Some(caller) = lock(&self.0).unanswered.remove(&(sender, number)) {
                    drop(caller.send(reply));
                }
            }
            Err(_) => {}
        }
    }

    /// Return a channel that closes once the peer has a link, or when a later caller waits for the same peer.
    fn await_link(&self, peer: VoterId) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        let mut calls = lock(&self.0);
        if !calls.linked.contains(&peer) {
            calls.awaited_links.insert(peer, sender);
        }
        receiver
    }

    fn send(&self, receiver: VoterId, request: Request) -> oneshot::Receiver<Value> {
        let (caller, reply) = oneshot::channel();
        let calls = &mut *lock(&self.0);
        if calls.linked.contains(&receiver) {
            calls.last_number = calls.last_number.wrapping_add(1);
            calls.unanswered.insert((receiver, calls.last_number), caller);
            calls.outgoing.push((receiver, encode(&Message::Request(calls.last_number, request))));
        }
        reply
    }
}

/// Return whether a request only asks if this voter has voted in a later term, and the answer is no.
///
/// The reply promises nothing, so it need not wait for the disk. A leader that was elected after this disk had failed knows of
/// no matching entry, and therefore sends such heartbeats.
fn is_bare_heartbeat(request: &AppendEntriesRequest<Types>, storage: &Storage) -> bool {
    request.entries.is_empty() && request.prev_log_id.is_none() && Some(request.vote) >= storage.vote()
}

async fn answer(raft: &Raft<Types, Storage>, storage: &Storage, request: Request) -> serde_json::Result<Value> {
    use serde_json::to_value;
    match request {
        Request::Append(request) if storage.is_awaited() && is_bare_heartbeat(&request, storage) => {
            to_value(AppendReply::Matched(None))
        }
        Request::Append(request) => to_value(raft.append_entries(request).await.ok().map(AppendReply::from_result)),
        Request::PreVote(request) => to_value(raft.pre_vote(request).await.ok()),
        Request::Vote(request) => to_value(raft.vote(request).await.ok()),
        Request::Snapshot(vote, state) => to_value(raft.install_full_snapshot(vote, state.into_snapshot()).await.ok()),
        Request::Transfer(request) => to_value(raft.handle_transfer_leader(request).await.ok()),
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, id: VoterId, _name: &String) -> Peer {
        Peer { network: self.clone(), id }
    }
}

pub(crate) struct Peer {
    network: Network,
    id: VoterId,
}

impl Peer {
    async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T, Unreachable<Types>> {
        let reply = self.network.send(self.id, request).await.ok();
        let decoded = reply.and_then(|reply| serde_json::from_value(reply).ok());
        decoded.ok_or_else(|| Unreachable::new(&AnyError::error("the voter has no link, or has failed")))
    }
}

type CallResult<T> = Result<T, RPCError<Types>>;

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Values;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> CallResult<AppendResult<Types>> {
        Ok(self.call::<AppendReply>(Request::Append(request)).await?.into_result())
    }

    async fn pre_vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> CallResult<VoteResponse<Types>> {
        Ok(self.call(Request::PreVote(request)).await?)
    }

    async fn vote(&mut self, request: VoteRequest<Types>, _: RPCOption) -> CallResult<VoteResponse<Types>> {
        Ok(self.call(Request::Vote(request)).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Values>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        // A failure would delay the next attempt by up to 5 s, because `reset_backoff` does not apply to snapshots.
        if Types::cancellable_by(self.network.await_link(self.id), cancel).await.is_none() {
            return Err(ReplicationClosed::new("the snapshot is no longer needed").into());
        }
        Ok(self.call(Request::Snapshot(vote, MapState { meta: snapshot.meta, values: snapshot.snapshot })).await?)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> CallResult<TransferLeaderResponse<Types>> {
        Ok(self.call(Request::Transfer(request)).await?)
    }
}
