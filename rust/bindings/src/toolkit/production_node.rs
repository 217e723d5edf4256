//! Python class for a sans-I/O cluster node, whose caller transports the packets.

use palaver_driver::DriverEvent;
use palaver_gossip::engine::{Command, Engine, EngineConfig, Identity};
use palaver_gossip::{Error, NodeId, Status, Time};
use palaver_toolkit::{self as toolkit, LocalMemberUpdate};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::arguments::{BorrowedBytesArgument, BytesArgument, NativeObjectArgument, boolean, optional_boolean};
use crate::convert::{self, DictItems, NumberArgument, StatusArgument, TextArgument, random, status_text, wall_clock};
use crate::error::CoreResult;
use crate::exit;
use crate::gossip::cluster_arguments::{Address, PublicKeys, addresses, admission, admission_ticket, configure};
use crate::gossip::cluster_driver::engine_counters;
use crate::gossip::events;
use crate::gossip::keys::KeyManager;
use crate::gossip::metadata::NodeMetadata;
use crate::integers;
use crate::listed::ListArgument;
use crate::lock::GilAwareMutex;
use crate::names::id_text;

/// Cluster node without sockets, thread or disk, for embedding and tests.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct ProductionNode {
    id: NodeId,
    #[pyo3(get)]
    address: String,
    local: GilAwareMutex<toolkit::ProductionNode>,
}

impl ProductionNode {
    /// Run `action` on the node with the GIL released. In a forked process, restart the engine first.
    fn with_node<R: Send>(
        &self,
        py: Python<'_>,
        now: Option<NumberArgument>,
        action: impl FnOnce(&mut toolkit::ProductionNode, Time) -> Result<R, Error> + Send,
    ) -> CoreResult<R> {
        let (now, process) = (convert::now(py, now)?, std::process::id());
        let is_forked = self.local.lock(py).is_forked(process);
        let new_secrets = is_forked.then(|| Ok::<_, PyErr>((random()?, random()?))).transpose()?;
        Ok(py.detach(|| {
            let mut local = self.local.lock_detached();
            if let Some((exchange_secret, seed)) = new_secrets {
                local.restart_after_fork(process, exchange_secret, u64::from_le_bytes(seed), now)?;
            }
            action(&mut local, now)
        })?)
    }

    fn command(&self, py: Python<'_>, now: Option<NumberArgument>, command: Command) -> CoreResult<()> {
        self.with_node(py, now, |local, now| local.command(command, now))
    }

    fn query<R: Send>(&self, py: Python<'_>, action: impl FnOnce(&Engine) -> R + Send) -> R {
        py.detach(|| action(self.local.lock_detached().engine()))
    }
}

#[pymethods]
impl ProductionNode {
    #[new]
    #[pyo3(signature = (name = TextArgument(""), keys = None, *, address = None, metadata = None, cluster = TextArgument("palaver"), authorities = None,
                        allowed_keys = None, administrators = None, ticket = None, settings = None, seed = None, now = None,
                        unix_time = None), text_signature = "(name='', keys=None, *, address=None, metadata=None, cluster='palaver', authorities=None, allowed_keys=None, administrators=None, ticket=None, settings=None, seed=None, now=None, unix_time=None)")]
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
    ) -> CoreResult<Self> {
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
        let seed = convert::seed_or_random(seed)?;
        let identity = Identity {
            keys,
            name: name.0.to_owned(),
            address,
            metadata: metadata.map(|given| given.0.clone()).unwrap_or_default(),
            incarnation: 0,
            ceiling: None,
            exchange_secret,
            ticket: admission_ticket(ticket)?,
        };
        let local = toolkit::ProductionNode::new(config, identity, seed, now, unix, std::process::id())?;
        Ok(Self { id, address: address.to_string(), local: GilAwareMutex::new(local) })
    }

    #[getter]
    fn name(&self, py: Python<'_>) -> String {
        self.query(py, |engine| engine.member(&engine.id())).map(|member| member.name).unwrap_or_default()
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.id)
    }

    #[getter]
    fn incarnation(&self, py: Python<'_>) -> u64 {
        self.query(py, Engine::incarnation)
    }

    #[getter]
    fn status<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        let status = self.query(py, |engine| engine.status(&engine.id()));
        status_text(py, status.unwrap_or(Status::Alive)) // the node's own row always exists
    }

    #[getter]
    fn membership<'py>(&self, py: Python<'py>) -> CoreResult<Bound<'py, PyDict>> {
        let rows = PyDict::new(py);
        for member in self.query(py, Engine::members) {
            let last_heartbeat = member.last_heartbeat.seconds();
            let row = (member.incarnation, status_text(py, member.status), last_heartbeat);
            rows.set_item(id_text(py, &member.id), row)?;
        }
        Ok(rows)
    }

    #[getter]
    fn metrics<'py>(&self, py: Python<'py>) -> CoreResult<Bound<'py, PyDict>> {
        Ok(engine_counters(py, &self.query(py, Engine::counters))?)
    }

    #[getter]
    fn root(&self, py: Python<'_>) -> [u8; 16] {
        self.query(py, Engine::root).to_le_bytes()
    }

    fn members<'py>(&self, py: Python<'py>) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        Ok(events::members(py, &self.query(py, Engine::members))?)
    }

    #[pyo3(signature = (status = None, *, load = None, sessions = None, draining = None, now = None))]
    fn update_status<'py>(
        &self,
        py: Python<'py>,
        status: Option<StatusArgument>,
        #[pyo3(from_py_with = integers::maybe_load)] load: Option<u16>,
        #[pyo3(from_py_with = integers::maybe_sessions)] sessions: Option<u32>,
        #[pyo3(from_py_with = optional_boolean)] draining: Option<bool>,
        now: Option<NumberArgument>,
    ) -> CoreResult<Bound<'py, PyString>> {
        let update = LocalMemberUpdate { status: status.map(|given| given.0), load, sessions, draining };
        self.with_node(py, now, |local, now| local.update(update, now))?;
        Ok(self.status(py))
    }

    #[pyo3(signature = (addresses, *, now = None))]
    fn join(&self, py: Python<'_>, addresses: ListArgument<Address>, now: Option<NumberArgument>) -> CoreResult<()> {
        self.command(py, now, Command::Join(self::addresses(addresses)))
    }

    #[pyo3(signature = (other, *, now = None))]
    fn gossip_to(
        &self,
        py: Python<'_>,
        other: NativeObjectArgument<'_, Self>,
        now: Option<NumberArgument>,
    ) -> CoreResult<bool> {
        let now = convert::now(py, now)?;
        for node in [self, &*other] {
            node.with_node(py, Some(NumberArgument(now.seconds())), |_, _| Ok(()))?; // after a fork, this restarts the engine
        }
        Ok(py.detach(|| toolkit::gossip(self.local.mutex(), other.local.mutex(), now))?)
    }

    #[pyo3(signature = (*, now = None))]
    fn send_gossip(&self, py: Python<'_>, now: Option<NumberArgument>) -> CoreResult<Vec<(String, Vec<u8>, bool)>> {
        let packets = self.with_node(py, now, |local, now| {
            local.run_timers(now);
            Ok(local.take_packets())
        })?;
        Ok(packets.into_iter().map(|packet| (packet.to.to_string(), packet.bytes, packet.stream)).collect())
    }

    #[pyo3(signature = (payload, from_address, *, stream = false, now = None))]
    fn receive_gossip(
        &self,
        py: Python<'_>,
        payload: BytesArgument,
        from_address: Address,
        #[pyo3(from_py_with = boolean)] stream: bool,
        now: Option<NumberArgument>,
    ) -> CoreResult<bool> {
        self.with_node(py, now, |local, now| Ok(local.receive(from_address.0, &payload, stream, now)))
    }

    #[pyo3(signature = (*, now = None))]
    fn heartbeat(&self, py: Python<'_>, now: Option<NumberArgument>) -> CoreResult<Option<f64>> {
        self.with_node(py, now, |local, now| Ok(local.run_timers(now).map(Time::seconds)))
    }

    #[pyo3(signature = (payload, *, urgent = false, now = None))]
    fn broadcast(
        &self,
        py: Python<'_>,
        payload: BytesArgument,
        #[pyo3(from_py_with = boolean)] urgent: bool,
        now: Option<NumberArgument>,
    ) -> CoreResult<()> {
        self.command(py, now, Command::Broadcast { urgent, payload: payload.to_vec() })
    }

    fn drain<'py>(&self, py: Python<'py>) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        let queued = self.local.lock(py).take_events();
        Ok(events::events(py, queued.into_iter().map(DriverEvent::Engine))?)
    }

    fn print_membership(&self, py: Python<'_>) -> CoreResult<()> {
        let table = py.detach(|| self.local.lock_detached().format_membership());
        exit::call(&py.import("builtins")?.getattr("print")?, (table,))?;
        Ok(())
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let (name, incarnation) = (self.name(py), self.incarnation(py));
        let known = self.query(py, Engine::known);
        format!(
            "ProductionNode({name:?}, {:?}, incarnation={incarnation}, members={known})",
            id_text(py, &self.id).to_string()
        )
    }
}
