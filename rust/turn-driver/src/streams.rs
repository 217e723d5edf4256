//! Table of streams, and the limits for those that have no allocation yet.

use std::collections::BTreeMap;
use std::net::IpAddr;

use foldhash::HashMap;
use palaver_turn::{Client, Counts};

use crate::stream::Stream;

/// Limits for half-open streams, whose Allocate request has not succeeded yet.
#[derive(Clone, Copy, Debug)]
pub struct HalfOpenLimits {
    /// Maximum number of half-open streams. A further one replaces the oldest.
    pub total: usize,
    /// Maximum number for one IPv4 address or IPv6 /64. A further one is refused.
    pub per_address: usize,
    /// Time after which a half-open stream is closed, in seconds.
    pub seconds: f64,
}

impl Default for HalfOpenLimits {
    fn default() -> Self {
        Self { total: 1000, per_address: 100, seconds: 10.0 }
    }
}

/// Streams by id. Later streams have greater ids.
#[derive(Default)]
pub(crate) struct Streams {
    pub(crate) limits: HalfOpenLimits,
    streams: HashMap<usize, Stream>,
    /// Deadline and address of each half-open stream.
    half_open: BTreeMap<usize, (f64, Option<IpAddr>)>,
    per_address: Counts<IpAddr>,
    last_id: usize,
}

impl Streams {
    pub(crate) fn next_id(&mut self) -> usize {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn get_mut(&mut self, id: usize) -> Option<&mut Stream> {
        self.streams.get_mut(&id)
    }

    pub(crate) fn ids(&self) -> Vec<usize> {
        self.streams.keys().copied().collect()
    }

    pub(crate) fn half_open_count(&self) -> usize {
        self.half_open.len()
    }

    /// Return whether the client's address may have another half-open stream.
    pub(crate) fn admits(&self, client: &Client) -> bool {
        client.host().is_none_or(|host| self.per_address.get(&host) < self.limits.per_address)
    }

    /// Return the oldest half-open stream if there are too many.
    pub(crate) fn find_excess(&self) -> Option<usize> {
        self.half_open.keys().next().copied().filter(|_| self.half_open.len() > self.limits.total)
    }

    /// Return the half-open streams whose deadline has passed.
    pub(crate) fn find_late(&self, now: f64) -> Vec<usize> {
        self.half_open.iter().filter(|(_, (deadline, _))| *deadline <= now).map(|(&id, _)| id).collect()
    }

    /// Add a half-open stream.
    pub(crate) fn insert(&mut self, id: usize, stream: Stream, now: f64) {
        let host = stream.client.host();
        if let Some(host) = host {
            self.per_address.increment(host);
        }
        self.half_open.insert(id, (now + self.limits.seconds, host));
        self.streams.insert(id, stream);
    }

    /// Stop counting a stream as half-open.
    pub(crate) fn establish(&mut self, id: usize) {
        if let Some((_, Some(host))) = self.half_open.remove(&id) {
            self.per_address.decrement(host);
        }
    }

    pub(crate) fn remove(&mut self, id: usize) -> Option<Stream> {
        self.establish(id);
        self.streams.remove(&id)
    }
}
