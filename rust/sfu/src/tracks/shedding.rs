//! Load shedding: the division of an overloaded shard's budget of work among its videos. Audio is never limited.
//!
//! Each video gets a *tier*. All videos that somebody watches reach a tier before any gets the next one, in the order of their priority and
//! age. Layers that nobody wants come last.
//!
//! | tier | subscribers get | the publisher is asked for |
//! |---|---|---|
//! | 0 | nothing | its minimum |
//! | 1 | the lowest layer | 250 kbit/s |
//! | 2 | the two lowest layers | 800 kbit/s |
//! | 3 | all layers | any bitrate |
//!
//! Simulcast layers above the tier are dropped on arrival, so pipes do not carry them either. The subscribers of a track rise in groups,
//! because a tier for a whole audience could be most of the shard's work.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use foldhash::HashMap;

use super::{ASSUMED_BITRATE, LAYER_FACTOR, LayerActivity, Section, Track, Tracks};
use crate::downtrack::{Downtrack, LayerPreference};
use crate::overload::WorkBudget;
use crate::packet::Packet;
use crate::peer::PeerId;

/// Tier of a video without any limit.
pub(crate) const FULL_TIER: u8 = 3;
const TIERS: usize = FULL_TIER as usize + 1;
/// Bitrate that a publisher is asked to keep to for a video of each tier, in bits per second. The last one only matters beside a lower one.
const TIER_BITRATES: [f64; TIERS] = [30e3, 250e3, 800e3, 4e6];
/// Number of groups into which the subscribers of a track are divided.
const GROUPS: u8 = 8;
const FULL_LEVEL: u8 = FULL_TIER * GROUPS;
/// Work of receiving a packet, relative to that of forwarding one.
const RECEIVE_WORK: f64 = 3.0;
/// Work of an audio track for each receiver, in packets per second.
const AUDIO_WORK: f64 = 50.0;
/// Frame rate and packet size in bits by which a video's packet rate is estimated. Each frame ends with a packet that is not full.
const FRAME_RATE: f64 = 30.0;
const PACKET_BITS: f64 = 9_600.0;
/// Work that is granted to video even beyond the budget, in packets per second. It takes about 0.3 % of a core, so audio would gain nothing.
const MIN_VIDEO_WORK: f64 = 600.0;
/// Factor of spare budget that a higher level needs, so that a video does not alternate while voices come and go.
const HEADROOM: f64 = 1.05;
/// Time within which a layer is expected to arrive again after its limit has ended.
const RESUME_TIME: Duration = Duration::from_secs(1);
/// Time without a packet after which a track causes no work.
const SILENT_AFTER: Duration = Duration::from_secs(5);

/// Limit of one video on an overloaded shard.
pub(super) struct VideoLimit {
    /// Number of steps granted, up to `FULL_LEVEL`. Each step raises one group of subscribers by one tier.
    level: u8,
    /// Highest bitrate of each tier since the overload began, in bits per second. The present bitrates would reflect the limit.
    bitrates: [f64; TIERS],
}

/// Work that one video causes at each level.
struct TrackDemand {
    source: Section,
    /// Highest priority among the subscribers.
    priority: u8,
    /// Highest tier that a subscriber or a pipe wants.
    wanted_tier: u8,
    /// Present level.
    level: u8,
    /// Work by level, in packets per second and ascending order.
    work: [f64; FULL_LEVEL as usize + 1],
}

impl Tracks {
    /// Return the work of all tracks in packets per second. `pipes` returns the number of pipes that carry a track.
    pub(crate) fn work(&mut self, pipes: impl Fn(Section) -> usize, now: Instant) -> f64 {
        let (audio, demands) = self.demands(pipes, now);
        audio + demands.iter().map(|demand| demand.work[usize::from(demand.level)]).sum::<f64>()
    }

    /// Divide a budget among the videos. Return the number of videos that are limited.
    pub(crate) fn shed(&mut self, budget: WorkBudget, pipes: impl Fn(Section) -> usize, now: Instant) -> usize {
        let (audio, mut demands) = self.demands(pipes, now);
        // Peer ids ascend, so older publishers come first.
        demands.sort_by_key(|demand| (Reverse(demand.priority), demand.source.peer, demand.source.mid));
        let levels = plan(budget, audio, &demands);
        for (demand, &level) in demands.iter().zip(&levels).filter(|&(demand, &level)| demand.level != level) {
            if let Some(limit) = self.by_source.get_mut(&demand.source).and_then(|track| track.limit.as_mut()) {
                limit.level = level;
            }
            self.apply_limit(demand.source, now);
        }
        self.is_behind = !budget.may_rise;
        levels.iter().filter(|&&level| level < FULL_LEVEL).count()
    }

    /// Forget what was measured during an overload. No video may be limited any more.
    pub(crate) fn end_shedding(&mut self) {
        self.by_source.values_mut().for_each(|track| track.limit = None);
        self.is_behind = false;
    }

    /// Return the bitrate that each publisher of a limited video is to keep to with all its videos, in bits per second.
    pub(crate) fn publisher_bitrates(&self) -> HashMap<PeerId, f64> {
        let local_videos = || self.by_source.iter().filter(|(_, track)| !track.is_piped && track.limit.is_some());
        let limited = local_videos().filter(|(_, track)| track.tier() < FULL_TIER);
        let mut bitrates: HashMap<PeerId, f64> = limited.map(|(source, _)| (source.peer, 0.0)).collect();
        for (source, track) in local_videos() {
            bitrates.entry(source.peer).and_modify(|sum| *sum += TIER_BITRATES[usize::from(track.tier())]);
        }
        bitrates
    }

    /// Return whether a packet belongs to a layer that is dropped on arrival.
    pub(crate) fn sheds(&mut self, packet: &Packet, now: Instant) -> bool {
        let Some(track) = self.by_source.get_mut(&packet.source) else { return false };
        let is_shed = track.sheds_layer(usize::from(packet.layer));
        if is_shed {
            track.shed_at = Some(now);
        }
        is_shed
    }

    /// Return the highest tier of a track that pipes get.
    pub(crate) fn piped_tier(&self, source: Section) -> u8 {
        let Some(track) = self.by_source.get(&source) else { return FULL_TIER };
        let keeps_all_layers = track.is_scalable() && track.tier() > 0;
        track.upstream_tier.unwrap_or(FULL_TIER).min(if keeps_all_layers { FULL_TIER } else { track.tier() })
    }

    /// Set the highest tier that the other end of a track's pipe sends.
    pub(super) fn set_upstream_tier(&mut self, source: Section, tier: u8, now: Instant) {
        let tier = (tier < FULL_TIER).then_some(tier);
        if std::mem::replace(&mut self.track(source).upstream_tier, tier) != tier {
            self.apply_limit(source, now);
        }
    }

    /// Stop forwarding the layers above a track's new limit at once, and have the subscribers' layers chosen again.
    fn apply_limit(&mut self, source: Section, now: Instant) {
        let Some(track) = self.by_source.get_mut(&source) else { return };
        track.limit_changed_at = Some(now);
        for index in 0..track.layers.len() {
            if track.sheds_layer(index) {
                track.layers[index].cache.clear();
            }
        }
        for section in &track.downtracks {
            let Some(downtrack) = self.downtracks.get_mut(section) else { continue };
            downtrack.is_started &= usize::from(downtrack.layer) < track.allowed_layers(downtrack);
            self.changed_subscribers.insert(section.peer);
        }
        self.changed_at.get_or_insert(now);
        self.limit_changes.push(source);
    }

    /// Return the work of all audio, and the demand of each video. A new video has none until its layers are measured and sorted.
    fn demands(&mut self, pipes: impl Fn(Section) -> usize, now: Instant) -> (f64, Vec<TrackDemand>) {
        let (mut audio, mut demands) = (0.0, Vec::new());
        for (&source, track) in &mut self.by_source {
            if track.is_audio {
                let receivers = if track.is_silent(now) { 0 } else { track.downtracks.len() + pipes(source) };
                audio += AUDIO_WORK * (RECEIVE_WORK + receivers as f64);
            } else if track.limit.is_some() || track.choices().any(|layer| layer.meter.rate(u8::MAX).is_some()) {
                let subscribers = track.downtracks.iter().filter_map(|section| self.downtracks.get(section)).collect();
                demands.push(track.demand(source, subscribers, pipes(source), now));
            }
        }
        (audio, demands)
    }
}

/// Choose the level of each video. `audio` is the work of all audio, and `demands` are in the order of their importance.
fn plan(budget: WorkBudget, audio: f64, demands: &[TrackDemand]) -> Vec<u8> {
    let (mut levels, mut video) = (vec![0; demands.len()], 0.0);
    let rounds = [true, false].into_iter().flat_map(|is_wanted| (1..=FULL_TIER).map(move |tier| (is_wanted, tier)));
    let mut is_exhausted = false;
    for (is_wanted, tier) in rounds {
        let mut has_refused = false;
        for (demand, level) in demands.iter().zip(&mut levels) {
            while (tier <= demand.wanted_tier) == is_wanted && *level / GROUPS + 1 == tier {
                let added = demand.work[usize::from(*level) + 1] - demand.work[usize::from(*level)];
                let total = audio + video + added;
                let fits = if *level < demand.level {
                    total <= budget.work
                } else {
                    budget.may_rise && total * HEADROOM <= budget.work
                };
                // A step without work only lets the publisher send more, or admits future subscribers.
                let is_free = added == 0.0 && (*level < demand.level || !level.is_multiple_of(GROUPS));
                if !(is_free || !is_exhausted && (fits || video + added <= MIN_VIDEO_WORK)) {
                    has_refused = true;
                    break;
                }
                (*level, video) = (*level + 1, video + added);
            }
        }
        is_exhausted |= has_refused;
    }
    levels
}

/// Return the tier of a group of subscribers at a level.
fn group_tier(level: u8, group: u8) -> u8 {
    (level + GROUPS - 1 - group) / GROUPS
}

fn group_of(downtrack: &Downtrack) -> u8 {
    (downtrack.position.unwrap_or(0) % usize::from(GROUPS)) as u8
}

/// Return the approximate number of packets per second of a video with this bitrate.
fn packet_rate(bitrate: f64) -> f64 {
    if bitrate > 0.0 { FRAME_RATE + bitrate / PACKET_BITS } else { 0.0 }
}

impl Track {
    /// Return the number of layers, from the lowest one, that a subscriber may receive. Without a limit, the number exceeds all layers.
    pub(super) fn allowed_layers(&self, downtrack: &Downtrack) -> usize {
        let tier = self.limit.as_ref().map_or(FULL_TIER, |limit| group_tier(limit.level, group_of(downtrack)));
        self.layers_of(tier.min(self.upstream_tier.unwrap_or(FULL_TIER)))
    }

    /// Return whether an overload is the reason why a subscriber does not get a layer.
    pub(super) fn withholds(&self, layer: u8, downtrack: &Downtrack, now: Instant) -> bool {
        usize::from(layer) >= self.allowed_layers(downtrack)
            || self.limit_changed_at.is_some_and(|at| now < at + RESUME_TIME)
    }

    /// Return whether a simulcast layer is dropped on arrival.
    pub(super) fn sheds_layer(&self, index: usize) -> bool {
        index >= self.layers_of(self.tier())
    }

    /// Return the highest tier that any subscriber may get from this shard.
    fn tier(&self) -> u8 {
        self.limit.as_ref().map_or(FULL_TIER, |limit| group_tier(limit.level, 0))
    }

    /// Return the number of layers up to the highest one of a tier.
    fn layers_of(&self, tier: u8) -> usize {
        match tier {
            0 => 0,
            FULL_TIER => usize::MAX,
            _ => self.unsent_layers() + usize::from(tier),
        }
    }

    /// Return the number of layers below the lowest one that the publisher has ever sent.
    fn unsent_layers(&self) -> usize {
        self.choices().position(|layer| layer.last_packet.is_some()).unwrap_or(0)
    }

    fn is_silent(&self, now: Instant) -> bool {
        let latest = self.layers.iter().map(|layer| layer.activity.last_packet).max().flatten().max(self.shed_at);
        latest.is_none_or(|at| now >= at + SILENT_AFTER)
    }

    /// Return the measured bitrate of the highest layer of each tier, in bits per second.
    fn tier_bitrates(&self) -> [f64; TIERS] {
        let bitrate = |(layer, index): (&LayerActivity, i32)| {
            let assumed = layer.last_packet.map_or(0.0, |_| ASSUMED_BITRATE * LAYER_FACTOR.powi(index));
            layer.meter.rate(u8::MAX).unwrap_or(assumed)
        };
        let adapts = self.has_congestion_control && !self.is_piped;
        std::array::from_fn(|tier| {
            let highest = self.choices().zip(0..).take(self.layers_of(tier as u8)).map(bitrate).fold(0.0, f64::max);
            if adapts && tier < usize::from(FULL_TIER) { highest.min(TIER_BITRATES[tier]) } else { highest }
        })
    }

    /// Update the bitrates of the track's limit, which is created if there is none, and return the work at each level.
    fn demand(&mut self, source: Section, subscribers: Vec<&Downtrack>, pipes: usize, now: Instant) -> TrackDemand {
        let (measured, is_silent, unsent_layers) = (self.tier_bitrates(), self.is_silent(now), self.unsent_layers());
        let streams = self.layers.iter().filter(|layer| layer.sender.is_some()).count();
        let limit = self.limit.get_or_insert(VideoLimit { level: FULL_LEVEL, bitrates: measured });
        limit.bitrates = std::array::from_fn(|tier| limit.bitrates[tier].max(measured[tier]));
        let sent = limit.bitrates.map(|bitrate| if is_silent { 0.0 } else { packet_rate(bitrate) });
        // With simulcast, the lower layers arrive beside the highest one.
        let received: [f64; TIERS] =
            std::array::from_fn(|tier| sent[tier] + sent[..tier].iter().take(streams).sum::<f64>());
        let mut counts = [[0.0; TIERS]; GROUPS as usize];
        let (mut priority, mut wanted_tier) = (0, 0);
        if pipes > 0 {
            (priority, wanted_tier) = (LayerPreference::default().priority, FULL_TIER);
        }
        for downtrack in subscribers {
            let layer = usize::from(downtrack.preference.spatial).saturating_sub(unsent_layers);
            let tier = (layer + 1).min(TIERS - 1);
            counts[usize::from(group_of(downtrack))][tier] += 1.0;
            (priority, wanted_tier) = (priority.max(downtrack.preference.priority), wanted_tier.max(tier as u8));
        }
        let work = std::array::from_fn(|level| {
            let tier = |group: u8| usize::from(group_tier(level as u8, group));
            let forwarded = (0..GROUPS).zip(&counts).flat_map(|(group, counts)| {
                counts.iter().enumerate().map(move |(wanted, count)| count * sent[wanted.min(tier(group))])
            });
            (RECEIVE_WORK + pipes as f64) * received[tier(0)] + forwarded.sum::<f64>()
        });
        TrackDemand { source, priority, wanted_tier, level: limit.level, work }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipe::piped_source;

    /// Return the tiers of cameras, each given by its wanted and its present tier. A camera's tiers cost 1,000, 3,000 and 9,000.
    fn tiers(work: f64, may_rise: bool, cameras: &[(u8, u8)]) -> Vec<u8> {
        let demand = |&(wanted_tier, tier): &(u8, u8)| TrackDemand {
            source: piped_source(1),
            priority: 0,
            wanted_tier,
            level: tier * GROUPS,
            work: std::array::from_fn(|level| [0.0, 1e3, 3e3, 9e3][usize::from(group_tier(level as u8, 0))]),
        };
        let levels = plan(WorkBudget { work, may_rise }, 2e3, &cameras.iter().map(demand).collect::<Vec<_>>());
        levels.into_iter().map(|level| group_tier(level, 0)).collect()
    }

    #[test]
    fn all_videos_fall_to_their_lowest_layer_before_one_is_paused_for_audio() {
        let expected = [(29e3, [3, 3, 3]), (17e3, [3, 2, 2]), (7e3, [2, 1, 1]), (4e3, [1, 1, 0]), (1e3, [0, 0, 0])];
        for (work, expected) in expected {
            assert_eq!(tiers(work, false, &[(3, 3); 3]), expected);
        }
    }

    #[test]
    fn layers_that_nobody_wants_are_shed_first() {
        assert_eq!(tiers(12e3, false, &[(0, 3), (1, 3), (3, 3)]), [0, 1, 3]);
    }

    #[test]
    fn video_rises_only_with_headroom_and_not_while_the_shard_is_behind() {
        assert_eq!(tiers(5e3, true, &[(3, 2)]), [2]);
        assert_eq!(tiers(5e3, true, &[(3, 1)]), [1]);
        assert_eq!(tiers(6e3, true, &[(3, 1)]), [2]);
        assert_eq!(tiers(60e3, false, &[(3, 1)]), [1]);
    }
}
