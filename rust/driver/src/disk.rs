//! Persistent state of a node. The highest reserved incarnation number is written before anything is sent. A separate thread writes the
//! membership to a log, and replaces a long log with a snapshot of the membership table.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use palaver_durable::{Log, StateDirectory, StorageError, SyncPolicy};
use palaver_gossip::{SavedState, replay};

use crate::event_queue::{DriverEvent, EventQueue};
use crate::settings::StartError;

/// Maximum number of queued bytes for the log. Further records are dropped, and a snapshot is written when the disk has caught up.
const MAX_QUEUED: usize = 8 << 20;
/// Minimum size in bytes at which the membership log is compacted into a snapshot. The log must also be eight times as large as the
/// previous snapshot.
const MIN_COMPACTION_BYTES: u64 = 4 << 20;
/// Maximum time until appended records are synced to the disk.
const SYNC_INTERVAL: Duration = Duration::from_millis(200);
/// Type byte of the write-ahead log entries that contain membership records.
const RECORDS: u8 = 1;

/// Reserved incarnation and membership records, as loaded from disk at the start.
#[derive(Default)]
pub(crate) struct RestoredState {
    pub(crate) ceiling: Option<u64>,
    pub(crate) records: Vec<u8>,
}

/// State directory and write-ahead log of a node, with the thread that writes them.
#[derive(Debug)]
pub(crate) struct MembershipStorage {
    store: Arc<Mutex<StateDirectory>>,
    queue: Arc<DiskQueueCounters>,
    /// Sending end of the writer thread's queue. Set to None to end the thread.
    tasks: Option<Sender<DiskTask>>,
    writer: Option<JoinHandle<()>>,
}

/// Backlog and loss counters, shared between the node's thread and the disk writer thread.
#[derive(Debug, Default)]
struct DiskQueueCounters {
    /// Number of bytes waiting for the disk writer thread. A queued snapshot counts as one byte.
    queued_bytes: AtomicUsize,
    needs_snapshot: AtomicBool,
    lost_bytes: AtomicU64,
}

#[derive(Debug)]
enum DiskTask {
    Append(Vec<u8>),
    Snapshot(Vec<u8>),
    /// Sync the log, because no other task has arrived for [`SYNC_INTERVAL`].
    Sync,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl MembershipStorage {
    pub(crate) fn open(
        directory: &Path,
        salt: u64,
        events: Arc<EventQueue>,
    ) -> Result<(Self, RestoredState), StartError> {
        let store = StateDirectory::open(directory.to_owned())?;
        store.quarantine_damaged()?; // the node can start without a snapshot, because other members know the view
        let saved = store.load()?.map(|(state, _)| state);
        let seq = saved.as_ref().map_or(0, |state| state.seq);
        let path = directory.join("membership.log");
        let (log, _) = Log::open(&path, SyncPolicy::Interval, SYNC_INTERVAL, salt, seq + 1)?;
        let mut records = saved.map(|state| state.snapshot).unwrap_or_default();
        let snapshot_bytes = records.len() as u64;
        let bytes = log.read()?;
        for frame in replay(&bytes)?.frames.iter().filter(|frame| frame.kind == RECORDS && frame.seq > seq) {
            records.extend_from_slice(frame.change);
        }
        let restored = RestoredState { ceiling: store.ceiling(), records };
        let store = Arc::new(Mutex::new(store));
        let queue = Arc::new(DiskQueueCounters::default());
        let writer = DiskWriter {
            log,
            salt,
            store: Arc::clone(&store),
            queue: Arc::clone(&queue),
            events,
            snapshot_bytes,
            has_failed: false,
        };
        let (tasks, inbox) = channel();
        let thread = std::thread::Builder::new().name("palaver-log".to_owned());
        let writer = thread.spawn(move || writer.run(&inbox)).map_err(StartError::System)?;
        Ok((Self { store, queue, tasks: Some(tasks), writer: Some(writer) }, restored))
    }

    /// Persist `ceiling` as the highest incarnation number that the node may use, and sync it to the disk.
    pub(crate) fn reserve(&self, ceiling: u64) -> Result<(), StorageError> {
        locked(&self.store).reserve(ceiling)
    }

    pub(crate) fn append(&self, records: Vec<u8>) {
        if self.queue.queued_bytes.load(Relaxed) + records.len() > MAX_QUEUED {
            self.queue.lost_bytes.fetch_add(records.len() as u64, Relaxed);
            self.queue.needs_snapshot.store(true, Relaxed);
        } else {
            self.queue_task(DiskTask::Append(records));
        }
    }

    fn queue_task(&self, task: DiskTask) {
        self.queue.queued_bytes.fetch_add(task.size(), Relaxed);
        if let Some(tasks) = &self.tasks {
            let _ = tasks.send(task); // fails only after a panic of the writer, which has been printed
        }
    }

    /// Return whether to write a membership snapshot now, because the log is long or lacks records. Returns true once for each request, and
    /// only when no disk writes are queued.
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.queue.queued_bytes.load(Relaxed) == 0 && self.queue.needs_snapshot.swap(false, Relaxed)
    }

    /// Queue a snapshot, which replaces the log.
    pub(crate) fn save(&self, snapshot: Vec<u8>) {
        self.queue_task(DiskTask::Snapshot(snapshot));
    }

    pub(crate) fn lost_bytes(&self) -> u64 {
        self.queue.lost_bytes.load(Relaxed)
    }
}

impl Drop for MembershipStorage {
    /// Write everything that is queued, and close the files.
    fn drop(&mut self) {
        self.tasks = None;
        if let Some(writer) = self.writer.take() {
            let _ = writer.join(); // a panic has been printed, and the node has ended anyway
        }
        locked(&self.store).close();
    }
}

impl DiskTask {
    fn size(&self) -> usize {
        match self {
            Self::Append(records) => records.len(),
            Self::Snapshot(_) => 1,
            Self::Sync => 0,
        }
    }
}

struct DiskWriter {
    log: Log,
    salt: u64,
    store: Arc<Mutex<StateDirectory>>,
    queue: Arc<DiskQueueCounters>,
    events: Arc<EventQueue>,
    snapshot_bytes: u64,
    has_failed: bool,
}

impl DiskWriter {
    fn run(mut self, tasks: &Receiver<DiskTask>) {
        loop {
            let task = match tasks.recv_timeout(SYNC_INTERVAL) {
                Ok(task) => task,
                Err(RecvTimeoutError::Timeout) => DiskTask::Sync,
                Err(RecvTimeoutError::Disconnected) => break,
            };
            let result = match &task {
                DiskTask::Append(records) => self.append(records),
                DiskTask::Snapshot(snapshot) => self.save(snapshot),
                DiskTask::Sync => self.log.sync(),
            };
            self.record_result(result, &task);
            self.queue.queued_bytes.fetch_sub(task.size(), Relaxed);
        }
        let _ = self.log.close(); // no one is left to report an error to
    }

    fn append(&mut self, records: &[u8]) -> Result<(), StorageError> {
        for part in records.chunks(palaver_gossip::LogWriter::MAX_CHANGE) {
            self.log.append(&[part], RECORDS)?;
        }
        if self.log.length() > MIN_COMPACTION_BYTES.max(8 * self.snapshot_bytes) {
            self.queue.needs_snapshot.store(true, Relaxed);
        }
        Ok(())
    }

    fn save(&mut self, snapshot: &[u8]) -> Result<(), StorageError> {
        if self.has_failed {
            // After a failed sync, a log can never be trusted again. Opening it writes the readable part once more.
            let _ = self.log.close(); // it has failed already
            self.log = Log::open(self.log.path(), SyncPolicy::Interval, SYNC_INTERVAL, self.salt, 1)?.0;
        }
        let state = SavedState { snapshot: snapshot.to_vec(), seq: self.log.next_seq().saturating_sub(1) };
        locked(&self.store).save(&state)?;
        self.snapshot_bytes = snapshot.len() as u64;
        self.log.reset(self.salt)
    }

    /// Record the result of a task, and report the first of consecutive failures. Until the disk works again, every tick of the node queues
    /// a snapshot, which also closes the gap in the log.
    fn record_result(&mut self, result: Result<(), StorageError>, task: &DiskTask) {
        match result {
            Err(failure) => {
                if let DiskTask::Append(records) = task {
                    self.queue.lost_bytes.fetch_add(records.len() as u64, Relaxed);
                }
                self.queue.needs_snapshot.store(true, Relaxed);
                if !std::mem::replace(&mut self.has_failed, true) {
                    self.events.push(DriverEvent::LogFailed(failure.to_string()));
                }
            }
            Ok(()) if matches!(task, DiskTask::Snapshot(_)) => self.has_failed = false,
            Ok(()) => {} // an earlier failure has left a gap, which only a snapshot closes
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    /// Temporary directory, removed when dropped.
    struct TempDir(PathBuf);

    impl TempDir {
        fn new() -> Self {
            static COUNT: AtomicUsize = AtomicUsize::new(0);
            let name = format!("palaver-disk-{}-{}", std::process::id(), COUNT.fetch_add(1, Relaxed));
            Self(std::env::temp_dir().join(name))
        }

        fn open(&self) -> (MembershipStorage, Vec<u8>) {
            let (disk, restored) = MembershipStorage::open(&self.0, 7, Arc::new(EventQueue::new(4).unwrap())).unwrap();
            (disk, restored.records)
        }

        fn log_length(&self) -> u64 {
            self.0.join("membership.log").metadata().unwrap().len()
        }
    }

    impl Drop for TempDir {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    fn await_snapshot_request(disk: &MembershipStorage) {
        while !disk.needs_snapshot() {
            std::thread::yield_now(); // the writer has not finished yet
        }
    }

    const MIB: usize = 1 << 20;

    #[test]
    fn membership_changes_appended_to_the_wal_are_restored_in_order() {
        let directory = TempDir::new();
        let (disk, before) = directory.open();
        assert_eq!(before, b"");
        disk.append(b"one".to_vec());
        disk.append(vec![b'.'; 3 * palaver_gossip::LogWriter::MAX_CHANGE]);
        disk.append(b"two".to_vec());
        drop(disk);
        let (_disk, after) = directory.open();
        assert_eq!(after.len(), 6 + 3 * palaver_gossip::LogWriter::MAX_CHANGE);
        assert!(after.starts_with(b"one.") && after.ends_with(b".two"));
    }

    #[test]
    fn wal_writer_drops_queued_changes_on_a_disk_stall_and_recovers_with_a_snapshot() {
        let directory = TempDir::new();
        let (disk, _) = directory.open();
        let store = Arc::clone(&disk.store);
        let hangs = locked(&store); // blocks the writer in its next task
        disk.save(b"old view".to_vec());
        for _ in 0..=MAX_QUEUED / MIB {
            disk.append(vec![1; MIB]);
        }
        assert!(disk.lost_bytes() >= MIB as u64);
        assert!(disk.queue.queued_bytes.load(Relaxed) <= MAX_QUEUED);
        assert!(!disk.needs_snapshot(), "not while it hangs");
        drop(hangs);
        await_snapshot_request(&disk);
        disk.save(b"view".to_vec());
        disk.append(b" and later".to_vec());
        drop(disk);
        assert_eq!(directory.open().1, b"view and later");
    }

    #[test]
    fn a_long_membership_wal_is_compacted_into_a_snapshot() {
        let directory = TempDir::new();
        let (disk, _) = directory.open();
        for _ in 0..6 {
            disk.append(vec![2; MIB]);
        }
        await_snapshot_request(&disk);
        assert!(directory.log_length() > MIN_COMPACTION_BYTES);
        disk.save(b"view".to_vec());
        drop(disk);
        assert!(directory.log_length() < 1_000);
        let (_disk, after) = directory.open();
        assert_eq!(after, b"view");
    }
}
