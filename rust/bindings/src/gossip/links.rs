//! Python classes for the handshake between two nodes and the encryption of their packets.

use palaver_gossip as gossip;
use palaver_gossip::{ClusterTag, DecryptedPacket, Hello, NodeId};
use pyo3::prelude::*;
use pyo3::types::{PyString, PyType};

use crate::arguments::{BorrowedBytesArgument, BytesArgument, NativeObjectArgument};
use crate::convert::{TextArgument, count_or, hasher, random};
use crate::error::{ArgumentError, CoreResult};
use crate::gossip::keys::KeyManager;
use crate::integers;
use crate::lock::GilAwareMutex;
use crate::names::{IdArgument, id_text};
use crate::pickling::{Reduced, by_restore};

/// Encrypted links to other nodes, established by exchanging signed greetings (handshake messages).
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct PairwiseLinks {
    pub(crate) links: GilAwareMutex<gossip::PairwiseLinks>,
    hello: Hello,
    cluster: ClusterTag,
    process: u32,
}

impl PairwiseLinks {
    /// Raise an error in a process that was forked after these links were created, because parent and child would use the same nonces.
    pub(crate) fn check_process(&self) -> PyResult<()> {
        if std::process::id() == self.process {
            return Ok(());
        }
        // The parent continues with the same key and sequence numbers, so a nonce would be used twice.
        Err(ArgumentError::new_err(
            "links created before a fork belong to the parent process: create new ones in the child; nothing was sealed",
        ))
    }
}

#[pymethods]
impl PairwiseLinks {
    #[new]
    #[pyo3(
        signature = (keys, *, cluster = TextArgument(""), epoch = 0, max_peers = None),
        text_signature = "(keys, *, cluster='', epoch=0, max_peers=65536)"
    )]
    fn new(
        py: Python<'_>,
        keys: NativeObjectArgument<'_, KeyManager>,
        cluster: TextArgument<'_>,
        #[pyo3(from_py_with = integers::epoch)] epoch: u64,
        max_peers: Option<&Bound<'_, PyAny>>,
    ) -> CoreResult<Self> {
        let limit = count_or(gossip::PairwiseLinks::DEFAULT_MAX_PEERS, max_peers, "peers")?;
        let cluster = ClusterTag::of(cluster.0);
        let links = gossip::PairwiseLinks::new(&keys.keys(py), cluster, epoch, random()?, limit, hasher())?;
        let hello = links.hello().clone();
        Ok(Self { links: GilAwareMutex::new(links), hello, cluster, process: std::process::id() })
    }

    #[getter]
    fn hello(&self) -> &[u8] {
        self.hello.as_bytes()
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.hello.node_id())
    }

    #[staticmethod]
    #[pyo3(signature = (hello, *, cluster = TextArgument("")), text_signature = "(hello, *, cluster='')")]
    fn greeter(hello: BorrowedBytesArgument<'_>, cluster: TextArgument<'_>) -> CoreResult<[u8; 32]> {
        Ok(*Hello::decode(&hello, ClusterTag::of(cluster.0))?.public_key())
    }

    fn establish<'py>(&self, py: Python<'py>, hello: BorrowedBytesArgument<'_>) -> CoreResult<Bound<'py, PyString>> {
        let hello = Hello::decode(hello.0, self.cluster)?;
        py.detach(|| self.links.lock_detached().establish(&hello))?;
        Ok(id_text(py, &hello.node_id()))
    }

    #[pyo3(signature = (peer_id, payload, *, r#type = 1))]
    fn seal(
        &self,
        py: Python<'_>,
        peer_id: IdArgument,
        payload: BytesArgument,
        #[pyo3(from_py_with = integers::type_)] r#type: u8,
    ) -> CoreResult<Vec<u8>> {
        self.check_process()?;
        Ok(py.detach(|| self.links.lock_detached().seal(&peer_id.0, r#type, &payload))?)
    }

    fn open(&self, py: Python<'_>, packet: BytesArgument) -> CoreResult<Option<Opened>> {
        let opened = py.detach(|| self.links.lock_detached().open(&packet));
        Ok(opened?.map(|DecryptedPacket { sender, header, payload }| Opened {
            sender,
            kind: header.kind,
            epoch: header.epoch,
            seq: header.seq,
            payload,
        }))
    }

    fn forget(&self, py: Python<'_>, peer_id: IdArgument) -> bool {
        self.links.lock(py).forget(&peer_id.0)
    }

    fn is_confirmed(&self, py: Python<'_>, peer_id: IdArgument) -> bool {
        self.links.lock(py).is_confirmed(&peer_id.0)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.links.lock(py).len()
    }

    fn __contains__(&self, py: Python<'_>, peer_id: IdArgument) -> bool {
        self.links.lock(py).contains(&peer_id.0)
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        format!("{:?}", *self.links.lock(py))
    }
}

/// Decrypted packet from the node `sender_id`, authenticated and not a replay.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct Opened {
    sender: NodeId,
    kind: u8,
    epoch: u64,
    seq: u64,
    payload: Vec<u8>,
}

#[pymethods]
impl Opened {
    #[getter]
    fn sender_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.sender)
    }

    #[getter]
    fn r#type(&self) -> u8 {
        self.kind
    }

    #[getter]
    fn payload(&self) -> &[u8] {
        &self.payload
    }

    #[getter]
    fn epoch(&self) -> u64 {
        self.epoch
    }

    #[getter]
    fn seq(&self) -> u64 {
        self.seq
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> Reduced<'py> {
        by_restore::<Self>(py, (self.sender_id(py), self.kind, self.epoch, self.seq, self.payload()))
    }

    #[classmethod]
    fn _restore(
        _class: &Bound<'_, PyType>,
        sender: IdArgument,
        kind: u8,
        epoch: u64,
        seq: u64,
        payload: &[u8],
    ) -> Self {
        Self { sender: sender.0, kind, epoch, seq, payload: payload.to_vec() }
    }

    fn __repr__(&self) -> String {
        format!("Opened(sender_id={:?}, {} bytes)", self.sender.to_string(), self.payload.len())
    }
}
