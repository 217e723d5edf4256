//! Timestamps and ages of the shared map's entries.
//!
//! Timestamps come from wall clocks, which may be wrong. Ages come from monotonic clocks and omit the time in transit, so an entry is
//! always at least as old as its age says. docs/internals/shared-map.md explains how ages correct timestamps from the future.

use crate::Time;

/// Lead over the wall clock from which a timestamp counts as being from the future, in microseconds.
const MAX_LEAD: u64 = 250_000;
/// Uncertainty of a comparison of two ages: milliseconds of rounding, and the milliseconds in which two clocks drift apart by one more.
const AGE_ERROR: (u64, u64) = (2, 1_000);
/// Greatest age that another member may report, in milliseconds (35 years).
const MAX_AGE: u64 = 1 << 40;

/// Reading of both clocks of a member.
#[derive(Debug, Clone, Copy)]
pub struct MapTime {
    /// Monotonic time, by the clock of [`crate::engine::ClockReading::now`].
    pub now: Time,
    /// Unix time in microseconds.
    pub unix_micros: u64,
}

/// Monotonic time at which an entry existed already, in milliseconds. Six bytes fit into the padding of a replica's slot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteTime([u8; 6]);

impl WriteTime {
    /// Return the time that lies `age` milliseconds later, by [`MapClock::millis`].
    pub(crate) fn after(self, age: u64) -> u64 {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.0);
        u64::from_le_bytes(bytes).saturating_add(age)
    }
}

/// Hybrid logical clock of a replica, which never follows a timestamp by more than [`MAX_LEAD`]. Call [`Self::set`] before each use.
#[derive(Debug, Default)]
pub(crate) struct MapClock {
    /// Monotonic time in milliseconds, plus [`MAX_AGE`].
    millis: u64,
    unix_micros: u64,
    /// Greatest timestamp so far that is not from the future.
    latest: u64,
    /// Value of `millis` when the wall clock last jumped ahead. The machine may have slept then, which stops the monotonic clock.
    awake_since: u64,
}

impl MapClock {
    pub(crate) fn set(&mut self, time: MapTime) {
        let millis = MAX_AGE + (time.now.seconds() * 1e3) as u64;
        let expected = self.unix_micros.saturating_add(millis.saturating_sub(self.millis).saturating_mul(1_000));
        if time.unix_micros.saturating_sub(expected) > MAX_LEAD {
            self.awake_since = millis;
        }
        (self.millis, self.unix_micros) = (millis, time.unix_micros);
        if self.is_from_future(self.latest, 0) {
            self.latest = 0;
        }
    }

    /// Return the monotonic time in milliseconds, from an arbitrary origin.
    pub(crate) fn millis(&self) -> u64 {
        self.millis
    }

    pub(crate) fn observe(&mut self, timestamp: u64) {
        if !self.is_from_future(timestamp, 0) {
            self.latest = self.latest.max(timestamp);
        }
    }

    /// Return the timestamp for a write of a new key.
    pub(crate) fn next_timestamp(&self) -> u64 {
        self.unix_micros.max(self.latest.saturating_add(1))
    }

    /// Return whether a timestamp was in the future `age` milliseconds ago.
    pub(crate) fn is_from_future(&self, timestamp: u64, age: u64) -> bool {
        timestamp.saturating_add(age.saturating_mul(1_000)).saturating_sub(self.unix_micros) > MAX_LEAD
    }

    /// Return the time that lies `age` milliseconds back.
    pub(crate) fn ago(&self, age: u64) -> WriteTime {
        let [bytes @ .., _, _] = (self.millis - age.min(MAX_AGE)).to_le_bytes();
        WriteTime(bytes)
    }

    /// Return the milliseconds since a write.
    pub(crate) fn age(&self, written: WriteTime) -> u64 {
        self.millis.saturating_sub(written.after(0))
    }

    /// Return the milliseconds by which a local write has followed an entry of the age `other`, or None unless that order is certain.
    pub(crate) fn delay_after(&self, written: WriteTime, other: u64) -> Option<u64> {
        let age = self.age(written);
        let is_exact = self.millis - age >= self.awake_since;
        other.min(MAX_AGE).checked_sub(age).filter(|delay| is_exact && *delay > AGE_ERROR.0 + age / AGE_ERROR.1)
    }
}

/// Return the lowest timestamp for a write that replaces an entry after `delay` milliseconds, or None if there is no later timestamp.
///
/// The delay orders rival successors of an entry from the future. Only half of the delay counts, so that the wall clock catches up.
pub(crate) fn timestamp_after(timestamp: u64, delay: u64) -> Option<u64> {
    timestamp.checked_add(1 + delay * 500)
}
