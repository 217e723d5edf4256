//! Shards, the SFUs of one node that run on separate threads behind one port, and the state that they share.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use foldhash::HashMap;
use str0m::net::Protocol;

use crate::keyframe_cache::CacheUsage;
use crate::peer::PeerId;
use crate::pipe_format::{Header, PipeId};
use crate::sfu::Datagram;
use crate::stun::local_ufrag;

/// Position of an SFU among the shards of its node, and its handle of the shared state. The default is a node's only shard.
#[derive(Clone)]
pub struct Shard {
    /// Position of the shard, from 0.
    pub index: usize,
    /// Number of shards of the node.
    pub count: usize,
    shared: Arc<SharedState>,
}

#[derive(Default)]
struct SharedState {
    routes: RwLock<Routes>,
    has_new_routes: AtomicBool,
    cache_usage: CacheUsage,
    unhandled_bytes: AtomicUsize,
}

/// Part of a datagram that tells which shard has to process the datagram.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RouteKey {
    /// The node's ICE username fragment in a connectivity check.
    Ufrag(Vec<u8>),
    /// Source address of a peer.
    Address(Protocol, SocketAddr),
    /// Id in the header of a pipe's datagram.
    Pipe(PipeId),
}

/// Index of the responsible shard for each peer and pipe of a node.
#[derive(Default)]
pub struct Routes(HashMap<RouteKey, usize>);

impl Routes {
    /// Return the shard that has to process a datagram, or None if the datagram belongs to no peer or pipe.
    pub fn find(&self, &Datagram { protocol, from, bytes, .. }: &Datagram<'_>) -> Option<usize> {
        if let Some(header) = Header::parse(bytes).filter(|_| protocol == Protocol::Udp) {
            return self.get(&RouteKey::Pipe(header.pipe));
        }
        let by_ufrag = local_ufrag(bytes).and_then(|ufrag| self.get(&RouteKey::Ufrag(ufrag.to_vec())));
        by_ufrag.or_else(|| self.get(&RouteKey::Address(protocol, from)))
    }

    /// Iterate over all keys with their shards.
    pub fn iter(&self) -> impl Iterator<Item = (&RouteKey, usize)> {
        self.0.iter().map(|(key, &shard)| (key, shard))
    }

    pub(crate) fn get(&self, key: &RouteKey) -> Option<usize> {
        self.0.get(key).copied()
    }
}

impl Default for Shard {
    fn default() -> Self {
        Self { index: 0, count: 1, shared: Arc::default() }
    }
}

impl Shard {
    /// Create the shards of one node.
    pub fn group(count: usize) -> Vec<Self> {
        let shared = Arc::<SharedState>::default();
        (0..count).map(|index| Self { index, count, shared: shared.clone() }).collect()
    }

    /// Return the index of the shard that has a peer, or a sender or receiver of pipes. The application chooses it with the id.
    pub fn index_of(&self, id: PeerId) -> usize {
        (id % self.count as u64) as usize
    }

    pub(crate) fn owns(&self, id: PeerId) -> bool {
        self.index_of(id) == self.index
    }

    /// Lock the routes of all shards for reading. Calling the SFU while holding the lock can deadlock.
    pub fn routes(&self) -> RwLockReadGuard<'_, Routes> {
        self.shared.routes.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the flag that each new route of an address or a pipe sets. Its reader clears it.
    pub fn has_new_routes(&self) -> &AtomicBool {
        &self.shared.has_new_routes
    }

    /// Route the datagrams with this key to this shard, in place of any other.
    pub(crate) fn add_route(&self, key: RouteKey) {
        let is_lasting = !matches!(key, RouteKey::Ufrag(_));
        self.routes_mut().0.insert(key, self.index);
        self.shared.has_new_routes.fetch_or(is_lasting, Relaxed);
    }

    /// Remove a route, unless another shard has taken it over.
    pub(crate) fn remove_route(&self, key: &RouteKey) {
        let mut routes = self.routes_mut();
        if routes.get(key) == Some(self.index) {
            routes.0.remove(key);
        }
    }

    pub(crate) fn clear_routes(&self) {
        self.routes_mut().0.retain(|_, shard| *shard != self.index);
    }

    fn routes_mut(&self) -> RwLockWriteGuard<'_, Routes> {
        self.shared.routes.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn cache_usage(&self) -> &CacheUsage {
        &self.shared.cache_usage
    }

    /// Return the total size of the data channel messages of all shards that the application has not acknowledged, in bytes.
    pub(crate) fn unhandled_bytes(&self) -> &AtomicUsize {
        &self.shared.unhandled_bytes
    }
}
