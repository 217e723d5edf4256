//! Python class of the STUN and TURN server.

use std::mem::ManuallyDrop;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{BorrowedFd, RawFd};

use palaver_turn::{AnonymousLimits, DropReason, Limits, Refusal, Server, Stats};
use palaver_turn_driver::{Cipher, Driver, HalfOpenLimits, Report, Stopped};
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyDict, PyMapping};

use crate::error::{ArgumentError, CoreError, StoppedError};
use crate::gateway::socket_stream::SocketStream;
use crate::tls::session::Session;

/// Python tuple of an IP address and a port. The further items of an IPv6 socket address are ignored, as is the zone of its address.
struct Address(SocketAddr);

impl<'py> FromPyObject<'_, 'py> for Address {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let host: String = object.get_item(0)?.extract()?;
        let ip = host.split('%').next().and_then(|ip| ip.parse::<IpAddr>().ok());
        let ip = ip.ok_or_else(|| ArgumentError::new_err(format!("{host:?} is not an IP address")))?;
        Ok(Self(SocketAddr::new(ip.to_canonical(), object.get_item(1)?.extract()?)))
    }
}

impl Cipher for Session {
    fn decrypt(&mut self, received: &[u8], plaintext: &mut Vec<u8>) -> bool {
        Session::decrypt(self, received, plaintext).is_ok() && !self.has_peer_closed()
    }

    fn encrypt(&mut self, plaintext: &[u8], output: &mut Vec<u8>) {
        self.take_output(output);
        Session::encrypt(self, plaintext, output);
    }

    fn close(&mut self, output: &mut Vec<u8>) {
        Session::close(self, output);
    }
}

/// Closed STUN and TURN server on a native thread.
#[pyclass(frozen, module = "palaver.core")]
pub(crate) struct TurnServer(ManuallyDrop<Driver>);

impl TurnServer {
    /// Call the driver with the GIL released, because its queue may be full.
    fn call<T: Send>(&self, py: Python<'_>, call: impl FnOnce(&Driver) -> Result<T, Stopped> + Send) -> PyResult<T> {
        py.detach(|| call(&self.0)).map_err(|Stopped| {
            StoppedError::new_err(if self.0.is_forked() {
                "the TURN server belongs to the parent of this process"
            } else {
                "the TURN server has stopped"
            })
        })
    }

    fn configure(&self, py: Python<'_>, change: impl FnOnce(&mut Server) + Send + 'static) -> PyResult<()> {
        self.call(py, |driver| driver.configure(change))
    }
}

impl Drop for TurnServer {
    fn drop(&mut self) {
        if !self.0.is_forked() {
            // SAFETY: the driver is not used afterwards.
            unsafe { ManuallyDrop::drop(&mut self.0) }
        }
    }
}

#[pymethods]
impl TurnServer {
    #[new]
    fn new(id: &str, sockets: Vec<RawFd>) -> PyResult<Self> {
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(|error| CoreError::new_err(error.to_string()))?;
        let sockets = sockets.iter().map(borrow).collect::<PyResult<Vec<_>>>()?;
        Ok(Self(ManuallyDrop::new(Driver::start(Server::new(id, secret), &sockets)?)))
    }

    #[getter]
    fn local_address(&self) -> (String, u16) {
        let address = self.0.local_address();
        (address.ip().to_string(), address.port())
    }

    #[pyo3(signature = (
        *, allocations, allocations_per_address, allocations_per_participant, half_open, half_open_per_address, half_open_seconds
    ))]
    #[expect(clippy::too_many_arguments, reason = "Python passes them by name")]
    fn set_limits(
        &self,
        py: Python<'_>,
        allocations: usize,
        allocations_per_address: usize,
        allocations_per_participant: usize,
        half_open: usize,
        half_open_per_address: usize,
        half_open_seconds: f64,
    ) -> PyResult<()> {
        if half_open_seconds.is_nan() || half_open_seconds <= 0.0 {
            return Err(ArgumentError::new_err(format!("half_open_seconds must be positive, not {half_open_seconds}")));
        }
        let limits = Limits {
            total: allocations,
            per_address: allocations_per_address,
            per_participant: allocations_per_participant,
        };
        self.configure(py, move |server| server.set_limits(limits))?;
        let limits =
            HalfOpenLimits { total: half_open, per_address: half_open_per_address, seconds: half_open_seconds };
        self.call(py, |driver| driver.set_half_open_limits(limits))
    }

    #[pyo3(signature = (*, allocations, bytes_per_hour, ipv6_prefix))]
    fn set_anonymous_limits(
        &self,
        py: Python<'_>,
        allocations: usize,
        bytes_per_hour: u64,
        ipv6_prefix: u8,
    ) -> PyResult<()> {
        let limits = AnonymousLimits { allocations, bytes_per_hour, ipv6_prefix };
        self.configure(py, move |server| server.set_anonymous_limits(limits))
    }

    fn set_keys(&self, keys: &Bound<'_, PyMapping>, own: String) -> PyResult<()> {
        let items: Vec<(String, Vec<u8>)> = keys.items()?.extract()?;
        if !items.iter().any(|(id, _)| *id == own) {
            return Err(ArgumentError::new_err(format!("no key has the id {own:?}")));
        } else if let Some((id, _)) = items.iter().find(|(id, _)| id.contains([':', '@'])) {
            return Err(ArgumentError::new_err(format!("the id of a key must have no colon or @, but {id:?} has one")));
        }
        self.configure(keys.py(), move |server| server.set_keys(items, &own))
    }

    fn set_engines(&self, engines: &Bound<'_, PyMapping>) -> PyResult<()> {
        let items: Vec<(Address, Address)> = engines.items()?.extract()?;
        let items = items.into_iter().map(|(announced, internal)| (announced.0, internal.0));
        self.configure(engines.py(), move |server| server.set_engines(items))
    }

    fn set_servers(&self, servers: &Bound<'_, PyMapping>) -> PyResult<()> {
        let items: Vec<(String, Address)> = servers.items()?.extract()?;
        let items = items.into_iter().map(|(id, address)| (id, address.0));
        self.configure(servers.py(), move |server| server.set_servers(items))
    }

    #[pyo3(signature = (descriptor, address, received, tls = None, *, is_proxy = false))]
    fn accept(
        &self,
        py: Python<'_>,
        descriptor: RawFd,
        address: Address,
        received: &[u8],
        tls: Option<&Bound<'_, SocketStream>>,
        is_proxy: bool,
    ) -> PyResult<()> {
        let socket = Driver::duplicate(borrow(&descriptor)?)?;
        let mut received = received.to_vec();
        let session = tls.map(|stream| SocketStream::take_session(stream, &mut received)).transpose()?;
        let cipher = session.map(|session| session as Box<dyn Cipher>);
        self.call(py, |driver| driver.accept(socket, cipher, address.0, is_proxy, received))
    }

    #[pyo3(signature = (room, participant, until))]
    fn revoke(&self, py: Python<'_>, room: String, participant: Option<String>, until: f64) -> PyResult<()> {
        self.configure(py, move |server| server.revoke(&room, participant.as_deref(), until as u64))
    }

    fn set_accepting(&self, py: Python<'_>, is_accepting: bool) -> PyResult<()> {
        self.configure(py, move |server| server.is_accepting = is_accepting)
    }

    fn close_allocations(&self, py: Python<'_>) -> PyResult<()> {
        self.call(py, Driver::close_allocations)
    }

    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let Report { stats, half_open, exhausted, busy } = self.call(py, Driver::report)?;
        let result = PyDict::new(py);
        for (name, labels, counts) in [
            ("allocations", Stats::TRANSPORTS, &stats.allocations[..]),
            ("allocated", Stats::TRANSPORTS, &stats.allocated),
            ("packets", Stats::DIRECTIONS, &stats.packets),
            ("bytes", Stats::DIRECTIONS, &stats.bytes),
            ("drops", DropReason::NAMES, &stats.drops),
            ("refusals", Refusal::NAMES, &stats.refusals),
        ] {
            result.set_item(name, labels.iter().zip(counts).into_py_dict(py)?)?;
        }
        result.set_item("half_open", half_open)?;
        let exhausted = exhausted.iter().map(|(address, seconds)| (address.to_string(), seconds));
        result.set_item("exhausted", exhausted.into_py_dict(py)?)?;
        result.set_item("bindings", stats.bindings)?;
        result.set_item("busy_seconds", busy.as_secs_f64())?;
        Ok(result)
    }

    fn close(&self, py: Python<'_>) {
        py.detach(|| self.0.close());
    }
}

fn borrow(descriptor: &RawFd) -> PyResult<BorrowedFd<'_>> {
    if *descriptor < 0 {
        return Err(ArgumentError::new_err("the socket is closed"));
    }
    // SAFETY: the caller keeps its socket open during the call, and the descriptor is only duplicated.
    Ok(unsafe { BorrowedFd::borrow_raw(*descriptor) })
}
