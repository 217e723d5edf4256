//! Python class for the queue of membership changes that gossip still has to spread.

use palaver_gossip as gossip;
use palaver_gossip::{ChangeKey, MessageId, NodeId, Priority};
use palaver_toolkit as toolkit;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::arguments::BytesArgument;
use crate::convert::{count_or, hasher, wrong_type};
use crate::error::{CoreException, CoreResult};
use crate::integers;
use crate::lock::GilAwareMutex;
use crate::names::IdArgument;
use crate::payload::{self, PayloadArgument};

struct PriorityArgument(Priority);

impl<'py> FromPyObject<'_, 'py> for PriorityArgument {
    type Error = CoreException;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> CoreResult<Self> {
        let word = object.cast::<PyString>().map_err(|_| wrong_type("a priority must be a str", &object))?;
        Ok(Self(word.to_str().unwrap_or_default().parse()?)) // a str that is not valid Unicode is no priority
    }
}

/// Priority queue of membership changes to gossip, each of which is sent a limited number of times.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct BroadcastBuffer(GilAwareMutex<gossip::BroadcastBuffer>);

#[pymethods]
impl BroadcastBuffer {
    #[new]
    #[pyo3(signature = (capacity = None, *, members = 1), text_signature = "(capacity=65536, *, members=1)")]
    fn new(
        capacity: Option<&Bound<'_, PyAny>>,
        #[pyo3(from_py_with = integers::members)] members: usize,
    ) -> CoreResult<Self> {
        let capacity = count_or(gossip::BroadcastBuffer::DEFAULT_CAPACITY, capacity, "changes")?;
        let mut buffer = gossip::BroadcastBuffer::new(capacity, hasher())?;
        buffer.set_members(members);
        Ok(Self(GilAwareMutex::new(buffer)))
    }

    #[getter]
    fn members(&self, py: Python<'_>) -> usize {
        self.0.lock(py).members()
    }

    #[setter]
    fn set_members(&self, py: Python<'_>, #[pyo3(from_py_with = integers::members)] members: usize) {
        self.0.lock(py).set_members(members);
    }

    #[getter]
    fn transmit_limit(&self, py: Python<'_>) -> u8 {
        self.0.lock(py).transmit_limit()
    }

    #[pyo3(
        signature = (subject, data = None, priority = PriorityArgument(Priority::Alive)),
        text_signature = "($self, subject, data=..., priority='alive')"
    )]
    fn add_change(
        &self,
        py: Python<'_>,
        subject: &Bound<'_, PyAny>,
        data: Option<PayloadArgument>,
        priority: PriorityArgument,
    ) -> CoreResult<bool> {
        let (subject, data) = match data {
            Some(data) => (subject.extract::<IdArgument>()?.0, data),
            None => {
                let change: PayloadArgument = subject.extract()?; // the only argument is the change, and its hash the subject
                (NodeId::from_bytes(*MessageId::of(&change).as_bytes()), change)
            }
        };
        Ok(self.0.lock(py).add_change(ChangeKey::of_application(subject), priority.0, &data)?)
    }

    fn add_news(&self, py: Python<'_>, news: BytesArgument, self_node_id: IdArgument) -> CoreResult<()> {
        Ok(toolkit::queue_news(&mut self.0.lock(py), &news, &self_node_id.0)?)
    }

    #[pyo3(signature = (max_bytes = None), text_signature = "($self, max_bytes=1050)")]
    fn next_batch<'py>(
        &self,
        py: Python<'py>,
        max_bytes: Option<&Bound<'py, PyAny>>,
    ) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        let room = count_or(gossip::BroadcastBuffer::MAX_CHANGE, max_bytes, "bytes")?;
        let mut changes = Vec::new();
        self.0.lock(py).next_batch(room, |bytes| changes.push(PyBytes::new(py, bytes)));
        // After the lock is released, because decoding a dict runs Python code.
        Ok(changes.into_iter().map(payload::decode).collect::<PyResult<_>>()?)
    }

    fn withdraw(&self, py: Python<'_>, subject: IdArgument) -> bool {
        self.0.lock(py).withdraw(&ChangeKey::of_application(subject.0))
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.0.lock(py).len()
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let buffer = self.0.lock(py);
        format!("BroadcastBuffer({} changes, each sent {} times)", buffer.len(), buffer.transmit_limit())
    }
}
