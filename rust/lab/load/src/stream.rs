//! Non-blocking connection, with or without TLS.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use mio::net::TcpStream;
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use socket2::{Domain, Protocol, Socket, Type};

use crate::plan::Tls;
use crate::verifier::Verifier;

/// Receive buffer of a slow reader in bytes. The kernel doubles the value, and has a minimum.
const SMALL_BUFFER: usize = 4096;

/// TLS configuration for all connections of a run.
#[derive(Clone)]
pub(crate) struct Trust {
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
}

impl Trust {
    pub(crate) fn new(tls: &Tls) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        // System certificate stores can contain certificates that rustls rejects. The valid ones are sufficient.
        let (taken, _) =
            roots.add_parsable_certificates(tls.roots.iter().map(|der| CertificateDer::from(der.as_slice())));
        if taken == 0 {
            return Err("no certificate to trust was found".into());
        }
        #[expect(deprecated, reason = "a post-quantum key exchange would change the measured cost of a handshake")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let name = name_of(&tls.name)?;
        let verified = tls.verified.as_ref().map(|der| (name.clone(), CertificateDer::from(der.clone())));
        let verifier = Verifier::new(roots, provider.clone(), verified).map_err(|error| error.to_string())?;
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        if !tls.resumes {
            config.resumption = Resumption::disabled();
        }
        Ok(Self { config: Arc::new(config), name })
    }

    /// Return the same configuration for a server with another name.
    pub(crate) fn named(&self, name: &str) -> Result<Self, String> {
        Ok(Self { config: self.config.clone(), name: name_of(name)? })
    }
}

fn name_of(name: &str) -> Result<ServerName<'static>, String> {
    ServerName::try_from(name.to_owned()).map_err(|_| format!("{name} is no name that a certificate could have"))
}

pub(crate) struct Stream {
    pub(crate) tcp: TcpStream,
    /// TLS state, or None for an unencrypted connection.
    tls: Option<Box<ClientConnection>>,
}

impl Stream {
    /// Start to connect.
    pub(crate) fn open(
        address: SocketAddr,
        source: Option<IpAddr>,
        small: bool,
        trust: Option<&Trust>,
    ) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        if small {
            socket.set_recv_buffer_size(SMALL_BUFFER)?;
        }
        if let Some(source) = source {
            // Allows reusing the ports of connections closed within the last minute (TIME_WAIT).
            socket.set_reuse_address(true)?;
            socket.bind(&SocketAddr::new(source, 0).into())?;
        }
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(rustix::io::Errno::INPROGRESS.raw_os_error()) => {
                return Err(error);
            }
            _ => {}
        }
        let tls = trust.map(|trust| ClientConnection::new(trust.config.clone(), trust.name.clone()));
        let tls = tls.transpose().map_err(io::Error::other)?;
        Ok(Self { tcp: TcpStream::from_std(socket.into()), tls: tls.map(Box::new) })
    }

    /// Read available data. Also return whether that was all (epoll(7): a short read of a stream has drained it).
    pub(crate) fn read(&mut self, into: &mut [u8]) -> io::Result<(usize, bool)> {
        let Some(tls) = &mut self.tls else {
            return self.tcp.read(into).map(|count| (count, count < into.len()));
        };
        loop {
            match tls.reader().read(into) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                done => return done.map(|count| (count, false)),
            }
            if tls.read_tls(&mut self.tcp)? == 0 {
                return Ok((0, true));
            }
            tls.process_new_packets().map_err(io::Error::other)?;
            push(&mut self.tcp, tls)?;
        }
    }

    /// Write as much as possible without blocking.
    pub(crate) fn write(&mut self, from: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.tcp.write(from) };
        push(&mut self.tcp, tls)?;
        let count = tls.writer().write(from)?;
        push(&mut self.tcp, tls)?;
        if count == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(count) }
    }

    /// Write pending TLS records, including those of the handshake.
    pub(crate) fn push(&mut self) -> io::Result<()> {
        self.tls.as_mut().map_or(Ok(()), |tls| push(&mut self.tcp, tls))
    }
}

fn push(tcp: &mut TcpStream, tls: &mut ClientConnection) -> io::Result<()> {
    while tls.wants_write() {
        match tls.write_tls(tcp) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
