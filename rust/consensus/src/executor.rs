//! Executor of tasks that has no thread and reads no clock, so that a node's event loop and a simulation can both run openraft.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use crate::types::lock;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

thread_local! {
    static CURRENT: RefCell<Weak<Mutex<Schedule>>> = const { RefCell::new(Weak::new()) };
}

#[derive(Default)]
struct Schedule {
    now: Duration,
    last_id: u64,
    tasks: BTreeMap<u64, Task>,
    /// Tasks to poll. They run in the order of their ids, because tokio's channels may wake them in a random order.
    ready: BTreeSet<u64>,
    timers: BTreeMap<(Duration, u64), Waker>,
}

impl Schedule {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn add(&mut self, task: Task) {
        let id = self.next_id();
        self.tasks.insert(id, task);
        self.ready.insert(id);
    }
}

/// Owner of tasks and timers. The free functions of this module refer to the executor that this thread has run last.
#[derive(Default)]
pub(crate) struct Executor(Arc<Mutex<Schedule>>);

impl Executor {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        lock(&self.0).add(Box::pin(task));
    }

    /// Advance the clock to `now`, and poll tasks until all of them wait.
    pub(crate) fn run(&self, now: Duration) {
        CURRENT.set(Arc::downgrade(&self.0));
        self.advance(now).into_values().for_each(Waker::wake);
        loop {
            let ready = std::mem::take(&mut lock(&self.0).ready);
            if ready.is_empty() {
                return;
            }
            ready.into_iter().for_each(|id| self.poll(id));
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        lock(&self.0).timers.keys().next().map(|(deadline, _)| *deadline)
    }

    /// Set the clock, and return the timers that are due.
    fn advance(&self, now: Duration) -> BTreeMap<(Duration, u64), Waker> {
        let schedule = &mut *lock(&self.0);
        schedule.now = schedule.now.max(now);
        let later = schedule.timers.split_off(&(schedule.now, u64::MAX));
        std::mem::replace(&mut schedule.timers, later)
    }

    fn poll(&self, id: u64) {
        let Some(mut task) = lock(&self.0).tasks.remove(&id) else { return };
        let waker = Waker::from(Arc::new(TaskWaker { id, schedule: Arc::downgrade(&self.0) }));
        if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            lock(&self.0).tasks.insert(id, task);
        }
    }
}

impl Drop for Executor {
    /// Drop the tasks while their destructors can still read the clock.
    fn drop(&mut self) {
        let previous = CURRENT.replace(Arc::downgrade(&self.0));
        let tasks = std::mem::take(&mut lock(&self.0).tasks);
        drop(tasks);
        CURRENT.set(previous);
    }
}

struct TaskWaker {
    id: u64,
    schedule: Weak<Mutex<Schedule>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if let Some(schedule) = self.schedule.upgrade() {
            lock(&schedule).ready.insert(self.id);
        }
    }
}

fn current() -> Arc<Mutex<Schedule>> {
    CURRENT.with_borrow(Weak::upgrade).expect("openraft runs only inside an executor")
}

pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    lock(&current()).add(Box::pin(task));
}

/// Return the time. Each result is later than the previous one, because openraft orders reads and heartbeats by their times.
pub(crate) fn now() -> Duration {
    let schedule = current();
    let mut schedule = lock(&schedule);
    schedule.now += Duration::from_nanos(1);
    schedule.now
}

/// Future that completes at a deadline.
pub(crate) struct Sleep {
    key: (Duration, u64),
    schedule: Weak<Mutex<Schedule>>,
}

impl Sleep {
    pub(crate) fn until(deadline: Duration) -> Self {
        let schedule = current();
        let id = lock(&schedule).next_id();
        Self { key: (deadline, id), schedule: Arc::downgrade(&schedule) }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Some(schedule) = self.schedule.upgrade() else { return Poll::Pending };
        let mut schedule = lock(&schedule);
        if schedule.now >= self.key.0 {
            return Poll::Ready(());
        }
        schedule.timers.insert(self.key, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(schedule) = self.schedule.upgrade() {
            lock(&schedule).timers.remove(&self.key);
        }
    }
}
