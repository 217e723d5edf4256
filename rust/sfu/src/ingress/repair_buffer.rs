//! Repair of one incoming RTP stream: the missing packets, the requests for them, and the video that waits behind them.
//!
//! Video is held until an earlier gap has been repaired. No decoder could use that video sooner, and receivers then see neither loss nor
//! reordering, however small their own windows are. Audio is never held.
//!
//! A key frame needs no earlier packet, but decoders that continue there skip the frames before it. So a key frame shortens the wait
//! to the time in which a repair is likely.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use crate::rtp_rewriter::REORDER_WINDOW;

/// Shortest time for which a packet is requested. On a long route, the time is `WINDOW_ROUND_TRIPS` round trips.
const WINDOW: Duration = Duration::from_secs(1);
const WINDOW_ROUND_TRIPS: u32 = 4;
/// Longest time for which video waits behind a gap. That allows five retransmissions at a round trip of 100 ms.
const MAX_HOLD: Duration = Duration::from_millis(600);
/// Number of round trips for which a key frame waits behind a gap, once the sender has retransmitted any packet. That allows three requests.
const KEYFRAME_ROUND_TRIPS: u32 = 3;
/// Time after a failed repair in which no video is held. Some senders never retransmit the packets of higher temporal layers.
const DISTRUST_TIME: Duration = Duration::from_secs(5);
/// Time for which a packet that is not requested may still arrive out of order.
const REORDER_TIME: Duration = Duration::from_millis(100);
/// Assumed time from a request to its retransmission, and the limits of the measured time.
const FIRST_REPAIR_TIME: Duration = Duration::from_millis(100);
const MIN_REPAIR_TIME: Duration = Duration::from_millis(20);
const MAX_REPAIR_TIME: Duration = Duration::from_millis(750);
/// Number of requests for a packet that follow each other quickly. Further ones are `SLOW_INTERVAL` apart or more.
const QUICK_REQUESTS: u8 = 8;
const SLOW_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of requests for an audio packet. Later retransmissions would miss every jitter buffer.
const MAX_AUDIO_REQUESTS: u8 = 2;
/// Number of arrived packets that pay for one request. Retransmissions thus add at most half to the traffic of a congested link.
const REQUEST_COST: u32 = 2;
const MAX_CREDIT: u32 = REORDER_WINDOW as u32 * REQUEST_COST;
/// Longest time between two NACKs to an encoder with few frames.
const MAX_NACK_SPACING: Duration = Duration::from_millis(200);

/// Numbers of packets that have and have not arrived at their first transmission. A missing packet counts once its fate is known.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct PacketCounts {
    pub(super) arrived: u64,
    pub(super) lost: u64,
}

/// Facts about an arriving packet.
#[derive(Clone, Copy, Default)]
pub(super) struct Arrival {
    /// Extended sequence number.
    pub(super) seq: u64,
    /// Whether the packet has come by RTX, and whether any packet of its stream has.
    pub(super) is_rtx: bool,
    pub(super) has_rtx: bool,
    /// Whether the packet has a redundant copy of the previous one (RED), which therefore needs no request.
    pub(super) repeats_previous: bool,
}

struct MissingPacket {
    seq: u64,
    noticed_at: Instant,
    expires_at: Instant,
    requests: u8,
    /// Time of the next request, or `expires_at` if none follows.
    due: Instant,
}

/// Buffer for packets of type `T`. The caller must call `poll` at `deadline`. At most `REORDER_WINDOW` packets are missing or held.
pub(super) struct RepairBuffer<T> {
    pub(super) counts: PacketCounts,
    pub(super) deadline: Option<Instant>,
    /// Round-trip time of the connection by RTCP, or zero if it is unknown.
    pub(super) round_trip: Duration,
    /// Whether a repair of video has failed since the latest key frame. The caller resets the flag.
    pub(super) needs_keyframe: bool,
    /// Highest sequence number, or None at the start and after `interrupt`.
    pub(super) newest: Option<u64>,
    pub(super) is_video: bool,
    has_nack: bool,
    /// Missing packets in ascending order.
    missing: VecDeque<MissingPacket>,
    held: BTreeMap<u64, T>,
    /// Highest sequence number that has left `held`. No video waits for earlier gaps.
    released: u64,
    /// Sequence number at which the latest key frame behind a gap starts.
    keyframe: u64,
    /// Time of the latest repair before `keyframe`. After a dropout, a sender spreads its retransmissions over many round trips.
    progress_at: Option<Instant>,
    /// Time that the latest repair took.
    last_repair: Option<Duration>,
    failed_at: Option<Instant>,
    repair_time: Duration,
    credit: u32,
    pub(super) pacer: NackPacer,
}

/// Limit of two NACKs for three frames. Without recorded frames, there is no limit.
///
/// FFmpeg reads one datagram for each frame that it writes. Further ones pile up in its socket, until all requests come too late.
#[derive(Default)]
pub(super) struct NackPacer {
    frame_at: Option<Instant>,
    /// Average time between NACKs.
    spacing: Duration,
    /// Earliest time of the next NACK.
    next: Option<Instant>,
}

impl NackPacer {
    pub(super) fn record_frame(&mut self, now: Instant) {
        if let Some(previous) = self.frame_at.replace(now) {
            self.spacing = (7 * self.spacing + MAX_NACK_SPACING.min((now - previous) * 3 / 2)) / 8;
        }
    }

    /// Record a NACK. After a pause, a second one may follow at once.
    fn record_nack(&mut self, now: Instant) {
        self.next = Some(self.next.map_or(now, |next| now.max(next + self.spacing)));
    }
}

impl<T> RepairBuffer<T> {
    pub(super) fn new(is_video: bool, has_nack: bool) -> Self {
        Self {
            counts: PacketCounts::default(),
            deadline: None,
            round_trip: Duration::ZERO,
            needs_keyframe: false,
            newest: None,
            is_video,
            has_nack,
            missing: VecDeque::new(),
            held: BTreeMap::new(),
            released: 0,
            keyframe: 0,
            progress_at: None,
            last_repair: None,
            failed_at: None,
            repair_time: FIRST_REPAIR_TIME,
            credit: MAX_CREDIT,
            pacer: NackPacer::default(),
        }
    }

    /// Add an authentic packet that is no duplicate, and append the packets that can be forwarded now to `ready`.
    pub(super) fn push(&mut self, packet: T, arrival: Arrival, ready: &mut Vec<T>, now: Instant) {
        match self.newest {
            Some(newest) if arrival.seq <= newest => self.record_late(arrival, now),
            _ => self.record_newest(arrival, now),
        }
        if self.missing.is_empty() && self.held.is_empty() {
            return ready.push(packet);
        }
        self.held.insert(arrival.seq, packet);
        self.release(ready, now);
    }

    /// Add a packet in place of a lost one, as if that had been retransmitted. Do nothing beyond the limit for requests.
    pub(super) fn push_substitute(&mut self, packet: T, seq: u64, ready: &mut Vec<T>, now: Instant) {
        if let Some(credit) = self.credit.checked_sub(REQUEST_COST) {
            self.credit = credit;
            self.push(packet, Arrival { seq, is_rtx: true, ..Arrival::default() }, ready, now);
        }
    }

    fn record_newest(&mut self, arrival: Arrival, now: Instant) {
        let Arrival { seq, .. } = arrival;
        let expected = self.newest.replace(seq).map_or(seq, |newest| newest + 1);
        self.count(arrival.is_rtx);
        while let Some(oldest) = self.missing.front().map(|oldest| oldest.seq)
            && oldest + REORDER_WINDOW <= seq
        {
            self.missing.pop_front();
            self.give_up(oldest, 1, now);
        }
        if seq - expected >= REORDER_WINDOW {
            return self.give_up(seq - 1, seq - expected, now);
        }
        for lost in expected..seq {
            let is_requested = self.has_nack && !(arrival.repeats_previous && lost + 1 == seq);
            let window = if is_requested { WINDOW.max(WINDOW_ROUND_TRIPS * self.repair_time) } else { REORDER_TIME };
            let due = if is_requested { now } else { now + window };
            self.missing.push_back(MissingPacket {
                seq: lost,
                noticed_at: now,
                expires_at: now + window,
                requests: 0,
                due,
            });
            self.deadline = Some(now);
        }
    }

    fn record_late(&mut self, arrival: Arrival, now: Instant) {
        let Some(missing) = self.position(arrival.seq).and_then(|index| self.missing.remove(index)) else { return };
        let waited = now - missing.noticed_at;
        // Without RTX, only its time tells a retransmission from a packet that was overtaken.
        let is_repair = arrival.is_rtx || (!arrival.has_rtx && missing.requests > 0 && 2 * waited >= self.round_trip);
        self.count(is_repair);
        if is_repair {
            // A long wait may include lost requests and retransmissions, so the estimate rises more slowly than it falls.
            let weight = if waited < self.repair_time { 2 } else { 16 };
            let average = (self.repair_time * (weight - 1) + waited) / weight;
            self.repair_time = average.clamp(MIN_REPAIR_TIME, MAX_REPAIR_TIME);
            self.last_repair = Some(waited);
            if arrival.seq < self.keyframe {
                self.progress_at = Some(now);
            }
        }
    }

    fn count(&mut self, was_lost: bool) {
        self.counts.lost += u64::from(was_lost);
        self.counts.arrived += u64::from(!was_lost);
        self.credit = MAX_CREDIT.min(self.credit + u32::from(!was_lost));
    }

    /// Count packets up to the sequence number `last` as lost for good.
    fn give_up(&mut self, last: u64, count: u64, now: Instant) {
        self.counts.lost += count;
        if self.is_video && last >= self.keyframe {
            (self.needs_keyframe, self.failed_at, self.deadline) = (true, Some(now), Some(now));
        }
    }

    /// Return the first gap behind which video waits.
    fn blocking_gap(&self, now: Instant) -> Option<&MissingPacket> {
        let holds = self.is_video && self.failed_at.is_none_or(|at| now >= at + DISTRUST_TIME);
        let overdue = self.missing.partition_point(|gap| gap.seq < self.released || now >= self.hold_end(gap));
        self.missing.get(overdue).filter(|_| holds)
    }

    /// Return the time until which video waits behind a gap.
    fn hold_end(&self, gap: &MissingPacket) -> Instant {
        let limit = gap.noticed_at + MAX_HOLD;
        if gap.seq >= self.keyframe {
            return limit;
        }
        let round_trip = self.repair_time.max(self.round_trip);
        let patience = if self.last_repair.is_some() { KEYFRAME_ROUND_TRIPS * round_trip } else { round_trip * 3 / 2 };
        limit.min(self.progress_at.map_or(gap.noticed_at, |at| at.max(gap.noticed_at)) + patience)
    }

    /// Return whether the route is known to be so short that a repair after `MAX_HOLD` is unlikely.
    fn is_route_short(&self) -> bool {
        let round_trip = if self.round_trip.is_zero() { self.last_repair } else { Some(self.round_trip) };
        round_trip.is_some_and(|time| WINDOW_ROUND_TRIPS * time <= MAX_HOLD)
    }

    fn release(&mut self, ready: &mut Vec<T>, now: Instant) {
        let (start, end) = (self.released, self.blocking_gap(now).map_or(u64::MAX, |gap| gap.seq));
        while let Some(first) = self.held.first_entry().filter(|first| *first.key() < end) {
            self.released = self.released.max(*first.key());
            ready.push(first.remove());
        }
        let needed = self.missing.get(self.missing.partition_point(|gap| gap.seq < start.max(self.keyframe)));
        if needed.is_some_and(|gap| gap.seq < self.released && now >= gap.noticed_at + MAX_HOLD)
            && self.is_route_short()
        {
            (self.needs_keyframe, self.deadline) = (true, Some(now));
        }
    }

    /// Give up expired packets, and append the video that has waited long enough to `ready`. Return the packets to request now.
    pub(super) fn poll(&mut self, ready: &mut Vec<T>, now: Instant) -> Vec<u16> {
        let (mut missing, mut requests) = (std::mem::take(&mut self.missing), Vec::new());
        missing.retain_mut(|packet| {
            if now >= packet.expires_at {
                self.give_up(packet.seq, 1, now);
            } else if now >= packet.due && Some(now) >= self.pacer.next && self.schedule_request(packet, now) {
                requests.push(packet.seq as u16);
            }
            now < packet.expires_at
        });
        self.missing = missing;
        if !requests.is_empty() {
            self.pacer.record_nack(now);
        }
        self.release(ready, now);
        let hold_ends = self.blocking_gap(now).map(|gap| self.hold_end(gap));
        let next_nack = self.pacer.next.unwrap_or(now);
        self.deadline =
            self.missing.iter().map(|packet| packet.due.max(next_nack).min(packet.expires_at)).chain(hold_ends).min();
        requests
    }

    /// Set the time of the following request for a packet whose request is due. Return whether the due one is to be sent.
    fn schedule_request(&mut self, packet: &mut MissingPacket, now: Instant) -> bool {
        // A recorder also wants the frames before a key frame.
        let is_useful = if self.is_video {
            packet.seq >= self.keyframe || now < packet.noticed_at + MAX_HOLD
        } else {
            packet.requests < MAX_AUDIO_REQUESTS
        };
        let is_sent = is_useful && self.credit >= REQUEST_COST;
        if is_sent {
            self.credit -= REQUEST_COST;
            packet.requests += 1;
        }
        // After one failure, waiting for the result of each further request would take long enough for a visible freeze.
        let interval = match packet.requests {
            0 | 1 => self.repair_time * 9 / 8,
            2..QUICK_REQUESTS => self.repair_time * 9 / 16,
            _ => self.repair_time.max(SLOW_INTERVAL),
        };
        packet.due = if is_useful { packet.expires_at.min(now + interval) } else { packet.expires_at };
        is_sent
    }

    fn position(&self, seq: u64) -> Option<usize> {
        self.missing.binary_search_by_key(&seq, |missing| missing.seq).ok()
    }

    pub(super) fn is_missing(&self, seq: u64) -> bool {
        self.position(seq).is_some()
    }

    /// Return whether a packet before the arriving one with this sequence number is missing.
    pub(super) fn has_gap_before(&self, seq: u64) -> bool {
        self.newest.is_some_and(|newest| seq > newest + 1) || self.missing.front().is_some_and(|gap| gap.seq < seq)
    }

    /// Record the arrival of the start of a key frame, from which decoders can continue without the earlier packets.
    pub(super) fn record_keyframe(&mut self, seq: u64, now: Instant) {
        (self.keyframe, self.deadline) = (self.keyframe.max(seq), Some(now));
    }

    /// Forget all gaps, and accept any next sequence number, because the node itself drops the following packets.
    pub(super) fn interrupt(&mut self) {
        self.missing.clear();
        self.held.clear();
        (self.newest, self.deadline, self.needs_keyframe) = (None, None, false);
    }
}

impl PacketCounts {
    /// Return the counts since `earlier`, and set `earlier` to the present counts.
    pub(super) fn since(self, earlier: &mut Self) -> Self {
        let earlier = std::mem::replace(earlier, self);
        Self { arrived: self.arrived - earlier.arrived, lost: self.lost - earlier.lost }
    }

    /// Return the share of lost packets, from 0 to 1.
    pub(super) fn loss(self) -> f64 {
        self.lost as f64 / (self.arrived + self.lost).max(1) as f64
    }
}

impl std::iter::Sum for PacketCounts {
    fn sum<I: Iterator<Item = Self>>(counts: I) -> Self {
        counts
            .fold(Self::default(), |sum, next| Self { arrived: sum.arrived + next.arrived, lost: sum.lost + next.lost })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(buffer: &mut RepairBuffer<u64>, numbers: impl IntoIterator<Item = u64>, now: Instant) -> Vec<u64> {
        let mut ready = Vec::new();
        for seq in numbers {
            buffer.push(seq, Arrival { seq, ..Arrival::default() }, &mut ready, now);
        }
        ready
    }

    #[test]
    fn video_waits_for_a_gap_and_only_a_retransmitted_packet_counts_as_lost() {
        let (mut buffer, now) = (RepairBuffer::new(true, true), Instant::now());
        buffer.round_trip = FIRST_REPAIR_TIME;
        assert_eq!(push(&mut buffer, [1, 3, 5], now), [1]);
        assert_eq!(buffer.poll(&mut Vec::new(), now), [2, 4]);
        assert_eq!(push(&mut buffer, [2], now + FIRST_REPAIR_TIME / 4), [2, 3]);
        assert_eq!(push(&mut buffer, [4], now + FIRST_REPAIR_TIME), [4, 5]);
        assert_eq!(buffer.counts, PacketCounts { arrived: 4, lost: 1 });
    }

    #[test]
    fn a_failed_repair_needs_a_key_frame_unless_one_has_followed() {
        for keyframe in [1, 3] {
            let (mut buffer, now, mut ready) = (RepairBuffer::new(true, true), Instant::now(), Vec::new());
            push(&mut buffer, [1, 3], now);
            buffer.poll(&mut ready, now + MAX_HOLD);
            assert_eq!((&ready[..], buffer.needs_keyframe), (&[3][..], false));
            buffer.record_keyframe(keyframe, now + MAX_HOLD);
            buffer.poll(&mut ready, now + WINDOW);
            assert_eq!((buffer.needs_keyframe, buffer.deadline), (keyframe == 1, None));
        }
    }

    #[test]
    fn memory_and_requests_are_bounded_for_any_gaps() {
        let (mut random, mut now) = (fastrand::Rng::with_seed(1), Instant::now());
        for largest_step in [2, 30, 3_000] {
            let (mut buffer, mut seq, mut ready, mut requests) = (RepairBuffer::new(true, true), 0, Vec::new(), 0);
            for _ in 0..3_000 {
                seq += random.u64(1..=largest_step);
                now += Duration::from_micros(random.u64(..500));
                ready.extend(push(&mut buffer, [seq], now));
                requests += buffer.poll(&mut ready, now).len() as u32;
                assert!(buffer.missing.len() + buffer.held.len() <= REORDER_WINDOW as usize);
                assert!(buffer.deadline.is_none_or(|deadline| deadline > now));
            }
            buffer.poll(&mut ready, now + WINDOW);
            assert!(ready.len() == 3_000 && ready.is_sorted() && requests * REQUEST_COST <= MAX_CREDIT + 3_000);
        }
    }
}
