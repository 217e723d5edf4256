//! Prefetching of the state that the audio packets of one stream touch.
//!
//! In 20 ms between two packets of a stream, the packets of other calls evict its state from the processor's cache. Forwarding then
//! follows dozens of pointers, and waits for the memory at each. The addresses rarely change, so a prefetcher remembers them, and
//! requests all at once when a packet arrives. Video needs no prefetcher, because the packets of a frame arrive together.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::ops::Range;
use std::time::{Duration, Instant};

use str0m::rtp::Ssrc;

use crate::packet::rtp_ssrc;

/// Size of a cache line in bytes.
const CACHE_LINE: usize = 64;
/// Age at which a working set is collected again, because tables move when they grow, and subscribers change.
const MAX_AGE: Duration = Duration::from_secs(1);
/// Size of the largest region that is prefetched, in bytes. A packet touches only a small part of a longer list.
const MAX_REGION_BYTES: usize = 2048;

/// Memory that a packet is expected to touch, as a list of cache lines.
///
/// The addresses are only hints, and are never dereferenced. An outdated or missing address costs time, but changes no result.
#[derive(Default)]
pub(crate) struct WorkingSet {
    lines: Vec<usize>,
}

/// Prefetcher for the packets of one audio stream.
pub(crate) struct Prefetcher {
    ssrc: Ssrc,
    expires_at: Instant,
    /// Addresses of cache lines in ascending order.
    lines: Box<[usize]>,
}

impl WorkingSet {
    /// Add a value or a slice, without the memory that it points to.
    pub(crate) fn add<T: ?Sized>(&mut self, value: &T) {
        let region = region_of(value);
        if (1..=MAX_REGION_BYTES).contains(&region.len()) {
            self.lines.extend(cache_lines(region));
        }
    }

    /// Add the key and the value of a table's entry. Return the value, or None if the table has no such entry.
    pub(crate) fn add_entry<'a, K: Eq + Hash, V>(
        &mut self,
        table: &'a HashMap<K, V, impl BuildHasher>,
        key: &K,
    ) -> Option<&'a V> {
        let (key, value) = table.get_key_value(key)?;
        self.add(key);
        self.add(value);
        Some(value)
    }
}

impl Prefetcher {
    pub(crate) fn new(ssrc: Ssrc, WorkingSet { mut lines }: WorkingSet, now: Instant) -> Self {
        lines.sort_unstable();
        lines.dedup();
        Self { ssrc, expires_at: now + MAX_AGE, lines: lines.as_slice().into() }
    }

    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        now >= self.expires_at
    }

    /// Start to load the publisher's `connection` and the working set into the cache, if a datagram is an RTP packet of the stream.
    pub(crate) fn prefetch<T>(&self, datagram: &[u8], connection: &T) {
        if rtp_ssrc(datagram) == Some(self.ssrc) {
            // The list itself is not in the cache either, and arrives while the connection is requested.
            cache_lines(region_of(&*self.lines)).for_each(prefetch_line);
            cache_lines(region_of(connection)).for_each(prefetch_line);
            self.lines.iter().copied().for_each(prefetch_line);
        }
    }
}

fn region_of<T: ?Sized>(value: &T) -> Range<usize> {
    let start = std::ptr::from_ref(value).addr();
    start..start + size_of_val(value)
}

/// Iterate over the addresses of the cache lines that a region overlaps.
fn cache_lines(region: Range<usize>) -> impl Iterator<Item = usize> {
    (region.start / CACHE_LINE..region.end.div_ceil(CACHE_LINE)).map(|line| line * CACHE_LINE)
}

#[cfg(target_arch = "x86_64")]
fn prefetch_line(address: usize) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 processor has the instruction, which accepts any address and never faults.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(std::ptr::without_provenance(address)) }
}

#[cfg(target_arch = "aarch64")]
fn prefetch_line(address: usize) {
    // SAFETY: the instruction accepts any address and never faults.
    unsafe { std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly, preserves_flags)) }
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn prefetch_line(_: usize) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_prefetched_with_every_cache_line_that_it_overlaps() {
        for (region, lines) in [(64..128, &[64][..]), (127..129, &[64, 128]), (70..200, &[64, 128, 192])] {
            assert_eq!(cache_lines(region).collect::<Vec<_>>(), lines);
        }
    }

    #[test]
    fn a_prefetcher_requests_each_line_once_and_leaves_out_empty_and_long_lists() {
        let (mut working_set, list) = (WorkingSet::default(), [0_u8; MAX_REGION_BYTES + 1]);
        for part in [&list[1_000..1_000], &list[100..200], &list[..150], &list] {
            working_set.add(part);
        }
        let prefetcher = Prefetcher::new(7.into(), working_set, Instant::now());
        assert_eq!(*prefetcher.lines, *cache_lines(region_of(&list[..200])).collect::<Vec<_>>());
    }
}
