//! Gaps in an outgoing stream that come from the publisher's link or from a pipe.
//!
//! A receiver reports such gaps as loss, although they say nothing about its own link, and a lower bitrate would not close them.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::rtcp::ReceptionReport;

/// Maximum number of gaps, and of late packets, that are kept until the receiver's next report.
const MAX_ENTRIES: usize = 512;
/// Time after which a report is expected to count a late packet as received.
const REPORT_DELAY: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(crate) struct InheritedGaps {
    /// Sequence numbers that were left out, and that no report has covered yet, in ascending order.
    gaps: VecDeque<Range<u64>>,
    /// Sequence numbers and times of the packets that were sent into gaps.
    late: Vec<(u64, Instant)>,
    /// Highest sequence number and cumulative loss in the previous report.
    reported: Option<(u64, i32)>,
    /// First and highest sequence number that were sent.
    sent: Option<(u64, u64)>,
}

impl InheritedGaps {
    pub(crate) fn record_sent(&mut self, seq: u64, now: Instant) {
        let (_, highest) = self.sent.get_or_insert((seq, seq));
        if seq > *highest + 1 {
            if self.gaps.len() == MAX_ENTRIES {
                self.gaps.pop_front();
            }
            self.gaps.push_back(*highest + 1..seq);
        } else if seq < *highest && self.late.len() < MAX_ENTRIES {
            self.late.push((seq, now));
        }
        *highest = seq.max(*highest);
    }

    /// Return the share of the sent packets, from 0 to 1, that the receiver's own link has lost since the previous report.
    pub(crate) fn own_loss(&mut self, report: &ReceptionReport, now: Instant) -> f64 {
        let Some((first, newest)) = self.sent else { return report.lost };
        // aiortc reports the highest sequence number without its rollover counter.
        let highest = newest.saturating_sub((newest as u16).wrapping_sub(report.highest as u16).into());
        let (previous, lost_before) = self.reported.replace((highest, report.total_lost)).unwrap_or((first - 1, 0));
        let unsent = self.take_unsent(previous + 1..highest, now);
        if unsent == 0 {
            return report.lost;
        }
        // The cumulative number also covers the interval of a report that was lost.
        let lost = f64::from(report.total_lost - lost_before) - unsent as f64;
        (lost / (highest - previous - unsent) as f64).clamp(0.0, report.lost)
    }

    /// Return how many of these sequence numbers the receiver cannot have had, and forget the gaps up to their end.
    fn take_unsent(&mut self, numbers: Range<u64>, now: Instant) -> u64 {
        let overlap = |gap: &Range<u64>| gap.end.min(numbers.end).saturating_sub(gap.start.max(numbers.start));
        let left_out: u64 = self.gaps.iter().map(overlap).sum();
        let filled = self.late.iter().filter(|&&(seq, at)| numbers.contains(&seq) && now >= at + REPORT_DELAY).count();
        self.gaps.retain(|gap| gap.end > numbers.end);
        self.late.retain(|&(seq, _)| seq > numbers.end);
        left_out.saturating_sub(filled as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_packets_that_were_sent_count_as_lost() {
        let (mut gaps, start) = (InheritedGaps::default(), Instant::now());
        let mut own_loss = |sent: &[Range<u64>], highest, lost, total_lost| {
            sent.iter().cloned().flatten().for_each(|seq| gaps.record_sent(seq, start));
            gaps.own_loss(&ReceptionReport { ssrc: 1, lost, total_lost, highest, echo: None }, start + REPORT_DELAY)
        };
        assert_eq!(own_loss(&[65_001..65_051, 65_151..65_201], 65_200, 0.5, 100), 0.0);
        assert_eq!(own_loss(&[65_201..65_251, 65_551..65_601], 64, 0.775, 410), 0.1, "without a rollover counter");
        assert_eq!(
            own_loss(&[65_651..65_701, 65_601..65_651], 65_700, 0.2, 430),
            0.2,
            "a repaired gap excuses nothing"
        );
    }
}
