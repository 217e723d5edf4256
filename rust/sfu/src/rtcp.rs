//! RTCP (RFC 3550 § 6, RFC 4585): parsing of the feedback of receivers, sender reports for them, and feedback for publishers.

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const HEADER: usize = 4;
/// Size of a feedback message up to the payload in bytes: header, SSRC of its sender, SSRC of the media.
const FEEDBACK_HEADER: usize = 12;
const SENDER_REPORT: u8 = 200;
const RECEIVER_REPORT: u8 = 201;
const GOODBYE: u8 = 203;
const TRANSPORT_FEEDBACK: u8 = 205;
const PAYLOAD_FEEDBACK: u8 = 206;
// Feedback message types (FMT) of `TRANSPORT_FEEDBACK` packets.
const NACK: u8 = 1;
const TRANSPORT_WIDE: u8 = 15;
// Feedback message types (FMT) of `PAYLOAD_FEEDBACK` packets.
const PICTURE_LOSS: u8 = 1;
const FULL_INTRA: u8 = 4;
const APPLICATION: u8 = 15;
/// Seconds from the NTP epoch (1900) to the Unix epoch (1970).
const NTP_OFFSET: u64 = 2_208_988_800;
/// Unit of the receive deltas in transport-wide feedback, in microseconds. `REFERENCE_MICROS` is the unit of the reference time.
const TICK_MICROS: i64 = 250;
const REFERENCE_MICROS: i64 = 64_000;
/// Period after which the 24-bit reference time of transport-wide feedback wraps, in microseconds (12.4 days).
pub(crate) const CLOCK_PERIOD: i64 = REFERENCE_MICROS << 24;
/// Reference point that maps monotonic time to wall-clock time in sender reports. All streams share one mapping to stay in sync.
static START: LazyLock<(Instant, SystemTime)> = LazyLock::new(|| (Instant::now(), SystemTime::now()));
/// Maximum number of packets in one transport-wide feedback. Receivers send several a second, so a greater number is invalid.
const MAX_FEEDBACK_PACKETS: usize = 4_096;
/// Round-trip time beyond which a report counts as wrong. A rounding error that makes the time negative wraps around to such a value.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(10);
/// Size of a report block (RFC 3550 § 6.4.1) in bytes. `SENDER_INFO` is the size of the sender information in a sender report.
const REPORT_BLOCK: usize = 24;
const SENDER_INFO: usize = 20;
/// SSRC under which the engine sends NACKs. Part of the SRTCP nonce, so it must differ from str0m's, which are 0 and a random one.
const NACK_SENDER: u32 = 1;
/// Highest cumulative loss that a report block can state.
const MAX_TOTAL_LOST: u64 = (1 << 23) - 1;

/// One item of feedback from a peer.
#[derive(Debug, PartialEq)]
pub(crate) enum RtcpFeedbackItem {
    /// SSRC and sequence numbers of lost packets.
    Nack(u32, Vec<u16>),
    /// SSRC of a stream that its receiver cannot decode without a key frame (PLI or FIR).
    KeyframeRequest(u32),
    /// Transport-wide feedback: the first sequence number, then the arrival time of each packet from there on, or None for lost packets.
    /// Times are in microseconds by the receiver's clock, which wraps after `CLOCK_PERIOD`.
    TransportFeedback(u16, Vec<Option<i64>>),
    /// Reception statistics of one stream.
    Reception(ReceptionReport),
    /// The receiver's own bandwidth estimate in bits per second.
    Remb(f64),
    /// Sender report or BYE, which concerns the streams that the peer itself sends.
    SenderReport,
}

/// Report block about one stream (RFC 3550 § 6.4.1).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ReceptionReport {
    pub(crate) ssrc: u32,
    /// Share of packets lost since the previous report, from 0 to 1.
    pub(crate) lost: f64,
    /// Number of packets lost since the start. Duplicates can make the number negative.
    pub(crate) total_lost: i32,
    /// Extended highest sequence number received.
    pub(crate) highest: u32,
    /// Time of the latest sender report (LSR), and the time since its arrival (DLSR), in 1/65,536 s. None without a sender report.
    pub(crate) echo: Option<(u32, u32)>,
}

impl ReceptionReport {
    /// Return the round-trip time of a report that arrives now, or None if the report does not allow a plausible one.
    pub(crate) fn round_trip(&self, now: Instant) -> Option<Duration> {
        let (sent, delay) = self.echo?;
        Some(time_since(sent.wrapping_add(delay), now)).filter(|&time| time < MAX_ROUND_TRIP)
    }

    /// Return the age of the sender report that `round_trip` measures. While sender reports are lost, a receiver echoes an old one.
    pub(crate) fn echo_age(&self, now: Instant) -> Option<Duration> {
        self.echo.map(|(sent, _)| time_since(sent, now))
    }
}

/// Return the time since the middle 32 bits of an NTP timestamp, rounded to milliseconds so that the timestamps' truncation has no effect.
fn time_since(timestamp: u32, now: Instant) -> Duration {
    let units = ((ntp_time(now) >> 16) as u32).wrapping_sub(timestamp);
    Duration::from_millis((u64::from(units) * 1_000 + 32_768) >> 16)
}

/// Parse a compound RTCP packet, and call `handle` for each item. Stop at the first malformed part.
pub(crate) fn parse(mut bytes: &[u8], mut handle: impl FnMut(RtcpFeedbackItem)) {
    while let Some(&[first, kind, high, low]) = bytes.first_chunk::<HEADER>() {
        let length = HEADER * (1 + usize::from(u16::from_be_bytes([high, low])));
        let Some(report) = bytes.split_off(..length) else { return };
        let count = first & 0x1f;
        match (kind, count) {
            (SENDER_REPORT, _) => {
                handle(RtcpFeedbackItem::SenderReport);
                parse_report_blocks(report, 2 * HEADER + SENDER_INFO, count, &mut handle);
            }
            (GOODBYE, _) => handle(RtcpFeedbackItem::SenderReport),
            (RECEIVER_REPORT, _) => parse_report_blocks(report, 2 * HEADER, count, &mut handle),
            (TRANSPORT_FEEDBACK, NACK) => {
                let Some(ssrc) = u32_at(report, 8) else { continue };
                let mut lost = Vec::new();
                for pair in report[FEEDBACK_HEADER..].as_chunks::<4>().0 {
                    let number = u16::from_be_bytes([pair[0], pair[1]]);
                    let mask = u16::from_be_bytes([pair[2], pair[3]]);
                    lost.push(number);
                    lost.extend((0..16).filter(|bit| mask >> bit & 1 == 1).map(|bit| number.wrapping_add(bit + 1)));
                }
                handle(RtcpFeedbackItem::Nack(ssrc, lost));
            }
            (TRANSPORT_FEEDBACK, TRANSPORT_WIDE) => {
                if let Some((first, arrivals)) = parse_transport_feedback(report) {
                    handle(RtcpFeedbackItem::TransportFeedback(first, arrivals));
                }
            }
            (PAYLOAD_FEEDBACK, PICTURE_LOSS) => {
                if let Some(ssrc) = u32_at(report, 8) {
                    handle(RtcpFeedbackItem::KeyframeRequest(ssrc));
                }
            }
            (PAYLOAD_FEEDBACK, FULL_INTRA) => {
                for entry in report.get(FEEDBACK_HEADER..).unwrap_or_default().as_chunks::<8>().0 {
                    u32_at(entry, 0).into_iter().for_each(|ssrc| handle(RtcpFeedbackItem::KeyframeRequest(ssrc)));
                }
            }
            // draft-alvestrand-rmcat-remb-03 § 2.2
            (PAYLOAD_FEEDBACK, APPLICATION) => {
                if let Some([b'R', b'E', b'M', b'B', _, high, middle, low, ..]) = report.get(FEEDBACK_HEADER..) {
                    let mantissa = u32::from_be_bytes([0, high & 3, *middle, *low]);
                    handle(RtcpFeedbackItem::Remb(f64::from(mantissa) * f64::from(high >> 2).exp2()));
                }
            }
            _ => {}
        }
    }
}

/// Parse the report blocks that start at offset `at`.
fn parse_report_blocks(report: &[u8], at: usize, count: u8, handle: &mut impl FnMut(RtcpFeedbackItem)) {
    for block in report.get(at..).unwrap_or_default().as_chunks::<REPORT_BLOCK>().0.iter().take(usize::from(count)) {
        if let (Some(ssrc), Some(highest)) = (u32_at(block, 0), u32_at(block, 8)) {
            let sent = u32_at(block, 16).filter(|&sent| sent != 0);
            let echo = sent.zip(u32_at(block, 20));
            let lost = f64::from(block[4]) / 256.0;
            let total_lost = i32::from_be_bytes([block[5], block[6], block[7], 0]) >> 8;
            handle(RtcpFeedbackItem::Reception(ReceptionReport { ssrc, lost, total_lost, highest, echo }));
        }
    }
}

/// Return the NTP timestamp of an instant: seconds in the upper 32 bits, and their fraction in the lower ones.
fn ntp_time(now: Instant) -> u64 {
    let (then, wall_time) = *START;
    let since = wall_time.duration_since(UNIX_EPOCH).unwrap_or_default() + now.saturating_duration_since(then);
    ((since.as_secs() + NTP_OFFSET) << 32) | ((u64::from(since.subsec_nanos()) << 32) / 1_000_000_000)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn take_two(bytes: &mut &[u8]) -> Option<[u8; 2]> {
    bytes.split_off(..2)?.try_into().ok()
}

/// Parse transport-wide feedback (draft-holmer-rmcat-transport-wide-cc-extensions-01 § 3.1): chunks with the status of each packet, then
/// the time differences between arrived packets.
fn parse_transport_feedback(report: &[u8]) -> Option<(u16, Vec<Option<i64>>)> {
    let &[high, low, count_high, count_low, time_high, time, time_low, _] =
        report.get(FEEDBACK_HEADER..)?.first_chunk()?;
    let count = usize::from(u16::from_be_bytes([count_high, count_low]));
    let mut rest = &report[FEEDBACK_HEADER + 8..];
    if count > MAX_FEEDBACK_PACKETS {
        return None;
    }
    let mut statuses: Vec<u8> = Vec::with_capacity(count);
    while statuses.len() < count {
        let chunk = u16::from_be_bytes(take_two(&mut rest)?);
        match chunk >> 14 {
            0 | 1 => {
                let run = usize::from(chunk & 0x1fff).min(count - statuses.len());
                statuses.resize(statuses.len() + run, (chunk >> 13 & 3) as u8);
                if run == 0 {
                    return None; // an empty run would loop forever
                }
            }
            2 => statuses.extend((0..14).rev().map(|bit| (chunk >> bit & 1) as u8)),
            _ => statuses.extend((0..7).rev().map(|pair| (chunk >> (2 * pair) & 3) as u8)),
        }
    }
    statuses.truncate(count);
    let mut now = i64::from(u32::from_be_bytes([0, time_high, time, time_low])) * REFERENCE_MICROS;
    let mut arrivals = Vec::with_capacity(count);
    for status in statuses {
        let step = match status {
            1 => i64::from(*rest.split_off_first()?),
            2 => i64::from(i16::from_be_bytes(take_two(&mut rest)?)),
            _ => {
                arrivals.push(None);
                continue;
            }
        };
        now += step * TICK_MICROS;
        arrivals.push(Some(now));
    }
    Some((u16::from_be_bytes([high, low]), arrivals))
}

/// Return a generic NACK (RFC 4585 § 6.2.1) for these ascending sequence numbers, or None if there are none.
///
/// The NACK is no part of a compound packet, because FFmpeg reads it only alone.
pub(crate) fn nack(ssrc: u32, numbers: &[u16]) -> Option<Vec<u8>> {
    let mut entries: Vec<(u16, u16)> = Vec::new();
    for &number in numbers {
        match entries.last_mut() {
            Some((first, mask)) if (1..=16).contains(&number.wrapping_sub(*first)) => {
                *mask |= 1 << (number.wrapping_sub(*first) - 1);
            }
            _ => entries.push((number, 0)),
        }
    }
    let header = u32::from_be_bytes([0x80 | NACK, TRANSPORT_FEEDBACK, 0, 2]) + entries.len() as u32;
    let words = entries.iter().map(|&(first, mask)| u32::from(first) << 16 | u32::from(mask));
    (!numbers.is_empty())
        .then(|| [header, NACK_SENDER, ssrc].into_iter().chain(words).flat_map(u32::to_be_bytes).collect())
}

/// Return whether a datagram is an RTCP packet, by its packet type (RFC 5761 § 4).
pub(crate) fn is_rtcp(bytes: &[u8]) -> bool {
    matches!(bytes, [128..=191, 192..=223, ..])
}

/// Return whether a datagram begins with a receiver report. SRTCP does not encrypt the first header.
pub(crate) fn is_receiver_report(datagram: &[u8]) -> bool {
    matches!(datagram, [128..=191, RECEIVER_REPORT, ..])
}

/// Iterate over the parts of a compound packet, each with at least its header. Stop at the first incomplete part.
fn parts_mut(mut bytes: &mut [u8]) -> impl Iterator<Item = &mut [u8]> {
    std::iter::from_fn(move || {
        let &[_, _, high, low] = bytes.first_chunk::<HEADER>()?;
        bytes.split_off_mut(..HEADER * (1 + usize::from(u16::from_be_bytes([high, low]))))
    })
}

/// Set the SSRC of the media source (RFC 4585 § 6.1) in the transport-wide feedback of a compound packet.
pub(crate) fn address_transport_feedback(bytes: &mut [u8], ssrc: u32) {
    for part in parts_mut(bytes).filter(|part| (part[1], part[0] & 0x1f) == (TRANSPORT_FEEDBACK, TRANSPORT_WIDE)) {
        if let Some(media_source) = part.get_mut(2 * HEADER..FEEDBACK_HEADER) {
            media_source.copy_from_slice(&ssrc.to_be_bytes());
        }
    }
}

/// Replace the loss in the receiver reports of a compound packet. `loss_of` returns the recent share and the total for an SSRC.
pub(crate) fn replace_loss(bytes: &mut [u8], mut loss_of: impl FnMut(u32) -> Option<(f64, u64)>) {
    for report in parts_mut(bytes).filter(|part| part[1] == RECEIVER_REPORT) {
        let blocks = report.get_mut(2 * HEADER..).unwrap_or_default();
        for block in blocks.as_chunks_mut::<REPORT_BLOCK>().0 {
            if let Some((share, total)) = u32_at(block, 0).and_then(&mut loss_of) {
                block[4..8].copy_from_slice(&(total.min(MAX_TOTAL_LOST) as u32).to_be_bytes());
                block[4] = (256.0 * share) as u8;
            }
        }
    }
}

/// Return a sender report, which relates RTP time to wall-clock time, so that receivers can synchronise audio and video.
pub(crate) fn sender_report(ssrc: u32, time: u32, now: Instant, packets: u32, octets: u32) -> [u8; 28] {
    let ntp = ntp_time(now);
    let words =
        [u32::from_be_bytes([0x80, SENDER_REPORT, 0, 6]), ssrc, (ntp >> 32) as u32, ntp as u32, time, packets, octets];
    let mut report = [0; 28];
    for (bytes, word) in report.as_chunks_mut::<4>().0.iter_mut().zip(words) {
        *bytes = word.to_be_bytes();
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reports(bytes: &[u8]) -> Vec<RtcpFeedbackItem> {
        let mut reports = Vec::new();
        parse(bytes, |report| reports.push(report));
        reports
    }

    #[test]
    fn reports_nacks_and_key_frame_requests_are_parsed_from_a_compound_packet() {
        let mut bytes = vec![0x81, 201, 0, 7, 0, 0, 0, 9, 0, 0, 0, 7, 64, 0, 0, 1, 0, 1, 0, 2];
        bytes.extend([0; 12]);
        bytes.extend([0x81, 205, 0, 3, 0, 0, 0, 9, 0, 0, 0, 7, 0xff, 0xff, 0, 5]);
        bytes.extend([0x81, 206, 0, 2, 0, 0, 0, 9, 0, 0, 0, 7]);
        bytes.extend([0x84, 206, 0, 4, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 8, 1, 0, 0, 0]);
        let received = RtcpFeedbackItem::Reception(ReceptionReport {
            ssrc: 7,
            lost: 0.25,
            total_lost: 1,
            highest: 0x1_0002,
            echo: None,
        });
        let lost = RtcpFeedbackItem::Nack(7, vec![0xffff, 0, 2]);
        assert_eq!(
            reports(&bytes),
            [received, lost, RtcpFeedbackItem::KeyframeRequest(7), RtcpFeedbackItem::KeyframeRequest(8)]
        );
    }

    #[test]
    fn a_remb_estimate_is_parsed() {
        let mut bytes = vec![0x8f, 206, 0, 5, 0, 0, 0, 9, 0, 0, 0, 0];
        bytes.extend([b'R', b'E', b'M', b'B', 1, 3 << 2 | 1, 0x86, 0xa0, 0, 0, 0, 7]);
        assert_eq!(reports(&bytes), [RtcpFeedbackItem::Remb(800_000.0)]);
    }

    #[test]
    fn only_the_transport_feedback_of_a_compound_packet_is_readdressed() {
        let compound = |ssrc: u8| {
            let report = [0x80, 201, 0, 1, 0, 0, 0, 9];
            let nack = [0x81, 205, 0, 3, 0, 0, 0, 9, 0, 0, 0, 7, 0, 1, 0, 0];
            let too_short = [0x8f, 205, 0, 1, 0, 0, 0, 9];
            let remb = [0x8f, 206, 0, 3, 0, 0, 0, 9, 0, 0, 0, 0, b'R', b'E', b'M', b'B'];
            let padded_feedback = [0xaf, 205, 0, 5, 0, 0, 0, 9, 0, 0, 0, ssrc, 0, 1, 0, 1, 0, 0, 0, 0, 0x20, 1, 4, 1];
            let incomplete = [0x8f, 205, 0, 9, 0, 0, 0, 9, 0, 0, 0, 7];
            [&report[..], &nack, &too_short, &remb, &padded_feedback, &incomplete].concat()
        };
        let mut bytes = compound(7);
        address_transport_feedback(&mut bytes, 8);
        assert_eq!(bytes, compound(8));
    }

    #[test]
    fn transport_feedback_is_parsed_from_all_chunk_types() {
        let head = |length, count, reference| {
            vec![0x8f, 205, 0, length, 0, 0, 0, 9, 0, 0, 0, 7, 0, 250, 0, count, 0, 0, reference, 0]
        };
        let mut bytes = head(7, 6, 1);
        bytes.extend([0x20, 2, 0xc9, 0, 4, 4, 0xff, 0xfc, 8, 0, 0, 0]); // a run of two, then two-bit symbols with a negative difference
        let expected = vec![Some(65_000), Some(66_000), None, Some(65_000), Some(67_000), None];
        assert_eq!(reports(&bytes), [RtcpFeedbackItem::TransportFeedback(250, expected)]);
        let mut bytes = head(5, 2, 0);
        bytes.extend([0x90, 0, 4, 0]); // one-bit symbols
        assert_eq!(reports(&bytes), [RtcpFeedbackItem::TransportFeedback(250, vec![None, Some(1_000)])]);
    }

    #[test]
    fn rtcp_parsing_never_panics_on_arbitrary_bytes() {
        let mut noise: u32 = 7;
        for length in 0..2_000 {
            let mut bytes: Vec<u8> = (0..length % 200)
                .map(|_| {
                    noise = noise.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                    (noise >> 24) as u8
                })
                .collect();
            if let [first, kind, high, low, ..] = &mut bytes[..] {
                (*first, *kind) = ([0x81, 0x8f, 0x84][length % 3], 200 + (length / 3 % 7) as u8);
                (*high, *low) = (0, (length % 50) as u8);
            }
            reports(&bytes);
        }
    }
}
