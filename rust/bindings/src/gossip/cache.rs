//! Python class for the cache that detects duplicate gossip messages by id.

use palaver_gossip as gossip;
use palaver_gossip::MessageId;
use pyo3::prelude::*;

use crate::arguments::BytesArgument;
use crate::convert::{BytesOrText, count_or, hasher};
use crate::error::CoreResult;
use crate::listed::ListArgument;
use crate::lock::GilAwareMutex;

/// Cache of message ids for duplicate detection.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct MessageCache(GilAwareMutex<gossip::MessageCache>);

#[pymethods]
impl MessageCache {
    #[new]
    #[pyo3(signature = (capacity = None), text_signature = "(capacity=65536)")]
    fn new(capacity: Option<&Bound<'_, PyAny>>) -> CoreResult<Self> {
        let capacity = count_or(gossip::MessageCache::DEFAULT_CAPACITY, capacity, "message ids")?;
        let cache = gossip::MessageCache::new(capacity, hasher())?;
        Ok(Self(GilAwareMutex::new(cache)))
    }

    #[getter]
    fn capacity(&self, py: Python<'_>) -> usize {
        self.0.lock(py).capacity()
    }

    fn is_duplicate(&self, py: Python<'_>, msg_id: BytesOrText) -> bool {
        self.0.lock(py).is_duplicate(&MessageId::of(&msg_id.0))
    }

    fn track(&self, py: Python<'_>, msg_id: BytesOrText) -> bool {
        self.0.lock(py).track(MessageId::of(&msg_id.0))
    }

    fn track_many(&self, py: Python<'_>, msg_ids: ListArgument<BytesArgument>) -> Vec<bool> {
        py.detach(|| {
            let ids: Vec<MessageId> = msg_ids.0.iter().map(|id| MessageId::of(id)).collect();
            let mut cache = self.0.lock_detached();
            ids.into_iter().map(|id| cache.track(id)).collect()
        })
    }

    fn clear(&self, py: Python<'_>) {
        self.0.lock(py).clear();
    }

    fn __contains__(&self, py: Python<'_>, msg_id: BytesOrText) -> bool {
        self.is_duplicate(py, msg_id)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.0.lock(py).len()
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let cache = self.0.lock(py);
        format!("MessageCache(capacity={}, {} held)", cache.capacity(), cache.len())
    }
}
