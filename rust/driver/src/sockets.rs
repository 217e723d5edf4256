//! UDP and TCP sockets with the same port number.

use std::io;
use std::net::SocketAddr;

use mio::net::{TcpListener, UdpSocket};
use palaver_fork::ParentOnly;
use socket2::SockRef;

use crate::settings::StartError;

/// Maximum number of attempts to bind port 0, because the port that the system chooses may not be free for both UDP and TCP.
const MAX_BIND_ATTEMPTS: usize = 32;

/// Size of the receive buffer in bytes, for bursts in a large cluster. The system may allow less (net.core.rmem_max).
const RECEIVE_BUFFER: usize = 4 << 20;

/// UDP socket and TCP listener on the same port.
pub(crate) struct BoundSockets {
    pub(crate) udp: ParentOnly<UdpSocket>,
    pub(crate) listener: ParentOnly<TcpListener>,
    pub(crate) address: SocketAddr,
}

pub(crate) fn bind(address: SocketAddr) -> Result<BoundSockets, StartError> {
    let mut tries = if address.port() == 0 { MAX_BIND_ATTEMPTS } else { 1 };
    loop {
        tries -= 1;
        match bind_once(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && tries > 0 => {}
            done => return done.map_err(|error| StartError::Bind(address, error)),
        }
    }
}

fn bind_once(address: SocketAddr) -> io::Result<BoundSockets> {
    let listener = ParentOnly::open(|| TcpListener::bind(address))?;
    let bound = listener.local_addr()?;
    let udp = ParentOnly::open(|| UdpSocket::bind(bound))?;
    let _ = SockRef::from(&*udp).set_recv_buffer_size(RECEIVE_BUFFER); // up to the system's limit
    Ok(BoundSockets { udp, listener, address: bound })
}
