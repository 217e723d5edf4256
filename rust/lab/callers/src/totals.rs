//! Total results of all clients since the last report.

use std::fmt;
use std::time::Duration;

/// Interval of latency samples: every n-th packet.
const SAMPLE: u64 = 16;

#[derive(Default)]
pub(crate) struct Totals {
    /// Video packets sent.
    pub(crate) sent: u64,
    pub(crate) received: u64,
    /// Audio packets received. The expected number depends on the server, which may forward only the loudest speakers.
    pub(crate) audio_received: u64,
    /// Size of all sent and of all received datagrams in bytes, with the headers of IPv4 and UDP.
    pub(crate) bytes_up: usize,
    pub(crate) bytes_down: usize,
    latencies: Vec<Duration>,
}

impl Totals {
    pub(crate) fn arrived(&mut self, is_voice: bool, took: Duration) {
        *(if is_voice { &mut self.audio_received } else { &mut self.received }) += 1;
        if (self.received + self.audio_received).is_multiple_of(SAMPLE) {
            self.latencies.push(took);
        }
    }

    /// Return the 99th percentile of the latency.
    fn latency_p99(&self) -> Duration {
        let mut latencies = self.latencies.clone();
        let rank = latencies.len() * 99 / 100;
        if latencies.is_empty() { Duration::ZERO } else { *latencies.select_nth_unstable(rank).1 }
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sent, received, audio_received, bytes_up, bytes_down, .. } = self;
        write!(
            formatter,
            "sent={sent} got={received} voices={audio_received} bytes_up={bytes_up} bytes_down={bytes_down} p99={:.6}",
            self.latency_p99().as_secs_f64()
        )
    }
}
