//! Python class for the cache that detects duplicate gossip messages by id.

use std::cell::RefCell;

use palaver_gossip::{Error, MessageCache as Hashes, MessageId};
use pyo3::prelude::*;
use pyo3::sync::critical_section::with_critical_section;
use pyo3::types::{PyBytes, PyString};

use crate::arguments::BytesArgument;
use crate::convert::{BytesOrText, count_or, hasher, random};
use crate::error::CoreResult;
use crate::listed::ListArgument;

/// Cache of message ids for duplicate detection.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct MessageCache {
    /// Stored hashes, which only `with` may access. A mutex would add a quarter to the time of a lookup.
    hashes: RefCell<Hashes>,
    /// Secret random factor for each four bytes of an id.
    key: [u128; 32],
}

// SAFETY: `with` uses the cell only under the GIL, or in a critical section if there is none, and no action calls Python or detaches.
unsafe impl Sync for MessageCache {}

impl MessageCache {
    fn with<R>(slf: &Bound<'_, Self>, action: impl FnOnce(&mut Hashes) -> R) -> R {
        with_critical_section(slf, || action(&mut slf.get().hashes.borrow_mut()))
    }

    /// Run `action` with the hash of an id. The usual types skip the general conversion, which would add an eighth to a lookup.
    #[inline(always)]
    fn with_id(slf: &Bound<Self>, id: &Bound<PyAny>, action: fn(&mut Hashes, MessageId) -> bool) -> CoreResult<bool> {
        let bytes = match (id.cast_exact::<PyBytes>().ok(), id.cast_exact::<PyString>().ok()) {
            (Some(bytes), _) => bytes.as_bytes(),
            (_, Some(text)) => text.to_str().map_err(|_| Error::Surrogate)?.as_bytes(),
            _ => &id.extract::<BytesOrText>()?.0,
        };
        Ok(Self::with(slf, |cache| action(cache, slf.get().hash(bytes))))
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
        Ok(Self { hashes: RefCell::new(Hashes::new(capacity, hasher())?), key })
    }

    #[getter]
    fn capacity(slf: &Bound<'_, Self>) -> usize {
        Self::with(slf, |cache| cache.capacity())
    }

    fn is_duplicate(slf: &Bound<'_, Self>, msg_id: &Bound<'_, PyAny>) -> CoreResult<bool> {
        Self::with_id(slf, msg_id, |cache, id| cache.is_duplicate(&id))
    }

    fn track(slf: &Bound<'_, Self>, msg_id: &Bound<'_, PyAny>) -> CoreResult<bool> {
        Self::with_id(slf, msg_id, Hashes::track)
    }

    fn track_many(slf: &Bound<'_, Self>, msg_ids: ListArgument<BytesArgument>) -> Vec<bool> {
        let this = slf.get();
        let ids: Vec<MessageId> = slf.py().detach(|| msg_ids.0.iter().map(|id| this.hash(id)).collect());
        Self::with(slf, |cache| ids.into_iter().map(|id| cache.track(id)).collect())
    }

    fn clear(slf: &Bound<'_, Self>) {
        Self::with(slf, Hashes::clear);
    }

    fn __contains__(slf: &Bound<'_, Self>, msg_id: &Bound<'_, PyAny>) -> CoreResult<bool> {
        Self::is_duplicate(slf, msg_id)
    }

    fn __len__(slf: &Bound<'_, Self>) -> usize {
        Self::with(slf, |cache| cache.len())
    }

    fn __repr__(slf: &Bound<'_, Self>) -> String {
        Self::with(slf, |cache| format!("MessageCache(capacity={}, {} held)", cache.capacity(), cache.len()))
    }
}
