//! Fan-out of a room's events to the participants, with a cache of encoded frames.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use pyo3::PyTraverseError;
use pyo3::gc::PyVisit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

use crate::signaling::outbox::FrameSink;

/// Base class for a participant who receives the events of a room's log.
#[pyclass(subclass, module = "palaver.core")]
#[derive(Default)]
pub(crate) struct RoomEventListener {
    #[pyo3(get, set)]
    pub(crate) sink: Option<Py<PyAny>>,
    #[pyo3(get, set)]
    pub(crate) last_seq: u64,
    #[pyo3(get, set)]
    pub(crate) corked: bool,
}

#[pymethods]
impl RoomEventListener {
    #[new]
    #[pyo3(signature = (*_arguments))]
    fn new(_arguments: &Bound<'_, PyTuple>) -> Self {
        Self::default()
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.sink)
    }

    fn __clear__(&mut self) {
        self.sink = None;
    }
}

impl RoomEventListener {
    /// Return the connection that gets the listener's events, or None if it is disconnected or its events are held back (corked).
    pub(crate) fn open_sink<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyAny>> {
        Some(self.sink.as_ref().filter(|_| !self.corked)?.bind(py).clone())
    }
}

/// Send room event `seq` to all listeners except `but` (0.05 µs each). Return the listeners that need the slow path instead.
#[pyfunction]
#[pyo3(signature = (listeners, but, seq, frame, droppable, frame_after=None, /))]
pub(crate) fn broadcast_event<'py>(
    listeners: Vec<Bound<'py, RoomEventListener>>,
    but: Option<&Bound<'py, RoomEventListener>>,
    seq: u64,
    frame: &Bound<'py, PyAny>,
    droppable: bool,
    frame_after: Option<&Bound<'py, PyAny>>,
) -> PyResult<Vec<Bound<'py, RoomEventListener>>> {
    broadcast(&listeners, but, seq, droppable, frame_after.is_some(), |binary, last| {
        let frame = match frame_after {
            Some(make) if last + 1 != seq => make.call1((binary, last)),
            _ => frame.call1((binary,)),
        };
        Ok(frame?.cast_into()?)
    })
}

/// Do what [`broadcast_event`] does, with the frames from `make_frame(binary, last event)`. A listener whose last event is not the
/// preceding one gets a frame only if `may_skip` is set.
pub(crate) fn broadcast<'py>(
    listeners: &[Bound<'py, RoomEventListener>],
    but: Option<&Bound<'py, RoomEventListener>>,
    seq: u64,
    droppable: bool,
    may_skip: bool,
    mut make_frame: impl FnMut(bool, u64) -> PyResult<Bound<'py, PyBytes>>,
) -> PyResult<Vec<Bound<'py, RoomEventListener>>> {
    let (mut frames, mut slow_path) = (BroadcastFrameCache::default(), Vec::new());
    for listener in listeners {
        if but.is_some_and(|but| but.is(listener)) {
            continue;
        }
        let state = listener.borrow();
        let (last, sink) = (state.last_seq, state.open_sink(listener.py()));
        drop(state);
        let Some(sink) = sink.filter(|_| last + 1 == seq || (last < seq && may_skip)) else {
            slow_path.push(listener.clone());
            continue;
        };
        let sink = FrameSink::of(&sink);
        let binary = sink.binary()?;
        let frame = frames.get_or_create((binary, last), || make_frame(binary, last))?;
        if sink.send_frame(frame, droppable)? || !droppable {
            listener.borrow_mut().last_seq = seq; // a dropped event leaves no gap, because the next one refers to the event before it
        }
    }
    Ok(slow_path)
}

// The selection of frames is not in palaver-signaling, because that took 8 % longer for a room of a thousand.

/// Cache key for the frame of an event: whether the listener uses MessagePack, and the number of the last event sent to it.
type FrameKey = (bool, u64);

/// Cache of the encoded frames of one event while it is broadcast. Most listeners need the same frame as the previous one.
#[derive(Default)]
struct BroadcastFrameCache<'py> {
    newest: Option<(FrameKey, Bound<'py, PyBytes>)>,
    all: HashMap<FrameKey, Bound<'py, PyBytes>>,
}

impl<'py> BroadcastFrameCache<'py> {
    fn get_or_create(
        &mut self,
        key: FrameKey,
        make: impl FnOnce() -> PyResult<Bound<'py, PyBytes>>,
    ) -> PyResult<&Bound<'py, PyBytes>> {
        if self.newest.as_ref().is_none_or(|(known, _)| *known != key) {
            let frame = match self.all.entry(key) {
                Entry::Occupied(entry) => entry.get().clone(),
                Entry::Vacant(entry) => entry.insert(make()?).clone(),
            };
            self.newest = Some((key, frame));
        }
        Ok(&self.newest.as_ref().expect("it was just found").1)
    }
}
