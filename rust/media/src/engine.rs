//! The Python class `Engine`, which passes each call to the thread of the responsible shard.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use palaver_sfu::{
    DataMessage, LayerPreference, MediaKind, Mid, NegotiationError, PeerId, PipeEnd, PipeId, Section, Sfu,
};
use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;

use crate::events::EngineEvent;
use crate::reactor::Reactor;
use crate::shards::Shards;
use crate::{event_classes, sockets};

/// Initialize the Python module.
#[pymodule]
pub fn _engine(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("IS_DEBUG_BUILD", cfg!(debug_assertions))?;
    module.add_class::<Engine>()?;
    event_classes::add_classes(module)
}

/// Native media engine. Its threads forward media between all peers, which share one UDP and TCP port.
#[pyclass(frozen, module = "palaver.media._engine")]
pub(crate) struct Engine {
    shards: Shards,
    #[pyo3(get)]
    port: u16,
    bound: Vec<SocketAddr>,
    advertised: Vec<SocketAddr>,
}

#[pymethods]
impl Engine {
    #[new]
    #[pyo3(signature = (addresses, *, port = 0, advertised = Vec::new(), advertised_port = 0, ipv6_prefix = 64, shards = 1))]
    fn new(
        addresses: Vec<IpAddr>,
        port: u16,
        advertised: Vec<IpAddr>,
        advertised_port: u16,
        ipv6_prefix: u8,
        shards: usize,
    ) -> PyResult<Self> {
        if addresses.is_empty() && advertised.is_empty() {
            return Err(PyValueError::new_err("addresses must not be empty"));
        }
        if !(1..=128).contains(&ipv6_prefix) {
            return Err(PyValueError::new_err("ipv6_prefix must be from 1 to 128"));
        }
        if shards == 0 {
            return Err(PyValueError::new_err("shards must be at least 1"));
        }
        let mut sockets = sockets::open(&addresses, &advertised, port, shards).map_err(with_errno)?;
        for local in &mut sockets {
            local.listener.ipv6_prefix = ipv6_prefix;
            if advertised_port != 0 {
                local.listener.advertise_port(advertised_port);
            }
        }
        let bound: Vec<SocketAddr> = sockets.iter().map(|local| local.udp[0].bound()).collect();
        let advertised = sockets.iter().flat_map(|local| local.listener.advertised.clone()).collect();
        Ok(Self { shards: Shards::start(sockets)?, port: bound[0].port(), bound, advertised })
    }

    #[getter]
    fn redirected(&self) -> u64 {
        self.shards.total(|counters| &counters.redirected)
    }

    #[getter]
    fn forwarded(&self) -> u64 {
        self.shards.total(|counters| &counters.forwarded)
    }

    #[getter]
    fn bytes_sent(&self) -> u64 {
        self.shards.total(|counters| &counters.bytes_sent)
    }

    #[getter]
    fn busy_micros(&self) -> Vec<u128> {
        self.shards.counters.iter().map(|counters| counters.busy_time.total().as_micros()).collect()
    }

    #[getter]
    fn overloaded(&self) -> Vec<bool> {
        self.shards.counters.iter().map(|counters| counters.is_overloaded.load(Relaxed)).collect()
    }

    #[getter]
    fn limited_videos(&self) -> u64 {
        self.shards.total(|counters| &counters.limited_videos)
    }

    #[getter]
    fn shed_packets(&self) -> u64 {
        self.shards.total(|counters| &counters.shed_packets)
    }

    #[getter]
    fn socket_drops(&self) -> u64 {
        self.shards.total(|counters| &counters.socket_drops)
    }

    #[getter]
    fn pipe_bytes(&self) -> (u64, u64) {
        (
            self.shards.total(|counters| &counters.pipe_bytes_sent),
            self.shards.total(|counters| &counters.pipe_bytes_received),
        )
    }

    #[getter]
    fn addresses(&self) -> Vec<(IpAddr, u16)> {
        self.advertised.iter().chain(&self.bound).map(|address| (address.ip(), address.port())).collect()
    }

    fn fileno(&self) -> i32 {
        self.shards.state.events.descriptor()
    }

    #[pyo3(signature = (request, peer, offer, state = None))]
    fn answer(&self, request: u64, peer: PeerId, offer: String, state: Option<String>) -> PyResult<()> {
        let state = state.unwrap_or_default();
        self.request_reply(request, peer, move |sfu, now| sfu.answer_with_state(peer, &offer, &state, now))
    }

    #[pyo3(signature = (request, peer, kinds, restarts_ice = false, channels = None))]
    fn offer(
        &self,
        request: u64,
        peer: PeerId,
        kinds: Vec<String>,
        restarts_ice: bool,
        channels: Option<Vec<(String, bool)>>,
    ) -> PyResult<()> {
        let channels = channels.unwrap_or_default();
        let kinds: Vec<MediaKind> =
            kinds.iter().map(|kind| if kind == "video" { MediaKind::Video } else { MediaKind::Audio }).collect();
        self.request_reply(request, peer, move |sfu, now| sfu.offer(peer, &kinds, &channels, restarts_ice, now))
    }

    fn accept(&self, request: u64, peer: PeerId, answer: String) -> PyResult<()> {
        self.request_reply(request, peer, move |sfu, now| sfu.accept(peer, &answer, now).map(|()| String::new()))
    }

    fn export_state(&self, request: u64, peer: PeerId, mids: Vec<String>) -> PyResult<()> {
        let mids: Vec<Mid> = mids.iter().map(|mid| Mid::from(mid.as_str())).collect();
        self.request_reply(request, peer, move |sfu, _| Ok(sfu.export_state(peer, &mids)))
    }

    fn subscribe(&self, source: (PeerId, String), subscriber: (PeerId, String)) -> PyResult<()> {
        let (source, subscriber) = (to_section(source), to_section(subscriber));
        self.submit(subscriber.peer, move |reactor| reactor.sfu.subscribe(source, subscriber, Instant::now()))
    }

    fn unsubscribe(&self, source: (PeerId, String), subscriber: (PeerId, String)) -> PyResult<()> {
        let (source, subscriber) = (to_section(source), to_section(subscriber));
        self.submit(subscriber.peer, move |reactor| reactor.sfu.unsubscribe(source, subscriber, Instant::now()))
    }

    fn open_sending_pipe(&self, sender: PeerId, pipe: PipeId, key: [u8; 16], addresses: Vec<String>) -> PyResult<()> {
        let end = self.pipe_end(pipe, key, &addresses);
        self.submit(sender, move |reactor| reactor.sfu.open_sending_pipe(sender, &end, Instant::now()))
    }

    fn open_receiving_pipe(
        &self,
        receiver: PeerId,
        pipe: PipeId,
        key: [u8; 16],
        addresses: Vec<String>,
    ) -> PyResult<()> {
        let end = self.pipe_end(pipe, key, &addresses);
        self.submit(receiver, move |reactor| reactor.sfu.open_receiving_pipe(receiver, &end, Instant::now()))
    }

    fn close_pipe(&self, endpoint: PeerId, pipe: PipeId) -> PyResult<()> {
        self.submit(endpoint, move |reactor| reactor.sfu.close_pipe(pipe))
    }

    fn set_pipe_source(&self, sender: PeerId, source: Option<(PeerId, String)>) -> PyResult<()> {
        let source = source.map(to_section);
        self.submit(sender, move |reactor| reactor.sfu.set_pipe_source(sender, source, Instant::now()))
    }

    fn set_pipe_wanted(&self, receiver: PeerId, wanted: bool) -> PyResult<()> {
        self.submit(receiver, move |reactor| reactor.sfu.set_pipe_wanted(receiver, wanted, Instant::now()))
    }

    fn listen(&self, peer: PeerId, mid: &str, room: String, speaker: String) -> PyResult<()> {
        let section = Section { peer, mid: Mid::from(mid) };
        self.submit(peer, move |reactor| reactor.sfu.add_microphone(section, &room, &speaker, Instant::now()))
    }

    fn ignore(&self, peer: PeerId, mid: &str) -> PyResult<()> {
        let section = Section { peer, mid: Mid::from(mid) };
        self.submit(peer, move |reactor| reactor.sfu.remove_microphone(section))
    }

    fn prefer(&self, peer: PeerId, mid: &str, spatial: u8, temporal: u8, priority: u8) -> PyResult<()> {
        let subscriber = Section { peer, mid: Mid::from(mid) };
        let preference = LayerPreference { spatial, temporal, priority };
        self.submit(peer, move |reactor| reactor.sfu.set_preference(subscriber, preference, Instant::now()))
    }

    fn set_paused(&self, peer: PeerId, mid: &str, paused: bool) -> PyResult<()> {
        let source = Section { peer, mid: Mid::from(mid) };
        self.submit(peer, move |reactor| reactor.sfu.set_paused(source, paused))
    }

    fn pad(&self, peer: PeerId, mid: &str, codec: String) -> PyResult<()> {
        let subscriber = Section { peer, mid: Mid::from(mid) };
        self.submit(peer, move |reactor| reactor.sfu.pad(subscriber, &codec))
    }

    #[pyo3(signature = (to, label, data, is_text, sender = None, remote_sender = None))]
    fn send(
        &self,
        to: Vec<PeerId>,
        label: String,
        data: Vec<u8>,
        is_text: bool,
        sender: Option<PeerId>,
        remote_sender: Option<Vec<u8>>,
    ) -> PyResult<()> {
        let shards: BTreeSet<usize> = to.iter().map(|&peer| self.shards.index_of(peer)).collect();
        let (to, data) = (Arc::new(to), DataMessage { is_text, bytes: data });
        for shard in shards {
            let (to, label, data, remote_sender) = (to.clone(), label.clone(), data.clone(), remote_sender.clone());
            self.shards.submit(shard, move |reactor| {
                let penalty = reactor.sfu.send(sender, &to, &label, data, Instant::now());
                if let Some(sender) = remote_sender.filter(|_| penalty > 0) {
                    reactor.engine.events.push(EngineEvent::Backpressure(sender, penalty));
                }
            })?;
        }
        Ok(())
    }

    fn throttle(&self, peer: PeerId, penalty: u64) -> PyResult<()> {
        self.submit(peer, move |reactor| reactor.sfu.throttle(peer, penalty, Instant::now()))
    }

    #[pyo3(signature = (peer, notify = true))]
    fn end(&self, peer: PeerId, notify: bool) -> PyResult<()> {
        self.submit(peer, move |reactor| if notify { reactor.sfu.close(peer) } else { reactor.sfu.remove_peer(peer) })
    }

    fn fail(&self, peer: PeerId, why: String) -> PyResult<()> {
        self.submit(peer, move |_| panic!("{why}"))
    }

    fn events(&self, py: Python<'_>) -> PyResult<Vec<Py<PyAny>>> {
        self.shards.state.events.take().into_iter().map(|event| event_classes::to_python(py, event)).collect()
    }

    fn acknowledge(&self) -> PyResult<()> {
        let mut by_shard = BTreeMap::<usize, Vec<_>>::new();
        for (peer, size) in self.shards.state.events.take_unacknowledged() {
            by_shard.entry(self.shards.index_of(peer)).or_default().push((peer, size));
        }
        for (shard, messages) in by_shard {
            self.shards.submit(shard, move |reactor| reactor.acknowledge(&messages))?;
        }
        Ok(())
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        Ok(py.detach(|| self.shards.close())?)
    }
}

impl Engine {
    /// Run a job on the shard that has a peer, or a sender or receiver of pipes.
    fn submit(&self, id: PeerId, job: impl FnOnce(&mut Reactor) + Send + 'static) -> PyResult<()> {
        Ok(self.shards.submit(self.shards.index_of(id), job)?)
    }

    /// Return the parameters of a pipe. Skip malformed addresses: a pipe without any address is reported as silent.
    fn pipe_end(&self, id: PipeId, key: [u8; 16], addresses: &[String]) -> PipeEnd {
        let other_addresses = addresses.iter().filter_map(|address| address.parse().ok()).collect();
        PipeEnd { id, key, local_addresses: self.bound.clone(), other_addresses }
    }

    fn request_reply(
        &self,
        request: u64,
        peer: PeerId,
        work: impl FnOnce(&mut Sfu, Instant) -> Result<String, NegotiationError> + Send + 'static,
    ) -> PyResult<()> {
        self.submit(peer, move |reactor| {
            let event = match work(&mut reactor.sfu, Instant::now()) {
                Ok(text) => EngineEvent::Done(request, text),
                Err(NegotiationError::Description(reason)) => EngineEvent::Refused(request, Some(reason)),
                Err(NegotiationError::NothingToNegotiate) => EngineEvent::Refused(request, None),
            };
            reactor.engine.events.push(event);
        })
    }
}

fn to_section((peer, mid): (PeerId, String)) -> Section {
    Section { peer, mid: Mid::from(mid.as_str()) }
}

/// Convert an error so that Python can derive the subclass of OSError from its errno.
fn with_errno(error: io::Error) -> PyErr {
    match error.raw_os_error() {
        Some(code) => PyOSError::new_err((code, error.to_string())),
        None => error.into(),
    }
}
