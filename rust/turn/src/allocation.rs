//! One allocation, with its permissions and channels.

use std::net::{IpAddr, SocketAddr};

use turn_types::stun::message::TransactionId;

use crate::addresses::{Client, RelayedAddress};
use crate::credentials::User;

/// Maximum number of permissions, and of channels, of one allocation. A browser needs one for each candidate of its one peer.
const MAX_PEERS: usize = 256;
/// Time after its last refresh from which a permission may be replaced, in seconds (RFC 8656 § 9).
const PERMISSION_SECONDS: f64 = 300.0;
/// Time after its last refresh from which a channel may be replaced, in seconds (RFC 8656 § 12).
const CHANNEL_SECONDS: f64 = 600.0;

/// Name of an allocation that no later one of the same server has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AllocationId {
    pub(crate) port: u16,
    pub(crate) serial: u64,
}

/// Reason why a permission or a channel was not granted.
#[derive(Debug)]
pub(crate) enum PeerError {
    /// The channel or the peer is bound otherwise.
    Conflict,
    /// The allocation has `MAX_PEERS` entries that have not expired.
    Full,
}

struct Channel {
    number: u16,
    peer: SocketAddr,
    expiry: f64,
}

/// State that only the allocation of an anonymous client has.
pub(crate) struct Anonymous {
    /// Key of the client's address in `Quotas`.
    pub(crate) quota: IpAddr,
    /// Allocations that this one has sent to, the oldest first. Only they may send to it, as through a port-restricted NAT. A permission
    /// covers all allocations of a server, so any stranger could otherwise use up the client's bytes.
    pub(crate) peers: Vec<RelayedAddress>,
}

impl Anonymous {
    /// Accept the packets of a peer from now on. Beyond `MAX_PEERS`, the oldest peer loses its place until it is added again.
    pub(crate) fn add_peer(&mut self, peer: RelayedAddress) {
        if !self.peers.contains(&peer) {
            if self.peers.len() == MAX_PEERS {
                self.peers.remove(0);
            }
            self.peers.push(peer);
        }
    }
}

/// State of one allocation.
///
/// An expired permission or channel works until its place is needed. Some clients refresh too late (aioice renews a permission only with
/// its channel, after 500 s), and a closed relay has no strangers to keep out.
pub(crate) struct Allocation {
    pub(crate) id: AllocationId,
    pub(crate) client: Client,
    pub(crate) user: User,
    pub(crate) is_ipv6: bool,
    /// Transaction of the Allocate request, by which a retransmission is recognized.
    pub(crate) transaction: TransactionId,
    /// Monotonic time at which the allocation ends, in seconds.
    pub(crate) expiry: f64,
    /// State of the bandwidth limit.
    pub(crate) bandwidth_due: f64,
    pub(crate) anonymous: Option<Box<Anonymous>>,
    /// Permitted addresses with their expiry.
    permissions: Vec<(IpAddr, f64)>,
    channels: Vec<Channel>,
}

impl Allocation {
    /// Create an allocation that has expired until the caller sets `expiry`.
    pub(crate) fn new(id: AllocationId, client: Client, user: User, is_ipv6: bool, transaction: TransactionId) -> Self {
        let (anonymous, permissions, channels) = (None, Vec::new(), Vec::new());
        Self {
            id,
            client,
            user,
            is_ipv6,
            transaction,
            expiry: 0.0,
            bandwidth_due: 0.0,
            anonymous,
            permissions,
            channels,
        }
    }

    pub(crate) fn is_permitted(&self, peer: IpAddr) -> bool {
        self.permissions.iter().any(|&(permitted, _)| permitted == peer)
    }

    pub(crate) fn peer_of(&self, number: u16) -> Option<SocketAddr> {
        self.channels.iter().find(|channel| channel.number == number).map(|channel| channel.peer)
    }

    pub(crate) fn channel_of(&self, peer: SocketAddr) -> Option<u16> {
        self.channels.iter().find(|channel| channel.peer == peer).map(|channel| channel.number)
    }

    /// Install or refresh a permission.
    pub(crate) fn permit(&mut self, peer: IpAddr, now: f64) -> Result<(), PeerError> {
        let is_full = self.permissions.len() == MAX_PEERS;
        self.permissions.retain(|&(permitted, expiry)| permitted != peer && (expiry > now || !is_full));
        if self.permissions.len() == MAX_PEERS {
            return Err(PeerError::Full);
        }
        self.permissions.push((peer, now + PERMISSION_SECONDS));
        Ok(())
    }

    /// Bind or refresh a channel, together with the permission for its peer.
    pub(crate) fn bind(&mut self, number: u16, peer: SocketAddr, now: f64) -> Result<(), PeerError> {
        let conflicts = |channel: &Channel| (channel.number == number) != (channel.peer == peer);
        if self.channels.iter().any(|channel| channel.expiry > now && conflicts(channel)) {
            return Err(PeerError::Conflict);
        }
        self.permit(peer.ip(), now)?;
        let is_full = self.channels.len() == MAX_PEERS;
        self.channels
            .retain(|channel| channel.number != number && channel.peer != peer && (channel.expiry > now || !is_full));
        if self.channels.len() == MAX_PEERS {
            return Err(PeerError::Full);
        }
        self.channels.push(Channel { number, peer, expiry: now + CHANNEL_SECONDS });
        Ok(())
    }
}
