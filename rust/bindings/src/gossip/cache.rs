//! Python class for the cache that detects duplicate gossip messages by id.

use palaver_gossip::{Error, MessageCache as Hashes, MessageId};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::arguments::BytesArgument;
use crate::convert::{BytesOrText, count_or, hasher, random};
use crate::error::CoreResult;
use crate::listed::ListArgument;
use crate::lock::GilCell;

/// Cache of message ids for duplicate detection.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct MessageCache {
    hashes: GilCell<Hashes>,
    /// Secret random factor for each four bytes of an id.
    key: [u128; 32],
}

impl MessageCache {
    /// Run `action` with the hash of an id. The usual types skip the general conversion, which would add an eighth to a lookup.
    #[inline(always)]
    fn with_id(&self, id: &Bound<PyAny>, action: impl FnOnce(&mut Hashes, MessageId) -> bool) -> CoreResult<bool> {
        // SAFETY: each cast follows the check of its type. A failed `cast_exact` would count references.
        let bytes = if id.is_exact_instance_of::<PyString>() {
            unsafe { id.cast_unchecked::<PyString>() }.to_str().map_err(|_| Error::Surrogate)?.as_bytes()
        } else if id.is_exact_instance_of::<PyBytes>() {
            unsafe { id.cast_unchecked::<PyBytes>() }.as_bytes()
        } else {
            &id.extract::<BytesOrText>()?.0
        };
        Ok(self.hashes.with(id.py(), |cache| action(cache, self.hash(bytes))))
    }

    /// Return the multilinear hash of an id (Dietzfelbinger, 1996), or the BLAKE3 hash of an id that is longer than the key.
    ///
    /// Two different ids differ in a word of 32 bits, so at most one in 2^97 keys makes them collide, whoever has chosen them.
    fn hash(&self, id: &[u8]) -> MessageId {
        let (words, rest) = id.as_chunks();
        let Some(last_factor) = self.key.get(words.len()) else { return MessageId::of(id) };
        let last_word = rest.iter().fold(1, |word, &byte| word << 8 | u32::from(byte)); // the 1 marks the length
        let terms = words.iter().zip(&self.key).map(|(word, key)| key.wrapping_mul(u32::from_le_bytes(*word).into()));
        MessageId::from_bytes(terms.fold(last_factor.wrapping_mul(last_word.into()), u128::wrapping_add).to_le_bytes())
    }
}

#[pymethods]
impl MessageCache {
    #[new]
    #[pyo3(signature = (capacity = None), text_signature = "(capacity=65536)")]
    fn new(capacity: Option<&Bound<'_, PyAny>>) -> CoreResult<Self> {
        let capacity = count_or(Hashes::DEFAULT_CAPACITY, capacity, "message ids")?;
        let bytes = random::<512>()?;
        let key = std::array::from_fn(|at| u128::from_le_bytes(bytes.as_chunks().0[at]));
        Ok(Self { hashes: GilCell::new(Hashes::new(capacity, hasher())?), key })
    }

    #[getter]
    fn capacity(&self, py: Python<'_>) -> usize {
        self.hashes.with(py, |cache| cache.capacity())
    }

    fn is_duplicate(&self, msg_id: &Bound<'_, PyAny>) -> CoreResult<bool> {
        self.with_id(msg_id, |cache, id| cache.is_duplicate(&id))
    }

    fn track(&self, msg_id: &Bound<'_, PyAny>) -> CoreResult<bool> {
        self.with_id(msg_id, Hashes::track)
    }

    fn track_many(&self, py: Python<'_>, msg_ids: ListArgument<BytesArgument>) -> Vec<bool> {
        let ids: Vec<MessageId> = py.detach(|| msg_ids.0.iter().map(|id| self.hash(id)).collect());
        self.hashes.with(py, |cache| ids.into_iter().map(|id| cache.track(id)).collect())
    }

    fn clear(&self, py: Python<'_>) {
        self.hashes.with(py, Hashes::clear);
    }

    fn __contains__(&self, msg_id: &Bound<'_, PyAny>) -> CoreResult<bool> {
        self.is_duplicate(msg_id)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.hashes.with(py, |cache| cache.len())
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        self.hashes.with(py, |cache| format!("MessageCache(capacity={}, {} held)", cache.capacity(), cache.len()))
    }
}
