//! Entries of the shared map that expire or end with their writer: which ones have ended, and what replaces them.
//!
//! | cause | replacement | final |
//! |---|---|---|
//! | the entry is older than its time to live | the expired entry, which wins against all copies | yes |
//! | the writer is absent in this member's view | a tombstone, which loses against the writer's copy | no |
//!
//! Both replacements keep the timestamp, so neither can remove a later write.

use std::collections::BTreeSet;

use crate::Error;
use crate::map_clock::WriteTime;
use crate::map_entry::{KeyHash, Lease, MapEntry, Writer};

/// Longest time to live, in seconds (ten years).
const MAX_TTL: f64 = 3_650.0 * 86_400.0;

/// Conditions under which a write ends. By default, a write is permanent.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lifetime {
    /// Time to live, in seconds.
    pub ttl: Option<f64>,
    /// Whether the entry ends with this start of the member.
    pub is_ephemeral: bool,
}

/// Indexes of a replica's leased entries, and the writers whose entries the replica accepts.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// This member, once the engine has opened the map.
    pub(crate) own: Option<Writer>,
    /// Other holders that are alive, and have sent a message since they were last unreachable.
    pub(crate) present: BTreeSet<Writer>,
    by_writer: BTreeSet<(Writer, KeyHash)>,
    /// Last millisecond of each entry that has a time to live.
    deadlines: BTreeSet<(u64, KeyHash)>,
}

impl Leases {
    /// Return the lease of a local write, or None for a permanent one.
    pub(crate) fn grant(&self, Lifetime { ttl, is_ephemeral }: Lifetime) -> Result<Option<Lease>, Error> {
        if let Some(got) = ttl {
            Error::check_positive("ttl", got)?;
            if got > MAX_TTL {
                return Err(Error::OutOfRange { what: "ttl", min: 0.0, max: MAX_TTL, got });
            }
        }
        let writer = is_ephemeral.then(|| self.own.ok_or(Error::Stopped)).transpose()?;
        let ttl = ttl.map(|seconds| (seconds * 1e3).ceil() as u64);
        Ok((ttl.is_some() || is_ephemeral).then_some(Lease { ttl, writer }))
    }

    /// Return a received entry, or its replacement if the entry has ended. `age` is in milliseconds.
    pub(crate) fn admit(&self, entry: MapEntry, age: u64) -> MapEntry {
        let Lease { ttl, writer } = entry.lease();
        if ttl.is_some_and(|ttl| age > ttl) {
            entry.to_expired()
        } else if writer.is_some_and(|writer| Some(writer) != self.own && !self.present.contains(&writer)) {
            entry.to_tombstone()
        } else {
            entry
        }
    }

    pub(crate) fn insert(&mut self, hash: KeyHash, lease: Lease, written: WriteTime) {
        self.deadlines.extend(lease.ttl.map(|ttl| (written.after(ttl), hash)));
        self.by_writer.extend(lease.writer.map(|writer| (writer, hash)));
    }

    pub(crate) fn remove(&mut self, hash: KeyHash, lease: Lease, written: WriteTime) {
        if let Some(ttl) = lease.ttl {
            self.deadlines.remove(&(written.after(ttl), hash));
        }
        if let Some(writer) = lease.writer {
            self.by_writer.remove(&(writer, hash));
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<(u64, KeyHash)> {
        self.deadlines.first().copied()
    }

    pub(crate) fn keys_of(&self, writer: Writer) -> Vec<KeyHash> {
        self.by_writer.range((writer, 0)..=(writer, KeyHash::MAX)).map(|(_, hash)| *hash).collect()
    }

    pub(crate) fn ephemeral_count(&self) -> usize {
        self.by_writer.len()
    }
}
