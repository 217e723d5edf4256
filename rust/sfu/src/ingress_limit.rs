//! Limits on what one publisher sends to an overloaded shard: streams that are dropped before decryption, and a requested bitrate.
//!
//! One packet of a dropped stream is still decrypted each second. That keeps the SRTP rollover counter (RFC 3711 § 3.3.1) and the
//! publisher's ICE session up to date, and only an authentic packet can extend the dropping.

use std::time::{Duration, Instant};

use str0m::Rtc;
use str0m::bwe::Bitrate;
use str0m::rtp::Ssrc;

use crate::packet::rtp_ssrc;

/// Time for which the packets of a stream are dropped before the next one is decrypted.
const DROP_TIME: Duration = Duration::from_secs(1);
/// Maximum number of dropped streams of a peer, which are searched for each packet. Further streams are dropped after decryption.
const MAX_STREAMS: usize = 32;
/// Bitrate that is requested for audio beside the video, in bits per second.
const AUDIO_BITRATE: f64 = 100e3;
/// Bitrate that lifts a limit, in bits per second. A publisher keeps to the latest REMB for the rest of its connection.
const UNLIMITED_BITRATE: f64 = 1e9;
/// Number of times that the end of a limit is sent, because RTCP can be lost.
const RELEASES: u8 = 5;

#[derive(Default)]
pub(crate) struct IngressLimit {
    dropped: Vec<DroppedStream>,
    /// Number of REMB messages that remain to be sent to lift a limit.
    releases: u8,
    /// SSRC of the latest video packet, for REMB messages.
    video: Option<Ssrc>,
}

struct DroppedStream {
    ssrc: Ssrc,
    until: Instant,
}

impl IngressLimit {
    /// Return whether a datagram is an RTP packet of a dropped stream. The caller must have excluded RTCP.
    pub(crate) fn drops(&self, bytes: &[u8], now: Instant) -> bool {
        rtp_ssrc(bytes).is_some_and(|ssrc| self.dropped.iter().any(|stream| stream.ssrc == ssrc && now < stream.until))
    }

    /// Drop the following packets of a stream.
    pub(crate) fn drop_stream(&mut self, ssrc: Ssrc, rtc: &mut Rtc, now: Instant) {
        let mut api = rtc.direct_api();
        self.dropped.retain(|stream| stream.ssrc != ssrc && api.stream_rx(&stream.ssrc).is_some());
        if self.dropped.len() < MAX_STREAMS {
            self.dropped.push(DroppedStream { ssrc, until: now + DROP_TIME });
        }
        self.video = Some(ssrc);
    }

    /// Decrypt the next packet of each dropped stream, because its track's limit has changed.
    pub(crate) fn review(&mut self, now: Instant) {
        self.dropped.iter_mut().for_each(|stream| stream.until = now);
    }

    /// Record a video packet that is forwarded.
    pub(crate) fn record_forwarded(&mut self, ssrc: Ssrc) {
        self.video = Some(ssrc);
        self.dropped.retain(|stream| stream.ssrc != ssrc);
    }

    /// Return whether the publisher is being told a limit or its end, which another REMB would replace.
    pub(crate) fn sets_bitrate(&self) -> bool {
        self.releases > 0
    }

    /// Ask the publisher to keep its video to a bitrate in bits per second (REMB), or to no bitrate. Return whether another call with
    /// None has to follow.
    pub(crate) fn request_bitrate(&mut self, video: Option<f64>, rtc: &mut Rtc) -> bool {
        self.releases = if video.is_some() { RELEASES } else { self.releases.saturating_sub(1) };
        if let Some(ssrc) = self.video
            && let Some(stream) = rtc.direct_api().stream_rx(&ssrc)
        {
            stream.request_remb(Bitrate::from(video.map_or(UNLIMITED_BITRATE, |video| video + AUDIO_BITRATE)));
        }
        self.releases > 0
    }
}
