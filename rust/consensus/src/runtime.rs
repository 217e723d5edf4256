//! Implementation of openraft's `AsyncRuntime` on the [`Executor`]. The channels are tokio's, which need no tokio runtime.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::impls::TokioRuntime;
use rand_core::SeedableRng;
use rand_xoshiro::SplitMix64;
use tokio::sync::oneshot;

use crate::executor::{self, Executor, Sleep};

#[derive(Debug)]
pub(crate) struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = oneshot::error::RecvError;
    type JoinHandle<T: openraft::OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = &'static str;
    type Timeout<R, T: Future<Output = R> + openraft::OptionalSend> = Timeout<T>;
    type ThreadLocalRng = SplitMix64;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: openraft::OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let future = Box::pin(future); // the block below would otherwise contain a large future twice
        executor::spawn(async move { drop(sender.send(future.await)) });
        receiver
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::until(executor::now().saturating_add(duration))
    }

    fn sleep_until(deadline: Instant) -> Sleep {
        Sleep::until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), deadline: Self::sleep(duration) }
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: Instant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), deadline: Self::sleep_until(deadline) }
    }

    /// Return false, because a panic of a task unwinds into the executor's caller.
    fn is_panic(_error: &Self::JoinError) -> bool {
        false
    }

    fn thread_rng() -> SplitMix64 {
        SplitMix64::seed_from_u64(executor::now().subsec_nanos().into())
    }

    fn new(_threads: usize) -> Self {
        Self
    }

    /// Run a future in virtual time, as openraft's test suites need it.
    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        let executor = Executor::default();
        let mut future = pin!(future);
        let mut now = Instant::ORIGIN;
        loop {
            executor.run(now);
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return output;
            }
            now += Duration::from_millis(1);
        }
    }
}

pub(crate) struct Timeout<F> {
    future: Pin<Box<F>>,
    deadline: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, &'static str>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.future.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => Pin::new(&mut self.deadline).poll(context).map(|()| Err("timed out")),
        }
    }
}

/// Point in an executor's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(Duration);

impl Instant {
    /// Executor's time at which the caller's clock shows zero, so that openraft can compute times before its start.
    pub(crate) const ORIGIN: Duration = Duration::from_secs(86_400);
}

impl openraft::Instant for Instant {
    fn now() -> Self {
        Self(executor::now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}
