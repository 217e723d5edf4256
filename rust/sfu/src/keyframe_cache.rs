//! Cache of the packets since the latest key frame, for publishers that ignore key frame requests, such as OBS and FFmpeg.
//!
//! A new subscriber starts with the cached packets instead of waiting for the next key frame. `catch_up` brings it up to live.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::packet::Packet;
use crate::pipe_format::CachePolicy;

/// Maximum size of the caches of one track in bytes: ten seconds at 6 Mbit/s. Simulcast layers get equal shares.
pub(crate) const MAX_TRACK_BYTES: usize = 8 << 20;
/// Maximum size of all caches of a node in bytes.
const MAX_NODE_BYTES: usize = 256 << 20;
/// Time within which a key frame counts as the answer to a request.
const ANSWER_TIME: Duration = Duration::from_millis(300);
/// Number of answers in a row that show that a publisher follows requests. A single one may be a periodic key frame.
const CONVINCING_ANSWERS: u8 = 3;
/// Number of frames after a request without a key frame that show that a publisher ignores requests. Frames are counted instead of time,
/// because a muted camera or a still screen sends nothing.
const IGNORING_FRAMES: u32 = 45;

/// Number of bytes in all caches of a node.
#[derive(Clone, Default)]
pub(crate) struct CacheUsage(Arc<AtomicUsize>);

/// Packets of one layer since its latest key frame, and what is known about the publisher's reaction to key frame requests.
#[derive(Default)]
pub(crate) struct KeyframeCache {
    /// Packets in the order of their arrival. The first one starts a key frame.
    packets: Vec<Arc<Packet>>,
    /// Whether a limit was reached, so that `packets` contains only the key frame.
    is_truncated: bool,
    bytes: usize,
    usage: CacheUsage,
    /// Time of the first request since the latest key frame, and the number of frames since that request.
    unanswered: Option<(Instant, u32)>,
    /// Number of requests in a row that were answered in time.
    answers: u8,
    /// Whether the publisher has been found to ignore requests. None until its behaviour is known.
    ignores_requests: Option<bool>,
    /// Policy of the publisher's node if the track comes from a pipe. The policy replaces what this node observes.
    pub(crate) remote_policy: Option<CachePolicy>,
}

impl KeyframeCache {
    pub(crate) fn new(usage: &CacheUsage) -> Self {
        let mut cache = Self::default();
        cache.usage = usage.clone();
        cache
    }

    /// Record that a key frame was requested from the publisher.
    pub(crate) fn record_request(&mut self, now: Instant) {
        self.unanswered.get_or_insert((now, 0));
    }

    /// Learn from a video packet whether the publisher answers requests.
    pub(crate) fn observe(&mut self, packet: &Packet, now: Instant) {
        let Some((requested_at, frames)) = &mut self.unanswered else { return };
        *frames = frames.saturating_add(u32::from(packet.marker));
        if packet.starts_keyframe {
            self.answers = if now < *requested_at + ANSWER_TIME { self.answers.saturating_add(1) } else { 0 };
            self.unanswered = None;
            if self.answers >= CONVINCING_ANSWERS {
                self.ignores_requests = Some(false);
            }
        } else if *frames >= IGNORING_FRAMES {
            self.ignores_requests = Some(true);
        }
    }

    /// Return whether a packet belongs into the cache. Until their behaviour is known, publishers with congestion control (all browsers)
    /// are expected to answer requests, because they control their encoder.
    pub(crate) fn wants(&self, packet: &Packet) -> bool {
        match self.remote_policy {
            Some(policy) => policy != CachePolicy::Off,
            None => !packet.is_audio() && self.ignores_requests.unwrap_or(!packet.has_congestion_control),
        }
    }

    /// Return what other nodes are to do with a packet.
    pub(crate) fn policy(&self, packet: &Packet, now: Instant) -> CachePolicy {
        match (self.wants(packet), self.is_needed(now)) {
            (false, _) => CachePolicy::Off,
            (true, false) => CachePolicy::Keep,
            (true, true) => CachePolicy::Serve,
        }
    }

    /// Add a packet. Beyond `max_bytes` or the node's limit, keep only the key frame, which new subscribers see as a still picture.
    pub(crate) fn push(&mut self, packet: &Arc<Packet>, max_bytes: usize) {
        if !self.wants(packet) {
            return self.clear();
        }
        let keyframe = self.packets.first().map(|first| (first.seq, first.time));
        if packet.starts_keyframe && keyframe.is_none_or(|(_, time)| time != packet.time) {
            self.clear();
        } else if keyframe.is_none_or(|(seq, time)| packet.seq < seq || (self.is_truncated && packet.time != time)) {
            return;
        }
        let size = size_in_memory(packet);
        if self.bytes + size <= max_bytes && self.usage.0.load(Ordering::Relaxed) + size <= MAX_NODE_BYTES {
            self.packets.push(packet.clone());
            self.set_bytes(self.bytes + size);
        } else if let Some(time) = self.packets.first().map(|first| first.time).filter(|&time| time != packet.time) {
            self.packets.retain(|cached| cached.time == time);
            self.packets.shrink_to_fit();
            self.set_bytes(self.packets.iter().map(|cached| size_in_memory(cached)).sum());
            self.is_truncated = true;
        } else {
            self.clear(); // a part of a key frame is useless
        }
    }

    /// Return the packets that a new subscriber can start with, and whether the live packets continue them. Return None if there are no
    /// packets, or while the publisher may still answer a request.
    pub(crate) fn backlog(&self, now: Instant) -> Option<(&[Arc<Packet>], bool)> {
        (self.is_needed(now) && !self.packets.is_empty()).then(|| self.content())
    }

    /// Return the cached packets, and whether the live packets continue them.
    pub(crate) fn content(&self) -> (&[Arc<Packet>], bool) {
        (&self.packets, !self.is_truncated)
    }

    fn is_needed(&self, now: Instant) -> bool {
        if let Some(policy) = self.remote_policy {
            return policy == CachePolicy::Serve;
        }
        let is_overdue = self.unanswered.is_some_and(|(requested_at, _)| now >= requested_at + ANSWER_TIME);
        is_overdue || self.ignores_requests == Some(true)
    }

    /// Cache no packet after the present key frame, because the packets that continue it are missing.
    pub(crate) fn mark_truncated(&mut self) {
        self.is_truncated = !self.packets.is_empty();
    }

    /// Drop the cached packets after a loss that makes them undecodable. A lone key frame is still useful as a picture.
    pub(crate) fn record_gap(&mut self) {
        if !self.is_truncated {
            self.clear();
        }
    }

    /// Set the simulcast layer of the cached packets, after the layers of the track have been sorted.
    pub(crate) fn set_layer(&mut self, layer: u8) {
        self.packets.iter_mut().for_each(|packet| Arc::make_mut(packet).layer = layer);
    }

    pub(crate) fn clear(&mut self) {
        if !self.packets.is_empty() {
            (self.packets, self.is_truncated) = (Vec::new(), false);
            self.set_bytes(0);
        }
    }

    fn set_bytes(&mut self, bytes: usize) {
        self.usage.0.fetch_add(bytes, Ordering::Relaxed);
        self.usage.0.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
    }
}

impl Drop for KeyframeCache {
    fn drop(&mut self) {
        self.clear();
    }
}

fn size_in_memory(packet: &Packet) -> usize {
    size_of::<Packet>() + packet.payload.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Return a cache that was given a key frame and `deltas` further frames, each of one packet of 1 MiB.
    fn filled(usage: &CacheUsage, deltas: u32) -> KeyframeCache {
        let (mut cache, payload) = (KeyframeCache::new(usage), Arc::<[u8]>::from(vec![0; 1 << 20]));
        for number in 0..=deltas {
            let packet = Packet { payload: payload.clone(), ..Packet::frame(number, 3_000 * number, Instant::now()) };
            cache.push(&Arc::new(packet), MAX_TRACK_BYTES);
        }
        cache
    }

    #[test]
    fn key_frame_cache_keeps_only_the_key_frame_of_a_track_that_exceeds_its_size_limit() {
        let usage = CacheUsage::default();
        assert_eq!((filled(&usage, 6).packets.len(), filled(&usage, 9).packets.len()), (7, 1));
    }

    #[test]
    fn key_frame_caches_stay_within_the_nodes_memory_limit_and_release_their_bytes() {
        let usage = CacheUsage::default();
        let caches: Vec<KeyframeCache> = (0..50).map(|_| filled(&usage, 6)).collect();
        assert!((MAX_NODE_BYTES - MAX_TRACK_BYTES..=MAX_NODE_BYTES).contains(&usage.0.load(Ordering::Relaxed)));
        drop(caches);
        assert_eq!(usage.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn key_frames_of_a_browser_are_cached_only_after_it_ignores_a_key_frame_request() {
        let (mut cache, now) = (KeyframeCache::default(), Instant::now());
        let frame = |number| Packet { has_congestion_control: true, ..Packet::frame(number, 3_000 * number, now) };
        assert!(!cache.wants(&frame(0)));
        cache.record_request(now);
        (1..=IGNORING_FRAMES).for_each(|number| cache.observe(&frame(number), now));
        assert!(cache.wants(&frame(0)));
        for _ in 0..CONVINCING_ANSWERS {
            cache.record_request(now);
            cache.observe(&frame(0), now);
        }
        assert!(!cache.wants(&frame(0)));
    }
}
