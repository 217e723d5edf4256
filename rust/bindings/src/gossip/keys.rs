//! Python class for signing with a node's Ed25519 key and verifying the signatures of other nodes.

use std::sync::Arc;

use palaver_gossip as gossip;
use palaver_gossip::UnverifiedSignature;
use pyo3::exceptions::PyRuntimeWarning;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::arguments::{BorrowedBytesArgument, BytesArgument, optional_boolean};
use crate::convert::{random, wrong_type};
use crate::error::CoreResult;
use crate::listed::ListArgument;
use crate::lock::GilAwareMutex;
use crate::names::id_text;

/// Argument `(data, signature, public_key)`.
struct SignatureArgument((BytesArgument, BytesArgument, BytesArgument));

impl<'py> FromPyObject<'_, 'py> for SignatureArgument {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        const FORM: &str = "each item must be a tuple (data, signature, public_key) of bytes";
        object.extract().map(Self).map_err(|_| wrong_type(FORM, &object))
    }
}

/// Ed25519 key of a node (RFC 8032), for signing and verification.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct KeyManager(GilAwareMutex<Arc<gossip::KeyManager>>);

impl KeyManager {
    /// Return a snapshot of the keys, so that long operations do not hold the lock.
    pub(crate) fn keys(&self, py: Python<'_>) -> Arc<gossip::KeyManager> {
        Arc::clone(&self.0.lock(py))
    }
}

#[pymethods]
impl KeyManager {
    #[new]
    #[pyo3(signature = (seed = None))]
    fn new(seed: Option<BorrowedBytesArgument<'_>>) -> CoreResult<Self> {
        Ok(Self(GilAwareMutex::new(Arc::new(manager(seed)?))))
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.keys(py).node_id())
    }

    #[getter]
    fn public_key(&self, py: Python<'_>) -> [u8; 32] {
        *self.keys(py).public_key().as_bytes()
    }

    fn get_private_key(&self, py: Python<'_>) -> [u8; 32] {
        *self.keys(py).private_key()
    }

    fn sign(&self, py: Python<'_>, data: BytesArgument) -> [u8; 64] {
        let keys = self.keys(py);
        py.detach(|| keys.sign(&data))
    }

    #[pyo3(signature = (data, signature, public_key = None, *, trusted = None))]
    fn verify_signature(
        &self,
        py: Python<'_>,
        data: BytesArgument,
        signature: BytesArgument,
        public_key: Option<BytesArgument>,
        #[pyo3(from_py_with = optional_boolean)] trusted: Option<bool>,
    ) -> PyResult<bool> {
        let (keys, needs_trust) = (self.keys(py), trusted == Some(true));
        let is_valid = py.detach(|| match &public_key {
            None => keys.verify_own(&data, &signature) || (needs_trust && keys.verify_trusted(&data, &signature)),
            Some(key) if needs_trust && keys.is_trusted(key) != Ok(true) => false,
            Some(key) => keys.verify_one(&UnverifiedSignature { data: &data, signature: &signature, public_key: key }),
        });
        if !is_valid && public_key.is_none() && trusted.is_none() && keys.has_trusted_keys() {
            let text =
                c"verify_signature has checked only the own key: pass trusted=True to accept the trusted keys, too, \
                         or trusted=False to accept only the own one";
            PyErr::warn(py, &py.get_type::<PyRuntimeWarning>(), text, 1)?;
        }
        Ok(is_valid)
    }

    fn verify_batch(&self, py: Python<'_>, items: ListArgument<SignatureArgument>) -> Vec<bool> {
        let keys = self.keys(py);
        py.detach(|| {
            let items = items.0.iter().map(|SignatureArgument(item)| item);
            let claims = items.map(|(data, signature, public_key)| UnverifiedSignature { data, signature, public_key });
            keys.verify_many(&claims.collect::<Vec<_>>())
        })
    }

    #[pyo3(signature = (seed = None))]
    fn rotate(&self, py: Python<'_>, seed: Option<BorrowedBytesArgument<'_>>) -> CoreResult<()> {
        let new = manager(seed)?;
        Arc::make_mut(&mut self.0.lock(py)).rotate(new.private_key());
        Ok(())
    }

    fn trust(&self, py: Python<'_>, public_key: BorrowedBytesArgument<'_>) -> CoreResult<bool> {
        Ok(Arc::make_mut(&mut self.0.lock(py)).trust(public_key.0)?)
    }

    fn revoke(&self, py: Python<'_>, public_key: BorrowedBytesArgument<'_>) -> CoreResult<()> {
        Ok(Arc::make_mut(&mut self.0.lock(py)).revoke(public_key.0)?)
    }

    fn is_trusted(&self, py: Python<'_>, public_key: BorrowedBytesArgument<'_>) -> CoreResult<bool> {
        Ok(self.keys(py).is_trusted(public_key.0)?)
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!("KeyManager(node_id={:?})", self.keys(py).node_id().to_string())
    }
}

fn manager(seed: Option<BorrowedBytesArgument<'_>>) -> CoreResult<gossip::KeyManager> {
    match seed {
        Some(seed) => Ok(gossip::KeyManager::from_seed(gossip::Error::check_length("key seed", &seed)?)),
        None => Ok(gossip::KeyManager::from_seed(&random()?)),
    }
}
