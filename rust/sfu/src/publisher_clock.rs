//! The wall clock of a publisher, which relates its streams to each other.

use std::time::{Duration, Instant, SystemTime};

use str0m::rtp::rtcp::SenderInfo;

/// Maximum plausible time between capture and arrival of a packet. A greater difference means that the publisher has reset its clock.
const MAX_CAPTURE_DELAY: Duration = Duration::from_secs(5);

/// Mapping from the RTP times of all streams of one publisher to the node's clock.
///
/// Each stream has its own RTP clock, and sender reports relate it to one wall clock of the publisher (RFC 3550 § 6.4.1). The difference
/// between that clock and the node's is measured once, for all streams. So a delayed stream keeps its position relative to the others, and
/// receivers can synchronise them.
#[derive(Default)]
pub(crate) struct PublisherClock {
    /// Reference point for converting times: one moment, as the publisher's wall-clock time and as the node's monotonic time.
    anchor: Option<(SystemTime, Instant)>,
}

impl PublisherClock {
    /// Return when the content with this RTP time was captured, by the node's clock. `report` is the latest sender report of the stream;
    /// without one, the arrival time is used.
    pub(crate) fn captured_at(
        &mut self,
        time: u32,
        clock_rate: u32,
        arrived: Instant,
        report: Option<SenderInfo>,
    ) -> Instant {
        let captured = report.and_then(|report| {
            let since_report = time.wrapping_sub(report.rtp_time.numer() as u32).cast_signed();
            let distance = Duration::from_secs_f64(f64::from(since_report.unsigned_abs()) / f64::from(clock_rate));
            let wall_time = if since_report < 0 {
                report.ntp_time.checked_sub(distance)
            } else {
                report.ntp_time.checked_add(distance)
            }?;
            let (anchor_wall_time, anchor) = *self.anchor.get_or_insert((wall_time, arrived));
            match wall_time.duration_since(anchor_wall_time) {
                Ok(later) => anchor.checked_add(later),
                Err(earlier) => anchor.checked_sub(earlier.duration()),
            }
        });
        let is_plausible = |captured: &Instant| {
            captured.max(&arrived).saturating_duration_since(*captured.min(&arrived)) < MAX_CAPTURE_DELAY
        };
        captured.filter(is_plausible).unwrap_or(arrived)
    }
}
