//! Downtrack: the subscription of one SDP media section to a published track (its source). Switches layers at key frames.
//!
//! A layer is a stream of its own (simulcast), or a spatial layer within one VP9 or AV1 stream (SVC). With K-SVC, only key pictures connect the
//! spatial layers, and a subscriber receives no lower layer between them, so that a switch in either direction needs a key frame.

use crate::dependencies::ForwardedLayers;
use crate::descriptor::SpatialFrame;
use crate::packet::Packet;
use crate::tracks::Section;

/// Number of times that a subscription may start with cached packets: once at its beginning, and once more if the receiver has lost them.
const CACHED_STARTS: u8 = 2;

/// Highest quality that a subscriber wants from a source, and its priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LayerPreference {
    /// Highest simulcast or spatial layer; 0 is the lowest.
    pub spatial: u8,
    /// Highest temporal layer.
    pub temporal: u8,
    /// Priority of the video when bandwidth is scarce. Greater values come first.
    pub priority: u8,
}

/// Reason why a subscriber receives its present layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayerSelectionReason {
    /// The layer is the best one that the subscriber wants or the source has.
    Requested,
    /// The publisher does not send a higher layer at present.
    Publisher,
    /// The subscriber's bandwidth allows no more.
    Bandwidth,
    /// The shard of the subscriber, or one that the track passes through, is overloaded.
    Overload,
    /// The subscriber has not negotiated the codec of the source.
    Codec,
}

/// Layer that a subscriber receives, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LayerStatus {
    /// Simulcast or spatial layer; 0 is the lowest, and -1 stands for no video.
    pub spatial: i8,
    /// Highest temporal layer that is forwarded.
    pub temporal: u8,
    /// Reason for the choice of the layer.
    pub reason: LayerSelectionReason,
}

/// Treatment of a packet when it leaves the subscriber's send queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForwardingAction {
    /// Send the packet as the first one after a change of source or layer, or after a pause.
    Start,
    /// Send the packet.
    Forward,
    /// Drop the packet without leaving a gap in the outgoing sequence numbers.
    Skip,
}

/// Decision about a packet for one subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forwarding {
    pub(crate) action: ForwardingAction,
    /// Marker bit to send. A picture ends earlier for a subscriber who does not receive its higher spatial layers (RFC 9628 § 4.1).
    pub(crate) marker: bool,
    pub(crate) layers: ForwardedLayers,
}

/// Layer selection for one subscription.
pub(crate) struct Downtrack {
    pub(crate) source: Section,
    pub(crate) preference: LayerPreference,
    /// Whether forwarding of the current layer has started. Forwarding starts with a key frame.
    pub(crate) is_started: bool,
    /// Index among the subscribers of `source`, or None if the subscription has ended.
    pub(crate) position: Option<usize>,
    /// Layer to change to at its next key frame, or None for no video.
    pub(crate) target: Option<u8>,
    /// Current simulcast or spatial layer.
    pub(crate) layer: u8,
    /// Whether the current spatial layer refers to lower layers outside of key pictures, too (full SVC).
    needs_lower_layers: bool,
    /// Highest temporal layer that is forwarded at present.
    pub(crate) temporal: u8,
    /// Highest temporal layer that the subscriber's bandwidth allows.
    pub(crate) temporal_limit: u8,
    /// Layer status that was last reported to the application.
    pub(crate) reported: Option<LayerStatus>,
    /// Whether the subscriber has not negotiated the codec of the source, and therefore receives nothing.
    pub(crate) lacks_codec: bool,
    /// Number of times that forwarding may still start with cached packets instead of a new key frame.
    pub(crate) cached_starts: u8,
}

impl Default for LayerPreference {
    fn default() -> Self {
        Self { spatial: u8::MAX, temporal: u8::MAX, priority: 128 }
    }
}

impl Downtrack {
    pub(crate) fn new(source: Section) -> Self {
        Self {
            source,
            preference: LayerPreference::default(),
            is_started: false,
            position: None,
            target: None,
            layer: 0,
            needs_lower_layers: false,
            temporal: 0,
            temporal_limit: u8::MAX,
            reported: None,
            lacks_codec: false,
            cached_starts: 0,
        }
    }

    /// Forget the state of forwarding, because the following packets have no relation to the earlier ones.
    pub(crate) fn restart(&mut self) {
        (self.is_started, self.target, self.reported, self.lacks_codec) = (false, None, None, false);
        self.cached_starts = CACHED_STARTS;
    }

    /// Return the highest temporal layer that the subscriber wants and has the bandwidth for.
    pub(crate) fn highest_temporal(&self) -> u8 {
        self.preference.temporal.min(self.temporal_limit)
    }

    /// Record whether the subscriber has negotiated the codec of the source. Return the change to report, if any.
    pub(crate) fn set_has_codec(&mut self, has_codec: bool) -> Option<LayerStatus> {
        if self.lacks_codec != has_codec {
            return None;
        }
        self.lacks_codec = !has_codec;
        (self.is_started, self.reported) = (false, None);
        if has_codec {
            return Some(LayerStatus { spatial: 0, temporal: self.temporal, reason: LayerSelectionReason::Requested });
        }
        Some(LayerStatus { spatial: -1, temporal: 0, reason: LayerSelectionReason::Codec })
    }

    /// Stop forwarding because an overloaded shard allows no layer. Return the change to report, if any.
    pub(crate) fn pause_for_overload(&mut self) -> Option<LayerStatus> {
        (self.target, self.is_started) = (None, false);
        let status = LayerStatus { spatial: -1, temporal: 0, reason: LayerSelectionReason::Overload };
        (self.reported.replace(status) != Some(status)).then_some(status)
    }

    /// Return whether the downtrack has a source whose codec the subscriber has negotiated.
    pub(crate) fn gets_media(&self) -> bool {
        self.position.is_some() && !self.lacks_codec
    }

    /// Return whether the downtrack waits for a key frame of the layer to change to.
    pub(crate) fn awaits_keyframe(&self) -> bool {
        self.gets_media() && self.target.is_some_and(|target| !self.is_started || self.layer != target)
    }

    /// Return whether forwarding may start with the cached packets of the layer that this packet belongs to.
    pub(crate) fn may_start_from_cache(&self, packet: &Packet) -> bool {
        let is_wanted = self.target.is_some_and(|target| packet.layer == target || packet.is_scalable);
        !self.is_started && self.cached_starts > 0 && is_wanted && !packet.starts_keyframe
    }

    /// Return how to treat a packet of the source, or None for packets of other simulcast layers, which do not affect the numbering.
    pub(crate) fn decide(&mut self, packet: &Packet) -> Option<Forwarding> {
        let mut forwarding =
            Forwarding { action: ForwardingAction::Forward, marker: packet.marker, layers: ForwardedLayers::default() };
        let carries = |layer: u8| packet.layer == layer || packet.is_scalable;
        if packet.starts_keyframe
            && let Some(target) = self.target.filter(|&target| carries(target))
            && self.awaits_keyframe()
        {
            forwarding.action = ForwardingAction::Start;
            (self.layer, self.temporal, self.is_started) = (target, self.highest_temporal(), true);
            self.needs_lower_layers = false;
        } else if !carries(self.layer) || !self.is_started {
            return None;
        }
        let Some(descriptor) = &packet.descriptor else { return Some(forwarding) };
        if descriptor.begins_picture {
            let may_rise = descriptor.is_switching_point && descriptor.temporal > self.temporal;
            let decodable = if may_rise { descriptor.temporal } else { self.temporal };
            let opens_all = descriptor.begins_keyframe
                || (descriptor.opens_temporal_layers && descriptor.temporal <= self.temporal);
            self.temporal = self.highest_temporal().min(if opens_all { u8::MAX } else { decodable });
        }
        forwarding.layers.temporal = self.temporal;
        let mut is_needed = descriptor.temporal <= self.temporal;
        if packet.is_scalable {
            is_needed &= self.select_spatial(descriptor.spatial, packet.marker);
            forwarding.marker |= descriptor.spatial.is_end && descriptor.spatial.layer == self.layer;
            forwarding.layers.spatial = Some(self.layer);
        }
        if !is_needed {
            forwarding.action = ForwardingAction::Skip;
        }
        Some(forwarding)
    }

    /// Follow the layer structure of an SVC stream, and return whether the subscriber needs a packet of this frame.
    fn select_spatial(&mut self, frame: SpatialFrame, ends_picture: bool) -> bool {
        if ends_picture && !frame.is_delta {
            // A key picture without the current layer shows that the publisher has stopped the layer. The video goes on without a freeze.
            self.layer = self.layer.min(frame.layer);
        }
        if frame.layer == self.layer && frame.is_delta {
            self.needs_lower_layers = frame.depends_on_lower;
        }
        // Encoders mark their highest layer as discardable, so with full SVC the flag only shows that the layers above have stopped.
        frame.layer == self.layer || (frame.layer < self.layer && (self.needs_lower_layers || !frame.is_discardable))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::descriptor::PayloadDescriptor;

    #[test]
    fn higher_temporal_layers_of_vp9_begin_only_after_a_switching_point_that_was_forwarded() {
        let picture = |number: u8, temporal: u8| {
            let flags = if number == 0 { 0xac } else { 0xec };
            let descriptor = PayloadDescriptor::vp9(&[flags, number, temporal << 5 | 0x10, 0, 0]);
            Packet { descriptor, ..Packet::frame(number.into(), 0, Instant::now()) }
        };
        let mut downtrack = Downtrack { position: Some(0), target: Some(0), ..Downtrack::new(picture(0, 0).source) };
        let forwarded = (0..).zip([0, 2, 1, 2, 0, 2, 1, 2]).filter_map(|(number, temporal)| {
            downtrack.temporal_limit = if number < 3 { 0 } else { 2 }; // picture 3 refers to the dropped picture 2
            (downtrack.decide(&picture(number, temporal))?.action != ForwardingAction::Skip).then_some(number)
        });
        assert_eq!(forwarded.collect::<Vec<_>>(), [0, 4, 5, 6, 7]);
    }
}
