//! Python class that watches the sockets of all clients of a gateway behind one reader of the event loop.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use palaver_fork::ParentOnly;
use pyo3::prelude::*;
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::gateway::socket_stream::SocketStream;

/// Maximum number of sockets that are served in one turn of the event loop.
const MAX_EVENTS: usize = 16 << 10;

/// Edge-triggered poll of [`SocketStream`]s, which is a reader of its event loop as long as it has any.
#[pyclass(module = "palaver.core")]
pub(crate) struct SocketPoller {
    pub(super) event_loop: Py<PyAny>,
    poll: ParentOnly<Poll>,
    events: Events,
    /// Streams by their descriptors.
    streams: Vec<Option<Py<SocketStream>>>,
    count: usize,
    /// Whether routine frames wait for `deliver_routine`.
    #[pyo3(get, set)]
    pub(super) defers_routine: bool,
    /// Descriptors of the streams whose routine frames wait, oldest first. A stream may have delivered its frames, or be closed.
    pub(super) deferred: VecDeque<RawFd>,
    created_at: Instant,
}

impl SocketPoller {
    pub(super) fn now_ms(&self) -> u64 {
        self.created_at.elapsed().as_millis() as u64
    }

    pub(super) fn register(&self, socket: &mut TcpStream) -> io::Result<()> {
        let token = Token(socket.as_raw_fd() as usize);
        self.poll.registry().register(socket, token, Interest::READABLE)
    }

    /// Change the events of a socket, and report them again if they still apply.
    pub(super) fn rearm(&self, socket: &mut TcpStream, interest: Interest) {
        let token = Token(socket.as_raw_fd() as usize);
        let _ = self.poll.registry().reregister(socket, token, interest); // allocates nothing, so it cannot fail
    }

    /// Keep the stream of a registered socket, and pass the socket's events to it.
    pub(super) fn add(slf: &Bound<'_, Self>, descriptor: RawFd, stream: Py<SocketStream>) -> PyResult<()> {
        let (py, mut poller, index) = (slf.py(), slf.borrow_mut(), descriptor as usize);
        if poller.streams.len() <= index {
            poller.streams.resize_with(index + 1, || None);
        }
        poller.streams[index] = Some(stream);
        poller.count += 1;
        if poller.count == 1 {
            let (event_loop, own) = (poller.event_loop.clone_ref(py), poller.poll.as_raw_fd());
            drop(poller);
            event_loop.call_method1(py, intern!(py, "add_reader"), (own, slf.getattr(intern!(py, "_poll"))?))?;
        }
        Ok(())
    }

    /// Close a socket, and forget its stream, to which the caller must have a reference.
    pub(super) fn remove(slf: &Bound<'_, Self>, mut socket: TcpStream) -> PyResult<()> {
        let (py, mut poller) = (slf.py(), slf.borrow_mut());
        // Closing would not end the registration while another process has the socket.
        let _ = poller.poll.registry().deregister(&mut socket);
        if poller.streams.get_mut(socket.as_raw_fd() as usize).and_then(Option::take).is_none() {
            return Ok(());
        }
        drop(socket);
        poller.count -= 1;
        if poller.count == 0 {
            let (event_loop, own) = (poller.event_loop.clone_ref(py), poller.poll.as_raw_fd());
            drop(poller);
            event_loop.call_method1(py, intern!(py, "remove_reader"), (own,))?;
        }
        Ok(())
    }

    fn take_events(&mut self, py: Python<'_>) -> Vec<(Py<SocketStream>, Readiness)> {
        if self.poll.poll(&mut self.events, Some(Duration::ZERO)).is_err() {
            return Vec::new(); // after a signal, the event loop still finds the poll readable
        }
        let events = self.events.iter().filter_map(|event| {
            let has_ended = event.is_read_closed() || event.is_error();
            let readiness = Readiness {
                is_readable: event.is_readable() || has_ended,
                is_writable: event.is_writable() || has_ended,
                has_ended,
            };
            Some((self.streams.get(event.token().0)?.as_ref()?.clone_ref(py), readiness))
        });
        events.collect()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Readiness {
    pub(super) is_readable: bool,
    pub(super) is_writable: bool,
    /// Whether the end of the stream or an error follows the unread data.
    pub(super) has_ended: bool,
}

#[pymethods]
impl SocketPoller {
    #[new]
    #[pyo3(signature = (event_loop, /))]
    fn new(event_loop: Py<PyAny>) -> io::Result<Self> {
        let (poll, events) = (ParentOnly::open(Poll::new)?, Events::with_capacity(MAX_EVENTS));
        let (streams, count, defers_routine, deferred) = Default::default();
        Ok(Self { event_loop, poll, events, streams, count, defers_routine, deferred, created_at: Instant::now() })
    }

    fn descriptors(&self) -> Vec<usize> {
        (0..self.streams.len()).filter(|&descriptor| self.streams[descriptor].is_some()).collect()
    }

    #[pyo3(name = "_poll")]
    fn dispatch(slf: &Bound<'_, Self>) -> PyResult<()> {
        let py = slf.py();
        let events = slf.borrow_mut().take_events(py);
        // No event is repeated, so even KeyboardInterrupt waits for the other sockets.
        let mut result = Ok(());
        for (stream, readiness) in events {
            result = result.and(SocketStream::handle_event(stream.bind(py), readiness));
        }
        result
    }

    #[pyo3(signature = (seconds, /))]
    fn deliver_routine(slf: &Bound<'_, Self>, seconds: f64) -> PyResult<bool> {
        let (py, began) = (slf.py(), Instant::now());
        loop {
            let mut poller = slf.borrow_mut();
            let Some(descriptor) = poller.deferred.pop_front() else { return Ok(true) };
            let Some(Some(stream)) = poller.streams.get(descriptor as usize) else { continue };
            let stream = stream.clone_ref(py).into_bound(py);
            drop(poller);
            SocketStream::deliver_routine(&stream)?;
            if began.elapsed().as_secs_f64() >= seconds {
                return Ok(slf.borrow().deferred.is_empty());
            }
        }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.event_loop)?;
        self.streams.iter().try_for_each(|stream| visit.call(stream))
    }
}
