//! Table of a server's allocations, with their ports and limits.

use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::net::IpAddr;

use foldhash::HashMap;
use turn_types::stun::message::TransactionId;

use crate::addresses::Client;
use crate::allocation::{Allocation, AllocationId};
use crate::credentials::{Digest, User};
use crate::stats::Refusal;

/// Lowest relayed port. Browsers refuse some lower ones, up to 10080.
const FIRST_PORT: u16 = 1 << 14;
const PORT_COUNT: u16 = u16::MAX - FIRST_PORT + 1;

/// Maximum numbers of allocations.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Limit for the server.
    pub total: usize,
    /// Limit for one IPv4 address or IPv6 /64, without its anonymous clients.
    pub per_address: usize,
    /// Limit for one participant of one room.
    pub per_participant: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { total: 10_000, per_address: 2_000, per_participant: 1_000 }
    }
}

/// Positive counts by key.
pub struct Counts<K>(HashMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(HashMap::default())
    }
}

impl<K: Eq + Hash> Counts<K> {
    /// Return the count of a key, or 0.
    pub fn get(&self, key: &K) -> usize {
        self.0.get(key).copied().unwrap_or(0)
    }

    /// Add one to the count of a key.
    pub fn increment(&mut self, key: K) {
        *self.0.entry(key).or_default() += 1;
    }

    /// Subtract one from the count of a key, and forget the key at 0.
    pub fn decrement(&mut self, key: K) {
        if let Entry::Occupied(mut entry) = self.0.entry(key) {
            *entry.get_mut() -= 1;
            if *entry.get() == 0 {
                entry.remove();
            }
        }
    }
}

/// Port that an Allocate request asks for (RFC 8656 § 7.2).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PortRequest {
    Any,
    /// Even port. The next port stays unused until all others have had their turn, which serves as its reservation.
    Even,
    /// Odd port whose predecessor belongs to the same participant.
    Reserved(u16),
}

/// Return the address that an allocation counts for in `Limits::per_address`. Anonymous clients must not displace their neighbours.
fn counted_host(client: &Client, user: &User) -> Option<IpAddr> {
    client.host().filter(|_| user.anonymous_address.is_none())
}

/// Allocations by relayed port and by client.
#[derive(Default)]
pub(crate) struct Allocations {
    pub(crate) limits: Limits,
    by_port: HashMap<u16, Allocation>,
    ports: HashMap<Client, u16>,
    per_address: Counts<IpAddr>,
    per_participant: Counts<Digest>,
    /// Offset of the next port to try. Ports are used in turn, so that late packets for an ended allocation reach no new one.
    cursor: u16,
    serial: u64,
}

impl Allocations {
    /// Create an empty table. `random` chooses the first port, so that a restarted server does not repeat its addresses.
    pub(crate) fn new(random: u16) -> Self {
        Self { cursor: random % PORT_COUNT, ..Self::default() }
    }

    pub(crate) fn at_port(&self, port: u16) -> Option<&Allocation> {
        self.by_port.get(&port)
    }

    pub(crate) fn of_client(&mut self, client: &Client) -> Option<&mut Allocation> {
        self.by_port.get_mut(self.ports.get(client)?)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Allocation> {
        self.by_port.values()
    }

    /// Add an allocation for a client that has none, if the limits allow it.
    pub(crate) fn insert(
        &mut self,
        client: Client,
        user: User,
        port: PortRequest,
        is_ipv6: bool,
        transaction: TransactionId,
    ) -> Result<&mut Allocation, Refusal> {
        let host = counted_host(&client, &user);
        if self.per_participant.get(&user.participant) >= self.limits.per_participant {
            return Err(Refusal::ParticipantLimit);
        } else if host.is_some_and(|host| self.per_address.get(&host) >= self.limits.per_address) {
            return Err(Refusal::AddressLimit);
        } else if self.by_port.len() >= self.limits.total {
            return Err(Refusal::TotalLimit);
        }
        let port = self.choose_port(port, &user).ok_or(Refusal::TotalLimit)?;
        self.per_participant.increment(user.participant);
        if let Some(host) = host {
            self.per_address.increment(host);
        }
        self.ports.insert(client, port);
        self.serial += 1;
        let id = AllocationId { port, serial: self.serial };
        Ok(self.by_port.entry(port).or_insert(Allocation::new(id, client, user, is_ipv6, transaction)))
    }

    pub(crate) fn remove(&mut self, client: &Client) -> Option<Allocation> {
        let allocation = self.by_port.remove(&self.ports.remove(client)?)?;
        self.per_participant.decrement(allocation.user.participant);
        if let Some(host) = counted_host(client, &allocation.user) {
            self.per_address.decrement(host);
        }
        Some(allocation)
    }

    fn choose_port(&mut self, request: PortRequest, user: &User) -> Option<u16> {
        let is_free = |port: u16| !self.by_port.contains_key(&port);
        if let PortRequest::Reserved(port) = request {
            let holder = self.by_port.get(&(port & !1))?;
            return (holder.user.participant == user.participant && is_free(port)).then_some(port);
        }
        let is_even = request == PortRequest::Even;
        let offset = (self.cursor..PORT_COUNT).chain(0..self.cursor).find(|offset| {
            let port = FIRST_PORT + offset;
            is_free(port) && (!is_even || (port.is_multiple_of(2) && is_free(port + 1)))
        })?;
        self.cursor = (offset + 1 + u16::from(is_even)) % PORT_COUNT;
        Some(FIRST_PORT + offset)
    }
}
