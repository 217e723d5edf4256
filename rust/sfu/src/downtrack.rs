//! Downtrack: the subscription of one SDP media section to a published track (its source). Switches simulcast layers at key frames.

use crate::packet::Packet;
use crate::tracks::Section;

/// Highest quality that a subscriber wants from a source, and its priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LayerPreference {
    /// Highest simulcast layer; 0 is the lowest.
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
    /// The subscriber has not negotiated the codec of the source.
    Codec,
}

/// Layer that a subscriber receives, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LayerStatus {
    /// Simulcast layer; 0 is the lowest, and -1 stands for no video.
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

/// Layer selection for one subscription.
pub(crate) struct Downtrack {
    pub(crate) source: Section,
    pub(crate) preference: LayerPreference,
    /// Whether forwarding of the current layer has started. Forwarding starts with a key frame.
    pub(crate) is_started: bool,
    /// Whether the subscription to `source` is still active.
    pub(crate) is_subscribed: bool,
    /// Layer to change to at its next key frame, or None for no video.
    pub(crate) target: Option<u8>,
    /// Current simulcast layer.
    pub(crate) layer: u8,
    /// Highest temporal layer that is forwarded at present.
    pub(crate) temporal: u8,
    /// Highest temporal layer that the subscriber's bandwidth allows.
    pub(crate) temporal_limit: u8,
    /// Layer status that was last reported to the application.
    pub(crate) reported: Option<LayerStatus>,
    /// Whether the subscriber has not negotiated the codec of the source, and therefore receives nothing.
    pub(crate) lacks_codec: bool,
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
            is_subscribed: true,
            target: None,
            layer: 0,
            temporal: 0,
            temporal_limit: u8::MAX,
            reported: None,
            lacks_codec: false,
        }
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

    /// Return whether the downtrack has a source whose codec the subscriber has negotiated.
    pub(crate) fn gets_media(&self) -> bool {
        self.is_subscribed && !self.lacks_codec
    }

    /// Return whether the downtrack waits for a key frame of the layer to change to.
    pub(crate) fn awaits_keyframe(&self) -> bool {
        !self.lacks_codec && self.target.is_some_and(|target| !self.is_started || self.layer != target)
    }

    /// Return how to treat a packet of the source, or None for packets of other layers, which do not affect the numbering.
    pub(crate) fn action(&mut self, packet: &Packet) -> Option<ForwardingAction> {
        let mut action = ForwardingAction::Forward;
        if Some(packet.layer) == self.target && packet.starts_keyframe && self.awaits_keyframe() {
            action = ForwardingAction::Start;
            (self.layer, self.temporal, self.is_started) = (packet.layer, self.highest_temporal(), true);
        } else if packet.layer != self.layer || !self.is_started {
            return None;
        }
        let Some(descriptor) = packet.descriptor else { return Some(action) };
        if descriptor.begins_picture {
            let may_rise = descriptor.is_switching_point && descriptor.temporal > self.temporal;
            self.temporal = self.highest_temporal().min(if may_rise { descriptor.temporal } else { self.temporal });
        }
        Some(if descriptor.temporal <= self.temporal { action } else { ForwardingAction::Skip })
    }
}
