//! Measurement of how far a shard's thread is behind, for the SFU's overload control.
//!
//! The measure is the wall time for which work waits, so a thread under a CPU quota is judged like one with a slow core.

use std::time::{Duration, Instant};

use palaver_datagrams::DatagramSocket;
use palaver_sfu::{LOAD_SAMPLE_INTERVAL, LoadSample};

use crate::busy_time::BusyTime;

/// Source of the `LoadSample`s of one reactor.
pub(crate) struct LoadMonitor {
    sampled_at: Instant,
    /// Total busy time at `sampled_at`.
    busy_time: Duration,
    /// Latest value of each socket's drop counter, which wraps around.
    drop_counters: Vec<u32>,
    /// Number of datagrams that the kernel has dropped at all sockets.
    pub(crate) socket_drops: u64,
    /// End of the latest turn that has left no datagram in a socket.
    sockets_empty_at: Instant,
    /// End of the latest turn that has left no other work.
    queues_empty_at: Instant,
}

impl LoadMonitor {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            sampled_at: now,
            busy_time: Duration::ZERO,
            drop_counters: Vec::new(),
            socket_drops: 0,
            sockets_empty_at: now,
            queues_empty_at: now,
        }
    }

    /// Finish a turn, and return a sample if one is due. `readable` tells for each socket whether datagrams are left, and
    /// `has_queued_work` whether packets are left to send, or to take from other shards or from TCP connections.
    pub(crate) fn end_turn(
        &mut self,
        sockets: &[DatagramSocket],
        readable: &[bool],
        has_queued_work: bool,
        busy_time: &BusyTime,
        now: Instant,
    ) -> Option<LoadSample> {
        if !readable.contains(&true) {
            self.sockets_empty_at = now;
        }
        if !has_queued_work {
            self.queues_empty_at = now;
        }
        let elapsed = now.saturating_duration_since(self.sampled_at);
        if elapsed < LOAD_SAMPLE_INTERVAL {
            return None;
        }
        let mut delay = Duration::ZERO;
        if self.sockets_empty_at <= self.sampled_at {
            // Only the kernel's arrival times show whether a backlog shrinks.
            let unread = sockets.iter().zip(readable).filter(|&(_, &is_readable)| is_readable);
            delay =
                unread.filter_map(|(socket, _)| socket.queueing_delay()).max().unwrap_or(now - self.sockets_empty_at);
        }
        if self.queues_empty_at <= self.sampled_at {
            delay = delay.max(now - self.queues_empty_at);
        }
        let (busy_before, drops_before) = (self.busy_time, self.socket_drops);
        (self.sampled_at, self.busy_time) = (now, busy_time.total());
        self.drop_counters.resize(sockets.len(), 0);
        for (socket, counter) in sockets.iter().zip(&mut self.drop_counters) {
            let before = std::mem::replace(counter, socket.drops().unwrap_or(*counter));
            self.socket_drops += u64::from(counter.wrapping_sub(before));
        }
        let busy = self.busy_time.saturating_sub(busy_before).div_duration_f64(elapsed).min(1.0);
        Some(LoadSample { delay, has_lost_input: self.socket_drops > drops_before, busy })
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::{Ipv4Addr, UdpSocket};

    use palaver_datagrams::Inbox;

    use super::*;
    use crate::sockets;

    #[test]
    fn thread_is_behind_only_if_no_turn_of_a_sample_has_finished_its_work() {
        let start = Instant::now();
        let mut monitor = LoadMonitor::new(start);
        let turns = [(50, false, None), (2_000, true, Some(0)), (2_050, true, None), (2_100, true, Some(2_050))];
        for (millis, has_queued_work, delay) in turns {
            let now = start + Duration::from_millis(millis);
            let sample = monitor.end_turn(&[], &[], has_queued_work, &BusyTime::default(), now);
            assert_eq!(sample.map(|sample| sample.delay), delay.map(Duration::from_millis));
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn overflowing_socket_shows_its_drops_and_the_age_of_its_datagrams() -> io::Result<()> {
        let udp = sockets::open(&[Ipv4Addr::LOCALHOST.into()], &[], 0, 1)?.remove(0).udp;
        socket2::SockRef::from(&udp[0].socket).set_recv_buffer_size(4096)?;
        let (client, start, mut inbox) = (UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?, Instant::now(), Inbox::default());
        for _ in 0..100 {
            client.send_to(&[0; 1000], udp[0].bound())?;
        }
        udp[0].receive(&mut inbox)?;
        let (mut monitor, later) = (LoadMonitor::new(start), start + Duration::from_secs(3600));
        let sample = monitor.end_turn(&udp, &[true], false, &BusyTime::default(), later).expect("a sample is due");
        assert!(sample.has_lost_input && sample.delay <= start.elapsed());
        assert_eq!(monitor.socket_drops as usize, 100 - inbox.iter().len());
        Ok(())
    }
}
