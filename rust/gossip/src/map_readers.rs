//! Queues of the readers of the shared map's changes.

use std::collections::BTreeMap;

use crate::map_entry::{KeyHash, MapEntry};

/// Change of one key for a reader.
#[derive(Debug, Clone)]
pub struct MapChange {
    /// Latest entry of the key that had a value.
    pub entry: MapEntry,
    /// Whether the key has been deleted, or its entry has ended.
    pub is_deleted: bool,
}

/// Unread changes of one reader, at most one for each key that exists or that the reader believes to exist.
#[derive(Debug, Default)]
pub(crate) struct ChangeQueue {
    prefix: String,
    changes: BTreeMap<u64, (KeyHash, MapChange)>,
    /// Position of each key in `changes`, and whether the reader has seen a value of the key.
    positions: BTreeMap<KeyHash, (u64, bool)>,
    count: u64,
}

impl ChangeQueue {
    /// Create a queue for the keys with a prefix, which begins with their current entries.
    pub(crate) fn new(prefix: &str, entries: Vec<(KeyHash, &MapEntry)>) -> Self {
        let positions = entries.iter().zip(1..).map(|((hash, _), position)| (*hash, (position, false))).collect();
        let changes =
            entries.iter().map(|&(hash, entry)| (hash, MapChange { entry: entry.clone(), is_deleted: false }));
        Self { prefix: prefix.into(), changes: (1..).zip(changes).collect(), positions, count: entries.len() as u64 }
    }

    /// Queue a change if its key has the reader's prefix. Return whether the reader must be woken.
    pub(crate) fn push(&mut self, hash: KeyHash, change: &MapChange, has_existed: bool) -> bool {
        if !change.entry.key_bytes().starts_with(self.prefix.as_bytes()) {
            return false;
        }
        let was_idle = self.changes.is_empty();
        self.count += 1;
        let (position, is_known) = *self.positions.entry(hash).or_insert((self.count, has_existed));
        if change.is_deleted && !is_known {
            self.positions.remove(&hash);
            self.changes.remove(&position);
        } else {
            self.changes.insert(position, (hash, change.clone()));
        }
        was_idle
    }

    pub(crate) fn pop(&mut self) -> Option<MapChange> {
        let (_, (hash, change)) = self.changes.pop_first()?;
        self.positions.remove(&hash);
        Some(change)
    }
}
