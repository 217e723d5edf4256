//! Log and state machine of openraft. Both are in memory, and hand their changes to the caller as rows to write.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine, Snapshot};
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::types::{Row, Types, Values, encode, lock};

// Keys of the rows that are no log entries. The key of an entry is its index.
const VOTE_ROW: i64 = -1;
const PURGED_ROW: i64 = -2;
const SNAPSHOT_ROW: i64 = -3;

type OnWritten = Box<dyn FnOnce() + Send>;

/// Replicated map, with the position in the log up to which entries have been applied.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct MapState {
    pub(crate) meta: SnapshotMetaOf<Types>,
    pub(crate) values: Values,
}

impl MapState {
    pub(crate) fn into_snapshot(self) -> SnapshotOf<Types, Values> {
        Snapshot { meta: self.meta, snapshot: self.values }
    }

    /// Apply an entry, and return false if it is a command from another term.
    fn apply(&mut self, entry: EntryOf<Types>) -> bool {
        self.meta.last_log_id = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(voters) => {
                self.meta.last_membership = StoredMembership::new(Some(entry.log_id), voters)
            }
            EntryPayload::Normal(command) if command.term != entry.log_id.leader_id.term => return false,
            EntryPayload::Normal(command) => {
                for (key, value) in command.changes {
                    match value {
                        Some(value) => self.values.insert(key, value),
                        None => self.values.remove(&key),
                    };
                }
            }
        }
        true
    }
}

#[derive(Default)]
struct Contents {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: BTreeMap<u64, EntryOf<Types>>,
    snapshot: Option<MapState>,
    map: MapState,
    /// Latest entry that this process knows to be committed. The map may not have it yet.
    committed: Option<LogIdOf<Types>>,
    /// Whether a leader has contradicted a committed entry.
    is_contradicted: bool,
    /// Number of writes that openraft waits for. It handles no request meanwhile.
    awaited_writes: usize,
    /// Rows that the caller has not taken yet, and the callbacks that wait for these rows.
    unwritten: (Vec<Row>, Vec<OnWritten>),
    /// Callbacks of each batch that the caller is writing, oldest first.
    writing: VecDeque<Vec<OnWritten>>,
}

impl Contents {
    fn put(&mut self, key: i64, value: &impl Serialize) {
        self.unwritten.0.push((key, Some(encode(value))));
    }

    fn remove_entries(&mut self, range: impl RangeBounds<u64>) {
        let indexes: Vec<u64> = self.entries.range(range).map(|(index, _)| *index).collect();
        for index in indexes {
            self.entries.remove(&index);
            self.unwritten.0.push((index.cast_signed(), None));
        }
    }

    /// Keep a snapshot of the map. The caller writes rows in order, so no entry is purged from the disk before its snapshot is there.
    fn save_snapshot(&mut self) -> MapState {
        let state = self.map.clone();
        self.put(SNAPSHOT_ROW, &state);
        self.snapshot.insert(state).clone()
    }
}

/// Handle of a voter's log and map.
#[derive(Clone, Default)]
pub(crate) struct Storage(Arc<Mutex<Contents>>);

impl Storage {
    pub(crate) fn load(rows: &BTreeMap<i64, Vec<u8>>) -> serde_json::Result<Self> {
        let mut contents = Contents::default();
        for (&key, row) in rows.range(SNAPSHOT_ROW..) {
            match key {
                VOTE_ROW => contents.vote = serde_json::from_slice(row)?,
                PURGED_ROW => contents.purged = serde_json::from_slice(row)?,
                SNAPSHOT_ROW => contents.snapshot = serde_json::from_slice(row)?,
                index => drop(contents.entries.insert(index.cast_unsigned(), serde_json::from_slice(row)?)),
            }
        }
        contents.map = contents.snapshot.clone().unwrap_or_default();
        Ok(Self(Arc::new(Mutex::new(contents))))
    }

    pub(crate) fn values(&self) -> Values {
        lock(&self.0).map.values.clone()
    }

    /// Return the latest vote, which may not be on the disk yet.
    pub(crate) fn vote(&self) -> Option<VoteOf<Types>> {
        lock(&self.0).vote
    }

    pub(crate) fn last_log_id(&self) -> Option<LogIdOf<Types>> {
        let contents = lock(&self.0);
        contents.entries.values().next_back().map(|entry| entry.log_id).or(contents.purged)
    }

    /// Return whether entries are missing between others, which release 0.7 could cause after a restore.
    pub(crate) fn has_hole(&self) -> bool {
        let contents = lock(&self.0);
        let first = contents.purged.map_or(0, |id| id.index + 1);
        contents.entries.keys().zip(first..).any(|(index, expected)| *index != expected)
    }

    /// Note a contradiction if a current leader has an entry that cannot be in one log with the committed ones.
    ///
    /// openraft assumes that every leader has all committed entries, which is false once voters were restored from backups.
    pub(crate) fn compare(&self, leader: &VoteOf<Types>, ids: impl IntoIterator<Item = LogIdOf<Types>>) {
        let mut contents = lock(&self.0);
        let Some(committed) = contents.committed.max(contents.map.meta.last_log_id) else { return };
        if Some(leader) >= contents.vote.as_ref() {
            // Within one log, ids have the same order as their indexes.
            contents.is_contradicted |= ids.into_iter().any(|id| id.cmp(&committed) != id.index.cmp(&committed.index));
        }
    }

    pub(crate) fn is_contradicted(&self) -> bool {
        lock(&self.0).is_contradicted
    }

    pub(crate) fn is_awaited(&self) -> bool {
        lock(&self.0).awaited_writes > 0
    }

    /// Return the next batch of rows, if there is one. Each batch needs one call of `confirm_batch`.
    pub(crate) fn take_batch(&self) -> Option<Vec<Row>> {
        let mut contents = lock(&self.0);
        let (rows, callbacks) = std::mem::take(&mut contents.unwritten);
        if rows.is_empty() && callbacks.is_empty() {
            return None;
        }
        contents.writing.push_back(callbacks);
        Some(rows)
    }

    pub(crate) fn confirm_batch(&self) {
        let callbacks = lock(&self.0).writing.pop_front();
        callbacks.into_iter().flatten().for_each(|callback| callback());
    }

    /// Make a change, and wait until it is on the disk.
    async fn write(&self, change: impl FnOnce(&mut Contents)) -> io::Result<()> {
        let (sender, written) = oneshot::channel();
        change(&mut lock(&self.0));
        lock(&self.0).unwritten.1.push(Box::new(move || sender.send(()).unwrap_or_default()));
        lock(&self.0).awaited_writes += 1;
        let result = written.await;
        lock(&self.0).awaited_writes -= 1;
        result.map_err(io::Error::other)
    }
}

impl RaftLogReader<Types> for Storage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>> {
        let contents = lock(&self.0);
        let from_start = contents.entries.range((range.start_bound(), Bound::Unbounded)); // a reversed range would panic
        Ok(from_start.take_while(|(index, _)| range.contains(*index)).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.vote())
    }
}

impl RaftLogStorage<Types> for Storage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_log_id = self.last_log_id();
        Ok(LogState { last_purged_log_id: lock(&self.0).purged, last_log_id })
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<Types>>) -> io::Result<()> {
        lock(&self.0).committed = committed;
        Ok(())
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.write(|contents| {
            contents.vote = Some(*vote);
            contents.put(VOTE_ROW, vote);
        })
        .await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
    {
        let mut contents = lock(&self.0);
        for entry in entries {
            contents.put(entry.log_id.index.cast_signed(), &entry);
            contents.entries.insert(entry.log_id.index, entry);
        }
        contents.unwritten.1.push(Box::new(move || callback.io_completed(Ok(()))));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.write(|contents| contents.remove_entries(last.map_or(0, |id| id.index + 1)..)).await
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        let mut contents = lock(&self.0);
        contents.purged = Some(last);
        contents.put(PURGED_ROW, &last);
        contents.remove_entries(..=last.index);
        Ok(())
    }
}

impl RaftSnapshotBuilder<Types> for Storage {
    type SnapshotData = Values;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Values>> {
        Ok(lock(&self.0).save_snapshot().into_snapshot())
    }
}

impl RaftStateMachine<Types> for Storage {
    type SnapshotData = Values;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let meta = lock(&self.0).map.meta.clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.next().await.transpose()? {
            let is_applied = lock(&self.0).map.apply(entry);
            if let Some(responder) = responder {
                responder.send(is_applied);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, values: Values) -> io::Result<()> {
        self.write(|contents| {
            contents.map = MapState { meta: meta.clone(), values };
            contents.save_snapshot();
        })
        .await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Values>>> {
        Ok(lock(&self.0).snapshot.clone().map(MapState::into_snapshot))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openraft::testing::log::{StoreBuilder, Suite};
    use openraft::{AsyncRuntime, StorageError};

    use super::*;
    use crate::executor;
    use crate::runtime::Runtime;

    fn durable_part(storage: &Storage) -> Vec<u8> {
        let contents = lock(&storage.0);
        encode(&(&contents.vote, &contents.purged, &contents.entries, &contents.snapshot))
    }

    /// Write a storage's batches while it is in use, and check after each one that a restart would find the same contents.
    async fn run_disk(storage: Storage) {
        let mut disk = BTreeMap::new();
        while Arc::strong_count(&storage.0) > 1 {
            Runtime::sleep(Duration::from_millis(1)).await;
            let Some(rows) = storage.take_batch() else { continue };
            for (key, value) in rows {
                match value {
                    Some(value) => disk.insert(key, value),
                    None => disk.remove(&key),
                };
            }
            assert_eq!(durable_part(&Storage::load(&disk).expect("rows are valid")), durable_part(&storage));
            storage.confirm_batch();
        }
    }

    struct Builder;

    impl StoreBuilder<Types, Storage, Storage> for Builder {
        async fn build(&self) -> Result<((), Storage, Storage), StorageError<Types>> {
            let storage = Storage::default();
            executor::spawn(run_disk(storage.clone()));
            Ok(((), storage.clone(), storage))
        }
    }

    #[test]
    fn storage_passes_the_test_suite_of_openraft() {
        Runtime::run(Box::pin(Suite::test_all(Builder))).expect("the suite passes");
    }
}
