//! The audio packets that one receiver may request again (NACK, RFC 4585 § 6.2.1).
//!
//! Browsers have no RTX for audio, so a retransmission has the SSRC and sequence number of the original, and with them its SRTP nonce.
//! Encrypting any other content with that nonce would break the cipher. So the history keeps encrypted datagrams, and repeats them unchanged.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use foldhash::HashMap;

/// Maximum number of packets in the history: one second of five microphones.
const MAX_PACKETS: usize = 256;
/// Age beyond which a packet is not retransmitted, because no jitter buffer still waits for the packet.
const MAX_AGE: Duration = Duration::from_secs(1);
/// Maximum number of retransmissions of one packet.
const MAX_RESENDS: u8 = 3;
/// Minimum time between two retransmissions of a packet. libwebrtc may repeat a request with every packet that it receives.
const RESEND_INTERVAL: Duration = Duration::from_millis(50);
/// Number of sent bytes that pay for one retransmitted byte. The limit keeps retransmissions from worsening a congestion much.
const RESEND_COST: usize = 3;
/// Maximum credit for retransmissions, in sent bytes: enough for a burst of about 20 packets.
const MAX_CREDIT: usize = RESEND_COST * 4_096;
/// Time without a request after which the history is no longer worth its cost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// SSRC and sequence number of a packet.
type PacketId = (u32, u16);

/// Recent audio packets of all streams of one connection. A history exists only from the receiver's first request on, so that a link
/// without loss costs neither time nor memory.
pub(crate) struct AudioHistory {
    packets: HashMap<PacketId, SentAudio>,
    /// Keys of `packets`, oldest first.
    order: VecDeque<PacketId>,
    /// Packets that wait for their retransmission.
    pending: Vec<PacketId>,
    /// Sent bytes that have not paid for a retransmission yet.
    credit: usize,
    requested_at: Instant,
}

struct SentAudio {
    datagram: Box<[u8]>,
    /// Whether the packet contains a redundant copy of the previous one (RED).
    repeats_previous: bool,
    sent_at: Instant,
    resends: u8,
    /// Earliest time of the next retransmission.
    next_resend: Instant,
}

impl AudioHistory {
    pub(crate) fn new(now: Instant) -> Self {
        Self { packets: HashMap::default(), order: VecDeque::new(), pending: Vec::new(), credit: 0, requested_at: now }
    }

    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        now >= self.requested_at + IDLE_TIMEOUT
    }

    /// Keep an encrypted RTP packet that has just been sent.
    pub(crate) fn record(&mut self, datagram: &[u8], repeats_previous: bool, now: Instant) {
        let &[_, _, high, low, _, _, _, _, a, b, c, d, ..] = datagram else { return };
        let id = (u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([high, low]));
        while let Some(oldest) = self.order.front()
            && (self.order.len() == MAX_PACKETS || self.packets.get(oldest).is_none_or(|sent| sent.is_expired(now)))
        {
            self.packets.remove(oldest);
            self.order.pop_front();
        }
        let sent =
            SentAudio { datagram: datagram.into(), repeats_previous, sent_at: now, resends: 0, next_resend: now };
        self.packets.insert(id, sent);
        self.order.push_back(id);
        self.credit = MAX_CREDIT.min(self.credit + datagram.len());
    }

    /// Queue the retransmission of the packets that a NACK lists, as far as the limits allow.
    pub(crate) fn request(&mut self, ssrc: u32, numbers: &[u16], now: Instant) {
        self.requested_at = now;
        for (index, &number) in numbers.iter().enumerate().take(MAX_PACKETS) {
            // libwebrtc also requests packets that it has restored from the redundant copy in the next packet.
            let next = number.wrapping_add(1);
            let is_restored = numbers.get(index + 1) != Some(&next)
                && self.packets.get(&(ssrc, next)).is_some_and(|sent| sent.repeats_previous);
            let Some(sent) = self.packets.get_mut(&(ssrc, number)) else { continue };
            let cost = RESEND_COST * sent.datagram.len();
            if !is_restored && sent.may_resend(now) && cost <= self.credit {
                self.credit -= cost;
                (sent.resends, sent.next_resend) = (sent.resends + 1, now + RESEND_INTERVAL);
                self.pending.push((ssrc, number));
            }
        }
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Return the datagrams to retransmit now.
    pub(crate) fn take_pending(&mut self) -> impl Iterator<Item = &[u8]> {
        self.pending.drain(..).filter_map(|id| self.packets.get(&id)).map(|sent| &*sent.datagram)
    }
}

impl SentAudio {
    fn is_expired(&self, now: Instant) -> bool {
        now > self.sent_at + MAX_AGE
    }

    fn may_resend(&self, now: Instant) -> bool {
        self.resends < MAX_RESENDS && now >= self.next_resend && !self.is_expired(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SSRC: u32 = 7;

    fn record(history: &mut AudioHistory, numbers: impl Iterator<Item = u16>, is_red: bool, now: Instant) {
        for number in numbers {
            let datagram = [&[0x80, 111][..], &number.to_be_bytes(), &[0; 4], &SSRC.to_be_bytes(), &[0; 88]].concat();
            history.record(&datagram, is_red, now);
        }
    }

    fn request(history: &mut AudioHistory, numbers: &[u16], now: Instant) -> Vec<u16> {
        history.request(SSRC, numbers, now);
        history.take_pending().map(|datagram| u16::from_be_bytes([datagram[2], datagram[3]])).collect()
    }

    #[test]
    fn an_audio_packet_is_retransmitted_three_times_at_intervals_and_within_a_second() {
        let start = Instant::now();
        let mut history = AudioHistory::new(start);
        record(&mut history, 0..50, false, start);
        let times = (0..500)
            .step_by(20)
            .filter(|&millis| !request(&mut history, &[5, 5, 99], start + Duration::from_millis(millis)).is_empty());
        assert_eq!(times.collect::<Vec<_>>(), [0, 60, 120]);
        assert_eq!(request(&mut history, &[6], start + MAX_AGE), [6]);
        assert!(request(&mut history, &[7], start + 2 * MAX_AGE).is_empty());
    }

    #[test]
    fn audio_retransmissions_add_at_most_a_third_and_the_history_is_bounded() {
        let now = Instant::now();
        let mut history = AudioHistory::new(now);
        let resent = (0..900).map(|number| {
            record(&mut history, number..=number, false, now);
            request(&mut history, &[number], now).len()
        });
        assert_eq!(resent.sum::<usize>(), 300);
        assert_eq!(history.packets.len(), MAX_PACKETS);
        record(&mut history, 900..901, false, now + 2 * MAX_AGE);
        assert_eq!(history.packets.len(), 1);
    }

    #[test]
    fn an_audio_packet_whose_redundant_copy_has_arrived_is_not_retransmitted() {
        let now = Instant::now();
        let mut history = AudioHistory::new(now);
        record(&mut history, 0..50, true, now);
        assert_eq!(request(&mut history, &[3, 10, 11, 12], now), [10, 11]);
    }
}
