//! Python class for a sans-I/O cluster node, whose caller transports the packets.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use palaver_driver::DriverEvent;
use palaver_gossip::engine::{Command, Engine, EngineConfig, Identity, Lane};
use palaver_gossip::{Error, Status, Time, VersionedStatus};
use palaver_toolkit::{self as toolkit, LocalMemberUpdate};
use pyo3::prelude::*;
use pyo3::types::PyString;
use pyo3::{PyTraverseError, PyVisit};

use crate::arguments::{
    BorrowedBytesArgument, BytesArgument, NativeObjectArgument, at_most_one, boolean, exactly_one, optional_boolean,
};
use crate::convert::{
    self, DictItems, NumberArgument, StatusArgument, TextArgument, random, seconds, status_text, wall_clock, wrong_type,
};
use crate::error::CoreResult;
use crate::gossip::cluster_arguments::{
    Address, PublicKeys, addresses, admission, admission_ticket, configure, tags as tags_of,
};
use crate::gossip::cluster_driver::engine_counters;
use crate::gossip::events;
use crate::gossip::keys::KeyManager;
use crate::gossip::metadata::NodeMetadata;
use crate::integers;
use crate::listed::ListArgument;
use crate::lock::{GilAwareMutex, GilCell};
use crate::names::{IdArgument, id_text};
use crate::toolkit::message::GossipMessage;
use crate::toolkit::node::Node;
use crate::toolkit::node_table::{NodeTable, node_view};

/// Number of dicts that a node keeps for `membership`. With two, a loop can read the attribute while its variable has the previous dict.
const KEPT_MEMBERSHIPS: usize = 2;

/// Cluster node without sockets, thread or disk, for embedding and tests.
#[pyclass(frozen, extends = Node, module = "palaver.core")]
pub(crate) struct ProductionNode {
    #[pyo3(get)]
    address: String,
    /// `NodeParts` of palaver/core/parts.py, if the node has a transport or a failure detector.
    parts: Option<Py<PyAny>>,
    /// Id of the next request or flush. It begins at random, so that a late reply to an earlier process matches no request.
    next_id: AtomicU64,
    table: Py<NodeTable>,
    /// Latest dicts of the attribute `membership`, oldest first. One that the program no longer refers to is updated and used again.
    memberships: GilAwareMutex<VecDeque<Py<PyAny>>>,
}

impl ProductionNode {
    fn table(&self) -> &NodeTable {
        self.table.get()
    }

    /// Return a dict for the attribute `membership` that only this node refers to, if there is one.
    #[expect(deprecated, reason = "the replacement of `get_refcnt` needs unsafe code")]
    fn unused_membership(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.memberships.lock(py).iter().find(|view| view.get_refcnt(py) == 1).map(|view| view.clone_ref(py))
    }

    /// Run an `action` that cannot fail, like [`NodeTable::with_node`].
    fn run<R: Send>(
        &self,
        py: Python<'_>,
        now: Option<NumberArgument>,
        action: impl FnOnce(&mut toolkit::ProductionNode, Time) -> R + Send,
    ) -> CoreResult<R> {
        self.table().with_node(py, now, |local, now| Ok::<_, Error>(action(local, now)))
    }

    fn command(&self, py: Python<'_>, now: Option<NumberArgument>, command: Command) -> CoreResult<()> {
        self.table().with_node(py, now, |local, now| local.command(command, now))
    }

    fn query<R: Send>(&self, py: Python<'_>, action: impl FnOnce(&Engine) -> R + Send) -> R {
        self.table().read(py, |local| action(local.engine()))
    }
}

/// Time for operations without an argument `now`, which the node treats as its latest time.
const LATEST: Option<NumberArgument> = Some(NumberArgument(0.0));

#[pymethods]
impl ProductionNode {
    #[new]
    #[pyo3(signature = (name = TextArgument(""), keys = None, *, address = None, metadata = None, cluster = TextArgument("palaver"), authorities = None,
                        allowed_keys = None, administrators = None, ticket = None, settings = None, seed = None, now = None,
                        unix_time = None, tags = None, transport = None, failure_detector = None), text_signature = "(name='', keys=None, *, address=None, metadata=None, cluster='palaver', authorities=None, allowed_keys=None, administrators=None, ticket=None, settings=None, seed=None, now=None, unix_time=None, tags=None, transport=None, failure_detector=None)")]
    #[expect(clippy::too_many_arguments, reason = "by name in Python")]
    fn new(
        py: Python<'_>,
        name: TextArgument<'_>,
        keys: Option<NativeObjectArgument<'_, KeyManager>>,
        address: Option<Address>,
        metadata: Option<NativeObjectArgument<'_, NodeMetadata>>,
        cluster: TextArgument<'_>,
        authorities: PublicKeys,
        allowed_keys: PublicKeys,
        administrators: PublicKeys,
        ticket: Option<BorrowedBytesArgument<'_>>,
        settings: Option<DictItems<'_>>,
        #[pyo3(from_py_with = integers::maybe_seed)] seed: Option<u64>,
        now: Option<NumberArgument>,
        unix_time: Option<NumberArgument>,
        tags: Option<DictItems<'_>>,
        transport: Option<Py<PyAny>>,
        failure_detector: Option<Py<PyAny>>,
    ) -> CoreResult<PyClassInitializer<Self>> {
        let has_parts = transport.is_some() || failure_detector.is_some();
        let parts = has_parts.then(|| node_view(py, "NodeParts", (cluster.0, transport, failure_detector)));
        let mut config = EngineConfig::new(cluster.0, admission(authorities, allowed_keys, administrators)?);
        configure(&mut config, settings)?;
        let keys = match keys {
            Some(keys) => (*keys.keys(py)).clone(),
            None => palaver_gossip::KeyManager::from_seed(&random()?),
        };
        let id = keys.node_id();
        let address = address.map_or_else(|| toolkit::ProductionNode::loopback_address(&id), |given| given.0);
        let now = convert::now(py, now)?;
        let unix = wall_clock(unix_time)?;
        let exchange_secret = match seed {
            Some(seed) => toolkit::ProductionNode::test_exchange_secret(&id, seed, unix),
            None => random()?,
        };
        let next_id = AtomicU64::new(convert::seed_or_random(seed)? >> 1);
        let seed = convert::seed_or_random(seed)?;
        let metadata = metadata.map(|given| given.clone()).unwrap_or_default();
        let identity = Identity {
            keys,
            name: name.0.to_owned(),
            address,
            metadata: metadata.0.clone(),
            incarnation: 0,
            ceiling: None,
            exchange_secret,
            ticket: admission_ticket(ticket)?,
        };
        let mut local = toolkit::ProductionNode::new(config, identity, seed, now, unix, std::process::id())?;
        if tags.is_some() {
            local.set_tags(tags_of(tags)?, now)?;
        }
        let tracker = node_view(py, "MetricsTracker", ())?.unbind();
        let table = NodeTable {
            id,
            cluster: cluster.0.to_owned(),
            tracker,
            local: GilAwareMutex::new(local),
            members: GilCell::default(),
        };
        let record = Node::of(id, VersionedStatus::new(0, Status::Alive)?, now, metadata); // the getters below override its state
        Ok(PyClassInitializer::from(record).add_subclass(Self {
            address: address.to_string(),
            parts: parts.transpose()?.map(Bound::unbind),
            next_id,
            table: Py::new(py, table)?,
            memberships: GilAwareMutex::new(VecDeque::new()),
        }))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.parts)
    }

    #[getter]
    fn name(&self, py: Python<'_>) -> String {
        self.query(py, |engine| engine.member(&engine.id())).map(|member| member.name).unwrap_or_default()
    }

    #[getter]
    fn incarnation(&self, py: Python<'_>) -> u64 {
        self.query(py, Engine::incarnation)
    }

    #[getter]
    fn status<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        let status = self.query(py, |engine| engine.row(&engine.id())).map(|row| row.status);
        status_text(py, status.unwrap_or(Status::Alive)) // the node's own row always exists
    }

    #[getter]
    fn last_heartbeat(&self, py: Python<'_>) -> f64 {
        self.query(py, |engine| engine.row(&engine.id())).map_or(0.0, |row| row.last_heartbeat.seconds())
    }

    #[getter]
    fn membership<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        if let Some(unused) = self.unused_membership(py) {
            return node_view(py, "reuse_membership", (unused,));
        }
        let view = node_view(py, "node_membership", (&self.table,))?;
        let mut kept = self.memberships.lock(py);
        let oldest = if kept.len() == KEPT_MEMBERSHIPS { kept.pop_front() } else { None };
        kept.push_back(view.clone().unbind());
        drop((kept, oldest)); // in this order, because freeing a dict can run Python code
        Ok(view)
    }

    #[getter]
    fn metrics<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let (py, node) = (slf.py(), slf.get());
        node_view(
            py,
            "node_metrics",
            (slf, engine_counters(py, &node.query(py, Engine::counters))?, &node.table().tracker),
        )
    }

    #[getter]
    fn root(&self, py: Python<'_>) -> [u8; 16] {
        self.query(py, Engine::root).to_le_bytes()
    }

    fn members<'py>(&self, py: Python<'py>) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        Ok(events::members(py, &self.query(py, Engine::members))?)
    }

    fn member<'py>(&self, py: Python<'py>, node_id: IdArgument) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.query(py, |engine| engine.member(&node_id.0)).map(|member| events::member(py, &member)).transpose()
    }

    #[pyo3(signature = (status = None, *, new_status = None, load = None, sessions = None, draining = None, now = None))]
    #[expect(clippy::too_many_arguments, reason = "by name in Python")]
    fn update_status<'py>(
        &self,
        py: Python<'py>,
        status: Option<StatusArgument>,
        new_status: Option<StatusArgument>,
        #[pyo3(from_py_with = integers::maybe_load)] load: Option<u16>,
        #[pyo3(from_py_with = integers::maybe_sessions)] sessions: Option<u32>,
        #[pyo3(from_py_with = optional_boolean)] draining: Option<bool>,
        now: Option<NumberArgument>,
    ) -> CoreResult<Bound<'py, PyString>> {
        let status = at_most_one([status, new_status], ["status", "new_status"])?;
        let update = LocalMemberUpdate { status: status.map(|given| given.0), load, sessions, draining };
        self.table().with_node(py, now, |local, now| local.update(update, now))?;
        Ok(self.status(py))
    }

    #[pyo3(signature = (addresses, *, now = None))]
    fn join(&self, py: Python<'_>, addresses: ListArgument<Address>, now: Option<NumberArgument>) -> CoreResult<()> {
        self.command(py, now, Command::Join(self::addresses(addresses)))
    }

    #[pyo3(signature = (other = None, *, other_node = None, now = None), text_signature = "($self, other=..., *, other_node=..., now=None)")]
    fn gossip_to(
        &self,
        py: Python<'_>,
        other: Option<NativeObjectArgument<'_, Self>>,
        other_node: Option<NativeObjectArgument<'_, Self>>,
        now: Option<NumberArgument>,
    ) -> CoreResult<bool> {
        let other = exactly_one([other, other_node], ["other", "other_node"])?;
        let now = convert::now(py, now)?;
        for node in [self, &*other] {
            node.run(py, Some(NumberArgument(now.seconds())), |_, _| ())?; // after a fork, this restarts the engine
        }
        let has_changed = py.detach(|| toolkit::gossip(self.table().local.mutex(), other.table().local.mutex(), now));
        for node in [self, &*other] {
            node.run(py, LATEST, |_, _| ())?; // this passes the observations on
        }
        Ok(has_changed?)
    }

    fn gossip_message(&self, py: Python<'_>) -> CoreResult<GossipMessage> {
        let message = self.table().with_node(py, LATEST, |local, _| local.gossip_message())?;
        Ok(GossipMessage { message, cluster: self.table().cluster.clone() })
    }

    #[pyo3(signature = (*, now = None))]
    fn send_gossip(&self, py: Python<'_>, now: Option<NumberArgument>) -> CoreResult<Vec<(String, Vec<u8>, bool)>> {
        let packets = self.run(py, now, |local, now| {
            local.run_timers(now);
            local.take_packets()
        })?;
        Ok(packets.into_iter().map(|packet| (packet.to.to_string(), packet.bytes, packet.stream)).collect())
    }

    #[pyo3(signature = (payload, from_address = None, *, stream = false, now = None))]
    fn receive_gossip(
        &self,
        py: Python<'_>,
        payload: &Bound<'_, PyAny>,
        from_address: Option<Address>,
        #[pyo3(from_py_with = boolean)] stream: bool,
        now: Option<NumberArgument>,
    ) -> CoreResult<bool> {
        if let Ok(message) = payload.cast::<GossipMessage>() {
            let GossipMessage { message, cluster } = message.get();
            return self
                .table()
                .with_node(py, now, |local, now| local.receive_message(message, cluster, now).map(|()| true));
        }
        let packet: BytesArgument =
            payload.extract().map_err(|_| wrong_type("this must be bytes or a GossipMessage", payload))?;
        let Some(Address(from)) = from_address else {
            return Err(wrong_type("a packet needs its from_address, a str", py.None().bind(py)).into());
        };
        self.run(py, now, |local, now| local.receive(from, &packet, stream, now))
    }

    #[pyo3(name = "run")]
    fn run_over_transport<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        node_view(slf.py(), "run_node", (slf, &slf.get().parts))
    }

    #[pyo3(signature = (*, now = None))]
    fn heartbeat(slf: &Bound<'_, Self>, now: Option<NumberArgument>) -> CoreResult<Option<f64>> {
        let deadline = slf.get().run(slf.py(), now, |local, now| local.run_timers(now).map(Time::seconds))?;
        if let Some(parts) = &slf.get().parts {
            parts.bind(slf.py()).getattr("monitor")?.call1((slf,))?;
        }
        Ok(deadline)
    }

    #[pyo3(signature = (payload, *, urgent = false, now = None))]
    fn broadcast(
        &self,
        py: Python<'_>,
        payload: BytesArgument,
        #[pyo3(from_py_with = boolean)] urgent: bool,
        now: Option<NumberArgument>,
    ) -> CoreResult<()> {
        self.command(py, now, Command::Broadcast { lane: Lane::of_broadcast(urgent), payload: payload.to_vec() })
    }

    #[pyo3(signature = (node_id, payload, *, now = None))]
    fn send(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        payload: BytesArgument,
        now: Option<NumberArgument>,
    ) -> CoreResult<()> {
        self.command(py, now, Command::Send { to: node_id.0, payload: payload.to_vec() })
    }

    #[pyo3(
        signature = (node_id, payload, *, timeout = NumberArgument(5.0), now = None),
        text_signature = "($self, node_id, payload, *, timeout=5.0, now=None)"
    )]
    fn request(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        payload: BytesArgument,
        timeout: NumberArgument,
        now: Option<NumberArgument>,
    ) -> CoreResult<u64> {
        let (id, timeout) = (self.next_id.fetch_add(1, Relaxed), seconds(timeout)?.seconds());
        self.command(py, now, Command::Request { to: node_id.0, id, payload: payload.to_vec(), timeout })?;
        Ok(id)
    }

    #[pyo3(signature = (node_id, request_id, payload, *, now = None))]
    fn reply(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        #[pyo3(from_py_with = integers::request_id)] request_id: u64,
        payload: BytesArgument,
        now: Option<NumberArgument>,
    ) -> CoreResult<()> {
        let payload = payload.to_vec();
        self.command(py, now, Command::Reply { to: node_id.0, id: request_id, payload, is_refusal: false })
    }

    #[pyo3(signature = (node_id, request_id, text, *, now = None))]
    fn refuse(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        #[pyo3(from_py_with = integers::request_id)] request_id: u64,
        text: TextArgument<'_>,
        now: Option<NumberArgument>,
    ) -> CoreResult<()> {
        let payload = text.0.into();
        self.command(py, now, Command::Reply { to: node_id.0, id: request_id, payload, is_refusal: true })
    }

    #[pyo3(
        signature = (timeout = NumberArgument(5.0), *, now = None),
        text_signature = "($self, timeout=5.0, *, now=None)"
    )]
    fn flush(&self, py: Python<'_>, timeout: NumberArgument, now: Option<NumberArgument>) -> CoreResult<u64> {
        let (id, timeout) = (self.next_id.fetch_add(1, Relaxed), seconds(timeout)?.seconds());
        self.command(py, now, Command::Flush { id, timeout })?;
        Ok(id)
    }

    #[pyo3(signature = (tags, *, now = None))]
    fn set_tags(&self, py: Python<'_>, tags: DictItems<'_>, now: Option<NumberArgument>) -> CoreResult<()> {
        let tags = tags_of(Some(tags))?;
        self.table().with_node(py, now, |local, now| local.set_tags(tags, now))
    }

    fn drain<'py>(&self, py: Python<'py>) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        let queue = self.run(py, LATEST, |local, _| local.take_events())?;
        Ok(events::events(py, queue.into_events().into_iter().map(DriverEvent::Engine))?)
    }

    fn print_membership(&self, py: Python<'_>) -> CoreResult<()> {
        let table = py.detach(|| self.table().local.lock_detached().format_membership());
        py.import("builtins")?.getattr("print")?.call1((table,))?;
        Ok(())
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let (name, incarnation) = (self.name(py), self.incarnation(py));
        let known = self.query(py, Engine::known);
        format!(
            "ProductionNode({name:?}, {:?}, incarnation={incarnation}, members={known})",
            id_text(py, &self.table().id).to_string()
        )
    }
}
