//! Python class that starts and controls a cluster node on a native thread.

use std::os::fd::RawFd;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{MutexGuard, OnceLock};
use std::time::Instant;

use palaver_driver::{Driver, FlushResult, NodeStopped, Resolver, Settings};
use palaver_fork::ForkAwareMutex;
use palaver_gossip::engine::{AdmissionPolicy, Ban, Command, Counters, Engine, EngineConfig, Lane, Topic};
use palaver_gossip::{ClusterTag, Vitals};
use pyo3::exceptions::PyTimeoutError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString};

use crate::arguments::{BorrowedBytesArgument, BytesArgument, NativeObjectArgument, PathArgument, boolean};
use crate::convert::{DictItems, NumberArgument, StatusArgument, TextArgument, seconds, set_fields, status_text};
use crate::error::{ArgumentError, CoreResult, StoppedError};
use crate::gossip::broadcast_run::BroadcastRun;
use crate::gossip::cluster_arguments::{
    Address, PublicKeys, SeedArgument, admission, admission_ticket, configure, given_text, program_hash, seed_list,
    tags as tags_of, this_program,
};
use crate::gossip::events;
use crate::gossip::keys::KeyManager;
use crate::gossip::metadata::NodeMetadata;
use crate::gossip::peers::{PeerCache, TagFilter};
use crate::gossip::placement::keys_of;
use crate::integers;
use crate::listed::ListArgument;
use crate::lock::{SIGNAL_INTERVAL, wait_until};
use crate::names::{IdArgument, id_text};

/// Longest time that the end of a `with` block waits for acknowledgements, in seconds.
const EXIT_FLUSH_SECONDS: f64 = 1.0;
/// Default of `blocked_after`, in seconds. A `leave_after` below this default needs no `blocked_after`.
const BLOCKED_AFTER: f64 = 3.0;

/// Cluster node on a native thread, which never runs Python code.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct ClusterDriver {
    settings: Settings,
    /// Handle of the node's thread, set once by `start`.
    driver: OnceLock<Driver>,
    /// Lock that `start` holds.
    starting: ForkAwareMutex<()>,
    peers: PeerCache,
}

impl ClusterDriver {
    fn lock(&self) -> PyResult<MutexGuard<'_, ()>> {
        self.starting.lock().map_err(|_| forked())
    }

    /// Return the driver, even in a forked child, where only its addresses may be read.
    fn started(&self) -> PyResult<&Driver> {
        if self.driver.get().is_none() {
            drop(self.lock()?); // another thread may be starting the node
        }
        self.driver.get().ok_or_else(|| StoppedError::new_err("the node has not been started; nothing was changed"))
    }

    /// Return the driver. Raise StoppedError before the start and in a forked child.
    pub(crate) fn handle(&self) -> PyResult<&Driver> {
        let driver = self.started()?;
        if driver.is_forked() { Err(forked()) } else { Ok(driver) }
    }

    /// Send a request to the driver's thread, with the GIL released.
    fn call<R: Send>(
        &self,
        py: Python<'_>,
        action: impl FnOnce(&Driver) -> Result<R, NodeStopped> + Send,
    ) -> CoreResult<R> {
        let driver = self.handle()?;
        Ok(py.detach(|| action(driver))?)
    }

    fn query<R: Send + 'static>(
        &self,
        py: Python<'_>,
        query: impl FnOnce(&Engine) -> R + Send + 'static,
    ) -> CoreResult<R> {
        self.call(py, |driver| driver.query(query))
    }

    fn command(&self, py: Python<'_>, command: Command) -> CoreResult<()> {
        Ok(self.call(py, |driver| driver.command(command))??)
    }

    /// Return the result of a flush, or None if the node is not running. Raise the exception of a signal handler.
    fn wait_for_flush(&self, py: Python<'_>, timeout: f64) -> CoreResult<Option<FlushResult>> {
        let Ok(mut results) = self.call(py, |driver| driver.flush(timeout)) else { return Ok(None) };
        loop {
            let results = &mut results;
            match py.detach(move || results.recv_timeout(SIGNAL_INTERVAL)) {
                Err(RecvTimeoutError::Timeout) => py.check_signals()?,
                result => return Ok(result.ok()),
            }
        }
    }
}

#[pymethods]
impl ClusterDriver {
    #[new]
    #[pyo3(signature = (keys, *, cluster = None, name = TextArgument(""), metadata = None, state_dir = None, authorities = None,
                        allowed_keys = None, administrators = None, ticket = None, settings = None, queue = 4096,
                        blocked_after = NumberArgument(BLOCKED_AFTER), leave_after = Some(NumberArgument(30.0)), takes_links = true, tags = None,
                        subscribe = false, wait_for_readers = false, program = None),
           text_signature = "(keys, *, cluster='palaver', name='', metadata=None, state_dir=None, authorities=None, allowed_keys=None, administrators=None, ticket=None, settings=None, queue=4096, blocked_after=3.0, leave_after=30.0, takes_links=True, tags=None, subscribe=False, wait_for_readers=False, program=None)")]
    #[expect(clippy::too_many_arguments, reason = "by name in Python")]
    fn new(
        py: Python<'_>,
        keys: NativeObjectArgument<'_, KeyManager>,
        #[pyo3(from_py_with = given_text)] cluster: Option<String>,
        name: TextArgument<'_>,
        metadata: Option<NativeObjectArgument<'_, NodeMetadata>>,
        state_dir: Option<PathArgument>,
        authorities: PublicKeys,
        allowed_keys: PublicKeys,
        administrators: PublicKeys,
        ticket: Option<BorrowedBytesArgument<'_>>,
        settings: Option<DictItems<'_>>,
        #[pyo3(from_py_with = integers::queue)] queue: usize,
        blocked_after: NumberArgument,
        leave_after: Option<NumberArgument>,
        #[pyo3(from_py_with = boolean)] takes_links: bool,
        tags: Option<DictItems<'_>>,
        #[pyo3(from_py_with = boolean)] subscribe: bool,
        #[pyo3(from_py_with = boolean)] wait_for_readers: bool,
        program: Option<TextArgument<'_>>,
    ) -> CoreResult<Self> {
        let admission = admission(authorities, allowed_keys, administrators)?;
        let is_anonymous = cluster.is_none() && matches!(admission, AdmissionPolicy::Open { .. });
        let mut config = EngineConfig::new(cluster.as_deref().unwrap_or("palaver"), admission);
        config.program = match program {
            Some(name) => Some(program_hash(name.0)),
            None if is_anonymous => Some(program_hash(&this_program(py)?)),
            None => None,
        };
        configure(&mut config, settings)?;
        (config.takes_links, config.subscribes, config.waits_for_readers) = (takes_links, subscribe, wait_for_readers);
        let loopback = std::net::SocketAddr::from(([127, 0, 0, 1], 0)); // placeholder until `start`
        let settings = Settings {
            config,
            keys: (*keys.keys(py)).clone(),
            name: name.0.to_owned(),
            metadata: metadata.map(|given| given.0.clone()).unwrap_or_default(),
            ticket: admission_ticket(ticket)?,
            state_dir: state_dir.map(|given| given.0),
            bind: loopback,
            advertise: None,
            seeds: Vec::new(),
            resolver: Resolver::default(),
            tags: tags_of(tags)?,
            queue,
            blocked_after: blocked_after.0,
            leave_after: leave_after.map_or(f64::INFINITY, |given| given.0),
        };
        settings.check()?;
        if ![BLOCKED_AFTER, f64::INFINITY].contains(&blocked_after.0) && blocked_after.0 >= settings.leave_after {
            return Err(ArgumentError::new_err("blocked_after must be below leave_after; nothing was changed").into());
        }
        Ok(Self { settings, driver: OnceLock::new(), starting: ForkAwareMutex::new(()), peers: PeerCache::default() })
    }

    #[pyo3(signature = (bind, *, advertise = None, seeds = ListArgument(Vec::new())), text_signature = "($self, bind, *, advertise=None, seeds=())")]
    fn start(
        &self,
        py: Python<'_>,
        bind: Address,
        advertise: Option<Address>,
        seeds: ListArgument<SeedArgument>,
    ) -> CoreResult<()> {
        let settings = Settings {
            bind: bind.0,
            advertise: advertise.map(|given| given.0),
            seeds: seed_list(seeds),
            ..self.settings.clone()
        };
        py.detach(|| {
            let (_starting, driver) = (self.lock()?, self.driver.get());
            if driver.is_some_and(Driver::is_forked) {
                return Err(forked().into());
            }
            if driver.is_some() {
                let message = "the node has been started before; nothing was changed";
                return Err(ArgumentError::new_err(message).into());
            }
            let _ = self.driver.set(Driver::start(settings)?); // empty, as checked under the lock
            Ok(())
        })
    }

    #[getter]
    fn node_id<'py>(&self, py: Python<'py>) -> Bound<'py, PyString> {
        id_text(py, &self.settings.keys.node_id())
    }

    #[getter]
    fn address(&self) -> CoreResult<String> {
        Ok(self.started()?.bound().to_string())
    }

    #[getter]
    fn advertised(&self) -> CoreResult<String> {
        Ok(self.started()?.advertised().to_string())
    }

    #[getter]
    fn fd(&self) -> CoreResult<RawFd> {
        Ok(self.handle()?.fd())
    }

    #[getter]
    fn incarnation(&self, py: Python<'_>) -> CoreResult<u64> {
        self.query(py, Engine::incarnation)
    }

    #[pyo3(signature = (*, hold = false))]
    fn drain<'py>(
        &self,
        py: Python<'py>,
        #[pyo3(from_py_with = boolean)] hold: bool,
    ) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        let driver = self.handle()?;
        Ok(events::events(py, py.detach(|| driver.drain(hold)))?)
    }

    fn _drain_runs<'py>(this: &Bound<'py, Self>) -> PyResult<Vec<Bound<'py, PyAny>>> {
        BroadcastRun::drain(this)
    }

    fn _take_woken_readers(&self) -> CoreResult<Vec<u64>> {
        Ok(self.handle()?.take_woken_subscribers())
    }

    fn release(&self) -> CoreResult<()> {
        self.handle()?.release();
        Ok(())
    }

    fn beat(&self) -> CoreResult<()> {
        self.handle()?.record_heartbeat();
        Ok(())
    }

    fn members<'py>(&self, py: Python<'py>) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        Ok(events::members(py, &self.query(py, Engine::members)?)?)
    }

    #[pyo3(signature = (tags, /))]
    fn _peers<'py>(&self, py: Python<'py>, tags: TagFilter) -> CoreResult<Bound<'py, PyList>> {
        self.peers.select(py, self.handle()?, &tags)
    }

    fn _select_ids<'py>(
        &self,
        py: Python<'py>,
        tags: TagFilter,
        worst_status: StatusArgument,
    ) -> CoreResult<Vec<Bound<'py, PyString>>> {
        let members = self.query(py, move |engine| {
            let ids = engine.ids_where(|_, status| status <= worst_status.0);
            ids.into_iter().map(|id| (id, engine.tags(&id))).collect::<Vec<_>>()
        })?;
        Ok(members.iter().filter(|(_, own)| tags.matches(own)).map(|(id, _)| id_text(py, id)).collect())
    }

    fn _own_keys<'py>(
        &self,
        keys: Vec<Bound<'py, PyAny>>,
        node_ids: ListArgument<IdArgument>,
    ) -> CoreResult<Vec<Bound<'py, PyAny>>> {
        keys_of(self.settings.keys.node_id(), keys, &node_ids.0)
    }

    fn member<'py>(&self, py: Python<'py>, node_id: IdArgument) -> CoreResult<Option<Bound<'py, PyAny>>> {
        let member = self.query(py, move |engine| engine.member(&node_id.0))?;
        Ok(member.map(|member| events::member(py, &member)).transpose()?)
    }

    fn status<'py>(&self, py: Python<'py>, node_id: IdArgument) -> CoreResult<Option<Bound<'py, PyString>>> {
        let status = self.query(py, move |engine| engine.status(&node_id.0))?;
        Ok(status.map(|status| status_text(py, status)))
    }

    fn rtt(&self, py: Python<'_>, node_id: IdArgument) -> CoreResult<Option<f64>> {
        Ok(self.query(py, move |engine| engine.member(&node_id.0))?.and_then(|member| member.round_trip))
    }

    fn reachability<'py>(&self, py: Python<'py>) -> CoreResult<Bound<'py, PyAny>> {
        Ok(events::reachability(py, &self.call(py, Driver::reachability)?)?)
    }

    fn counters<'py>(&self, py: Python<'py>) -> CoreResult<Bound<'py, PyDict>> {
        let driver = self.handle()?;
        let counters = py.detach(|| driver.counters());
        let dict = engine_counters(py, &counters.engine)?;
        set_fields! { dict, counters:
            received_bytes, unsent, streams_received, streams_failed, connections_dropped, connections, broadcasts_lost,
            log_bytes_lost, cpu_seconds
        }
        Ok(dict)
    }

    fn root(&self, py: Python<'_>) -> CoreResult<[u8; 16]> {
        self.query(py, Engine::root).map(u128::to_le_bytes)
    }

    #[pyo3(signature = (*, load = 0, sessions = 0, draining = false))]
    fn set_vitals(
        &self,
        py: Python<'_>,
        #[pyo3(from_py_with = integers::load)] load: u16,
        #[pyo3(from_py_with = integers::sessions)] sessions: u32,
        #[pyo3(from_py_with = boolean)] draining: bool,
    ) -> CoreResult<()> {
        let vitals = Vitals { load, sessions, draining };
        self.call(py, |driver| driver.set_vitals(vitals))
    }

    fn set_metadata(
        &self,
        py: Python<'_>,
        name: TextArgument<'_>,
        metadata: NativeObjectArgument<'_, NodeMetadata>,
    ) -> CoreResult<()> {
        self.command(py, Command::SetMetadata { name: name.0.to_owned(), metadata: metadata.0.clone() })
    }

    fn join(&self, py: Python<'_>, seeds: ListArgument<SeedArgument>) -> CoreResult<()> {
        self.call(py, |driver| driver.join(seed_list(seeds)))
    }

    #[pyo3(signature = (payload, *, urgent = false, topic = None))]
    fn broadcast(
        &self,
        payload: BorrowedBytesArgument<'_>,
        #[pyo3(from_py_with = boolean)] urgent: bool,
        topic: Option<TextArgument<'_>>,
    ) -> CoreResult<()> {
        match topic {
            None => Ok(self.handle()?.broadcast(Lane::of_broadcast(urgent), &payload)?),
            Some(_) if urgent => {
                Err(ArgumentError::new_err("a broadcast with a topic cannot be urgent; nothing was changed").into())
            }
            Some(topic) => Ok(self.handle()?.broadcast(Lane::Topic, &Topic::new(topic.0)?.message(&payload)?)?),
        }
    }

    fn send(&self, py: Python<'_>, node_id: IdArgument, payload: BytesArgument) -> CoreResult<()> {
        self.command(py, Command::Send { to: node_id.0, payload: payload.to_vec() })
    }

    #[pyo3(signature = (node_id, payload, *, timeout = NumberArgument(5.0)), text_signature = "($self, node_id, payload, *, timeout=5.0)")]
    fn request(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        payload: BytesArgument,
        timeout: NumberArgument,
    ) -> CoreResult<u64> {
        let timeout = seconds(timeout)?.seconds();
        Ok(self.call(py, |driver| driver.request(node_id.0, payload.to_vec(), timeout))??)
    }

    fn reply(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        #[pyo3(from_py_with = integers::request_id)] request_id: u64,
        payload: BytesArgument,
    ) -> CoreResult<()> {
        self.command(py, Command::Reply { to: node_id.0, id: request_id, payload: payload.to_vec(), is_refusal: false })
    }

    fn refuse(
        &self,
        py: Python<'_>,
        node_id: IdArgument,
        #[pyo3(from_py_with = integers::request_id)] request_id: u64,
        text: TextArgument<'_>,
    ) -> CoreResult<()> {
        self.command(py, Command::Reply { to: node_id.0, id: request_id, payload: text.0.into(), is_refusal: true })
    }

    #[pyo3(signature = (timeout = NumberArgument(5.0)), text_signature = "($self, timeout=5.0)")]
    fn flush<'py>(&self, py: Python<'py>, timeout: NumberArgument) -> CoreResult<Vec<Bound<'py, PyString>>> {
        let timeout = seconds(timeout)?.seconds();
        self.handle()?; // names the cause before the start and after a fork
        let result = self.wait_for_flush(py, timeout)?.ok_or(NodeStopped)?;
        if result.awaits_join {
            let text =
                "the broadcasts have not reached the cluster: no seed has answered yet, or see the event JoinProblem";
            return Err(PyTimeoutError::new_err(text).into());
        }
        Ok(result.unconfirmed.iter().map(|id| id_text(py, id)).collect())
    }

    #[pyo3(signature = (timeout = NumberArgument(5.0)), text_signature = "($self, timeout=5.0)")]
    fn begin_flush(&self, py: Python<'_>, timeout: NumberArgument) -> CoreResult<u64> {
        let timeout = seconds(timeout)?.seconds();
        self.call(py, |driver| driver.begin_flush(timeout))
    }

    fn set_tags(&self, py: Python<'_>, tags: DictItems<'_>) -> CoreResult<()> {
        self.command(py, Command::SetTags(tags_of(Some(tags))?))
    }

    #[pyo3(signature = (*, authorities = None, allowed_keys = None, administrators = None, ticket = None))]
    fn set_admission(
        &self,
        py: Python<'_>,
        authorities: PublicKeys,
        allowed_keys: PublicKeys,
        administrators: PublicKeys,
        ticket: Option<BorrowedBytesArgument<'_>>,
    ) -> CoreResult<()> {
        let admission = admission(authorities, allowed_keys, administrators)?;
        let ticket = admission_ticket(ticket)?;
        Ok(self.call(py, |driver| driver.set_admission(admission, ticket))??)
    }

    #[pyo3(signature = (take = true))]
    fn take_links(&self, py: Python<'_>, #[pyo3(from_py_with = boolean)] take: bool) -> CoreResult<()> {
        self.call(py, |driver| driver.take_links(take))
    }

    fn ban(&self, py: Python<'_>, ban: BorrowedBytesArgument<'_>) -> CoreResult<()> {
        let ban = Ban::decode(&ban, ClusterTag::of(&self.settings.config.cluster))?;
        self.command(py, Command::Ban(ban))
    }

    fn force_leave(&self, py: Python<'_>, node_id: IdArgument) -> CoreResult<()> {
        self.command(py, Command::ForceLeave(node_id.0))
    }

    #[pyo3(signature = (timeout = NumberArgument(5.0)), text_signature = "($self, timeout=5.0)")]
    fn leave(&self, py: Python<'_>, timeout: NumberArgument) -> CoreResult<bool> {
        let timeout = seconds(timeout)?.seconds();
        let driver = self.handle()?;
        let had_stopped = py.detach(|| driver.leave((timeout > 0.0).then_some(timeout)).is_err());
        let began = Instant::now();
        wait_until(py, || had_stopped || driver.has_exited() || began.elapsed().as_secs_f64() >= timeout)?;
        Ok((had_stopped || driver.has_exited()) && !driver.has_left_unflushed())
    }

    fn close(&self, py: Python<'_>) {
        if let Ok(driver) = self.handle() {
            py.detach(|| driver.close());
        }
    }

    fn __enter__<'py>(slf: Bound<'py, Self>) -> Bound<'py, Self> {
        slf
    }

    fn __exit__(&self, py: Python<'_>, _kind: Py<PyAny>, _error: Py<PyAny>, _traceback: Py<PyAny>) -> CoreResult<()> {
        let flushed = self.wait_for_flush(py, EXIT_FLUSH_SECONDS);
        self.close(py);
        flushed.map(drop)
    }

    fn __repr__(&self) -> String {
        let id = self.settings.keys.node_id().to_string();
        match self.started() {
            Ok(driver) => format!("ClusterDriver({id:?}, address={:?})", driver.bound().to_string()),
            Err(_) => format!("ClusterDriver({id:?}, not started)"),
        }
    }
}

impl Drop for ClusterDriver {
    fn drop(&mut self) {
        let Some(driver) = self.driver.take() else { return };
        if driver.is_forked() {
            std::mem::forget(driver);
        } else {
            // Dropping the driver waits for its thread and the disk, which must not block other Python threads.
            Python::attach(|py| py.detach(|| drop(driver)));
        }
    }
}

fn forked() -> PyErr {
    StoppedError::new_err(
        "the node was started before a fork and belongs to the parent process: create another ClusterDriver in the child, \
         or call `shared_map()` or `subscribe()` again; \
         nothing was changed",
    )
}

pub(crate) fn engine_counters<'py>(py: Python<'py>, counters: &Counters) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    set_fields! { dict, counters:
        received, refused, throttled, bad_signatures, sent, sent_bytes, streams, stream_bytes, probes, probes_failed,
        accusations, refutations, syncs, records, batches
    }
    Ok(dict)
}
