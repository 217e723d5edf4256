//! Settings of a driver, and the reasons why it may not start.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use palaver_durable::StorageError;
use palaver_gossip::engine::{AdmissionPolicy, EngineConfig, Tags};
use palaver_gossip::{AdmissionTicket, Error, KeyManager, NodeMetadata};

use crate::seeds::{Resolver, Seed};

/// Identity, addresses and behaviour of a node.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Settings of the engine.
    pub config: EngineConfig,
    /// Key pair of the node.
    pub keys: KeyManager,
    /// Display name.
    pub name: String,
    /// Region and zone of the node.
    pub metadata: NodeMetadata,
    /// Admission ticket, for clusters in which authorities admit members.
    pub ticket: Option<AdmissionTicket>,
    /// Directory for the reserved incarnation and the membership, or `None` to store nothing.
    pub state_dir: Option<PathBuf>,
    /// Address to listen at for UDP and TCP. With port 0, the system chooses one that is free for both.
    pub bind: SocketAddr,
    /// Address for other nodes, if it differs from `bind`.
    pub advertise: Option<SocketAddr>,
    /// Members to join through.
    pub seeds: Vec<Seed>,
    /// Resolver for the host names among the seeds.
    pub resolver: Resolver,
    /// Tags that the node starts with.
    pub tags: Tags,
    /// Room for messages in each lane of the application's queue, in units of [`palaver_gossip::engine::message_weight`].
    pub queue: usize,
    /// Time in seconds without a heartbeat of the application after which the node reports that it is draining.
    pub blocked_after: f64,
    /// Time in seconds that the application's event loop may be blocked before the node leaves the cluster. Infinity disables this limit.
    pub leave_after: f64,
}

/// Reason why a cluster node did not start. Its sockets and files are closed again.
#[derive(Debug)]
pub enum StartError {
    /// No admission rules are set, so anybody could join, and other machines can reach this address.
    Exposed(SocketAddr),
    /// The advertised address is a wildcard address or has port 0, so other nodes cannot connect to it.
    Unspecified(SocketAddr),
    /// The socket cannot be bound.
    Bind(SocketAddr, io::Error),
    /// The saved state cannot be read or written.
    Disk(StorageError),
    /// A setting is invalid.
    Refused(Error),
    /// The operating system failed to provide a thread, a poller, a pipe or random numbers.
    System(io::Error),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exposed(address) => write!(
                f,
                "{address} can be reached from other machines, and without admission rules anybody could join: set \
                 authorities (palaver cluster init) or allowed keys, or use a loopback address; nothing was bound"
            ),
            Self::Unspecified(address) => write!(
                f,
                "other nodes cannot connect to {address}: set the address to advertise, with its port; nothing was bound"
            ),
            Self::Bind(address, error) => write!(f, "cannot listen on {address}: {error}"),
            Self::Disk(failure) => write!(f, "{failure}"),
            Self::Refused(error) => write!(f, "{error}"),
            Self::System(error) => write!(f, "system error: {error}"),
        }
    }
}

impl std::error::Error for StartError {}

impl From<StorageError> for StartError {
    fn from(failure: StorageError) -> Self {
        Self::Disk(failure)
    }
}

impl From<Error> for StartError {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl Settings {
    /// Check all settings, and that the address is not exposed without admission rules.
    pub fn check(&self) -> Result<(), StartError> {
        self.config.check()?;
        for (what, got) in [("blocked_after", self.blocked_after), ("leave_after", self.leave_after)] {
            if got.is_nan() || got <= 0.0 {
                return Err(Error::NotPositive { what, got }.into());
            }
        }
        Error::check_capacity("queue", self.queue, Self::MAX_QUEUE)?;
        let address = self.advertise.unwrap_or(self.bind);
        if address.ip().is_unspecified() || (address.port() == 0 && self.advertise.is_some()) {
            return Err(StartError::Unspecified(address));
        }
        Self::check_exposure(&self.config.admission, self.bind)
    }

    /// Maximum value of `queue`. A full lane of large messages then takes 128 MiB.
    pub const MAX_QUEUE: usize = 1 << 16;

    pub(crate) fn check_exposure(admission: &AdmissionPolicy, bind: SocketAddr) -> Result<(), StartError> {
        let open = matches!(admission, AdmissionPolicy::Open { .. });
        if open && !bind.ip().is_loopback() { Err(StartError::Exposed(bind)) } else { Ok(()) }
    }
}
