//! Limits of anonymous clients, which count by address because such a client can have any number of identities.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use foldhash::HashMap;

use crate::stats::{DropReason, Refusal};

/// Length of the period in which an address may use its bytes, in seconds.
const PERIOD_SECONDS: f64 = 3600.0;
/// Size of the IPv4, UDP and ChannelData headers, in bytes. They are charged, too, so that empty packets are not free.
const HEADER_BYTES: u64 = 32;
/// Number of addresses beyond which those without allocations are forgotten, the smallest users first. Each takes about 50 bytes.
const MAX_ADDRESSES: usize = 1 << 16;
/// Prefix 64:ff9b::/96, under which a translator in front of an IPv6-only server presents IPv4 clients (RFC 6052 § 2.1).
const TRANSLATED_IPV4: u128 = 0x64_ff9b << 64;

/// Limits for the anonymous clients of one address.
#[derive(Clone, Copy, Debug)]
pub struct AnonymousLimits {
    /// Maximum number of allocations.
    pub allocations: usize,
    /// Maximum size of the packets from and to the address in one hour, in bytes.
    pub bytes_per_hour: u64,
    /// Bits of the IPv6 prefix that counts as one address.
    pub ipv6_prefix: u8,
}

impl Default for AnonymousLimits {
    fn default() -> Self {
        Self { allocations: 1000, bytes_per_hour: 1 << 30, ipv6_prefix: 64 }
    }
}

/// Use of the server by one address.
struct Usage {
    allocations: usize,
    /// Bytes relayed in the current period.
    bytes: u64,
    /// Monotonic time at which the period ends, in seconds.
    period_end: f64,
}

/// Use of the server by the anonymous clients of each address. A period begins with the first allocation, and outlasts the last one.
#[derive(Default)]
pub(crate) struct Quotas {
    pub(crate) limits: AnonymousLimits,
    usage: HashMap<IpAddr, Usage>,
    /// Number of anonymous allocations.
    pub(crate) allocations: usize,
}

impl Quotas {
    /// Return the IPv4 address or IPv6 prefix that `address` counts for. The other methods take this key.
    pub(crate) fn key_of(&self, address: IpAddr) -> IpAddr {
        match address.to_canonical() {
            IpAddr::V6(ip) if ip.to_bits() >> 32 == TRANSLATED_IPV4 => Ipv4Addr::from_bits(ip.to_bits() as u32).into(),
            IpAddr::V6(ip) => {
                Ipv6Addr::from_bits(ip.to_bits() & !u128::MAX.unbounded_shr(self.limits.ipv6_prefix.into())).into()
            }
            ip => ip,
        }
    }

    pub(crate) fn is_exhausted(&self, key: IpAddr) -> bool {
        self.usage.get(&key).is_some_and(|usage| usage.bytes >= self.limits.bytes_per_hour)
    }

    /// Check whether an address may have one more allocation.
    pub(crate) fn admit(&self, key: IpAddr) -> Result<(), Refusal> {
        if self.is_exhausted(key) {
            Err(Refusal::AnonymousBytes)
        } else if self.usage.get(&key).map_or(0, |usage| usage.allocations) >= self.limits.allocations {
            Err(Refusal::AnonymousAllocations)
        } else {
            Ok(())
        }
    }

    pub(crate) fn add_allocation(&mut self, key: IpAddr, now: f64) {
        let unused = Usage { allocations: 0, bytes: 0, period_end: now + PERIOD_SECONDS };
        self.usage.entry(key).or_insert(unused).allocations += 1;
        self.allocations += 1;
    }

    pub(crate) fn remove_allocation(&mut self, key: IpAddr) {
        self.usage.entry(key).and_modify(|usage| usage.allocations -= 1);
        self.allocations -= 1;
    }

    /// Charge a packet to an address that has an allocation. The packet that reaches the limit still passes.
    pub(crate) fn charge(&mut self, key: IpAddr, payload: &[u8]) -> Result<(), DropReason> {
        let usage = self.usage.get_mut(&key).filter(|usage| usage.bytes < self.limits.bytes_per_hour);
        usage.ok_or(DropReason::AnonymousBytes)?.bytes += payload.len() as u64 + HEADER_BYTES;
        Ok(())
    }

    /// Return the addresses that have used up their bytes, each with the seconds until its next period.
    pub(crate) fn exhausted(&self, now: f64) -> Vec<(IpAddr, f64)> {
        let exhausted = self.usage.iter().filter(|(_, usage)| usage.bytes >= self.limits.bytes_per_hour);
        exhausted.map(|(&key, usage)| (key, (usage.period_end - now).max(0.0))).collect()
    }

    /// Begin the periods that are due, and forget the addresses that need no entry or exceed `MAX_ADDRESSES`.
    pub(crate) fn expire(&mut self, now: f64) {
        self.usage.retain(|_, usage| {
            if usage.period_end <= now {
                (usage.bytes, usage.period_end) = (0, now + PERIOD_SECONDS);
            }
            usage.allocations > 0 || usage.bytes > 0
        });
        if self.usage.len() > MAX_ADDRESSES {
            let idle = self.usage.iter().filter(|(_, usage)| usage.allocations == 0);
            let mut idle: Vec<_> = idle.map(|(&key, usage)| (usage.bytes, key)).collect();
            let half = idle.len() / 2; // not 0, because a server has fewer ports than MAX_ADDRESSES
            for (_, key) in &*idle.select_nth_unstable(half).0 {
                self.usage.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::{MAX_ADDRESSES, Quotas};

    #[test]
    fn full_table_forgets_the_smallest_users_without_allocations() {
        let mut quotas = Quotas::default();
        quotas.limits.bytes_per_hour = 1000;
        let key = |number: usize| IpAddr::from(Ipv4Addr::from_bits(number as u32));
        quotas.add_allocation(key(0), 0.0);
        for number in 1..=MAX_ADDRESSES {
            quotas.add_allocation(key(number), 0.0);
            quotas.charge(key(number), if number == 1 { &[0; 1000] } else { &[] }).unwrap();
            quotas.remove_allocation(key(number));
        }
        quotas.expire(1.0);
        assert_eq!(quotas.usage.len(), MAX_ADDRESSES / 2 + 1);
        assert!(quotas.is_exhausted(key(1)) && quotas.charge(key(0), &[]).is_ok());
    }
}
