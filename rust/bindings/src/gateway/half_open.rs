//! Limits for sockets with an unfinished handshake, which count together whether the native core or Python has them.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use pyo3::prelude::*;

/// Prefix of 96 bits behind which NAT64 puts IPv4 addresses (RFC 6052 § 2.1).
const TRANSLATED_IPV4: Ipv6Addr = Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0, 0);

/// Numbers of half-open sockets, in total and by address, with their limits.
#[pyclass(module = "palaver.core")]
#[derive(Default)]
pub(crate) struct HalfOpenCounts {
    ipv6_prefix: u32,
    #[pyo3(get, set)]
    max_total: usize,
    #[pyo3(get, set)]
    max_per_address: usize,
    #[pyo3(get)]
    total: usize,
    per_address: HashMap<IpAddr, usize>,
}

impl HalfOpenCounts {
    pub(crate) fn admit(&mut self, address: IpAddr, is_proxy: bool) -> bool {
        let is_admitted = self.total < self.max_total && (is_proxy || self.count(address) < self.max_per_address);
        if is_admitted {
            self.total += 1;
            *self.per_address.entry(self.key(address)).or_default() += 1;
        }
        is_admitted
    }

    pub(crate) fn release(&mut self, address: IpAddr) {
        if let Entry::Occupied(mut count) = self.per_address.entry(self.key(address)) {
            self.total -= 1;
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }

    fn count(&self, address: IpAddr) -> usize {
        self.per_address.get(&self.key(address)).copied().unwrap_or(0)
    }

    /// Return the address under which a client counts, like `limit_key` in `palaver/settings/addresses.py`.
    fn key(&self, address: IpAddr) -> IpAddr {
        match address.to_canonical() {
            IpAddr::V6(v6) if network(address, 96) == TRANSLATED_IPV4 => Ipv4Addr::from(v6.to_bits() as u32).into(),
            IpAddr::V6(_) => network(address, self.ipv6_prefix),
            v4 => v4,
        }
    }
}

#[pymethods]
impl HalfOpenCounts {
    #[new]
    fn new(ipv6_prefix: u32, max_total: usize, max_per_address: usize) -> Self {
        Self { ipv6_prefix, max_total, max_per_address, ..Self::default() }
    }

    #[pyo3(name = "admit", signature = (address, is_proxy, /))]
    fn admit_text(&mut self, address: &str, is_proxy: bool) -> bool {
        self.admit(parse(address), is_proxy)
    }

    #[pyo3(name = "release", signature = (address, /))]
    fn release_text(&mut self, address: &str) {
        self.release(parse(address));
    }

    #[pyo3(name = "count", signature = (address, /))]
    fn count_text(&self, address: &str) -> usize {
        self.count(parse(address))
    }
}

/// Return the first address of the network with a prefix of `bits` that contains `address`.
pub(crate) fn network(address: IpAddr, bits: u32) -> IpAddr {
    match address {
        IpAddr::V4(v4) => Ipv4Addr::from(v4.to_bits() & !u32::MAX.unbounded_shr(bits)).into(),
        IpAddr::V6(v6) => Ipv6Addr::from(v6.to_bits() & !u128::MAX.unbounded_shr(bits)).into(),
    }
}

/// Parse an IP address without its zone. All peers without a valid address count as one.
fn parse(address: &str) -> IpAddr {
    address.split('%').next().and_then(|host| host.parse().ok()).unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}
