//! Decisions of the fast path for client messages: heartbeats, and offers, answers and candidates for another peer.
//!
//! `rust/bindings/src/signaling/fast_path.rs` applies these decisions to the objects of the room.

use crate::{GlareRole, OfferAnswer, RelayMethod, SdpAnswerOutcome, SdpOfferOutcome};

/// Result of the fast path for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FastPathOutcome {
    /// The message needs the slow path. Nothing has changed.
    SlowPath,
    /// The message has been processed.
    Handled,
    /// The message has been processed, and the connection must be closed.
    Close,
}

/// Offer/answer state of two peers, with the flags that force their messages onto the slow path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerNegotiationState {
    /// Offer/answer state of the two peers: whose offer is pending, and the numbers (generations) of their latest offers.
    pub progress: OfferAnswer,
    /// Whether ICE candidates have arrived before their offer, and are buffered until it arrives.
    pub has_early: bool,
    /// Whether each SDP must be checked against the peers' permissions to send and receive media, which needs the slow path.
    pub is_guarded: bool,
}

impl PeerNegotiationState {
    /// Return the offer/answer state after a message from the side `by`. Return None for a repetition, glare or an error (slow path).
    pub fn after(&self, method: RelayMethod, by: GlareRole, generation: u32) -> Option<OfferAnswer> {
        let mut progress = self.progress;
        let is_next = match method {
            RelayMethod::Offer | RelayMethod::Answer if self.is_guarded => false,
            RelayMethod::Offer => !self.has_early && progress.offer(by, generation) == SdpOfferOutcome::New,
            RelayMethod::Answer => progress.answer(by, generation) == SdpAnswerOutcome::New,
            RelayMethod::Candidates => progress.generation == Some(generation),
        };
        is_next.then_some(progress)
    }
}

/// Return the side that `from` has in its negotiation with `to`, and the key under which replicas store that negotiation. The key is the
/// transport and both peer ids in ascending order, joined by line breaks, which none of the three can contain.
pub fn negotiation_key(transport: &str, from: &str, to: &str) -> (GlareRole, String) {
    let (side, smaller, larger) =
        if from > to { (GlareRole::Larger, to, from) } else { (GlareRole::Smaller, from, to) };
    (side, [transport, smaller, larger].join("\n"))
}

/// Position up to which a client has acknowledged the log of its room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcknowledgedPosition {
    /// Sequence number of the latest event that the client has acknowledged.
    pub seen: u64,
    /// Sequence number up to which the log has nothing more for the client. Exceeds `seen` if the later entries were for others.
    pub done: u64,
}

impl AcknowledgedPosition {
    /// Return whether acknowledging event `seen` would leave this position unchanged. If `seen` is the last event sent to the client
    /// (`last_seq`), the acknowledgement extends to the end of the log (`log_seq`), because the later entries were for others.
    pub fn covers(&self, seen: u64, last_seq: u64, log_seq: u64) -> bool {
        let up_to = if seen == last_seq { log_seq } else { seen };
        seen == self.seen && up_to <= self.done
    }
}

#[cfg(test)]
mod tests {
    use super::{AcknowledgedPosition, PeerNegotiationState, negotiation_key};
    use crate::{GlareRole, RelayMethod};

    #[test]
    fn relay_fast_path_accepts_only_the_next_expected_message_of_an_sdp_negotiation() {
        let mut exchange = PeerNegotiationState::default();
        for (method, by, generation, is_taken) in [
            (RelayMethod::Candidates, GlareRole::Smaller, 1, false), // before any offer
            (RelayMethod::Offer, GlareRole::Smaller, 1, true),
            (RelayMethod::Offer, GlareRole::Smaller, 1, false), // a repetition
            (RelayMethod::Offer, GlareRole::Larger, 1, false),  // glare
            (RelayMethod::Answer, GlareRole::Smaller, 1, false), // its own offer
            (RelayMethod::Candidates, GlareRole::Larger, 1, true),
            (RelayMethod::Candidates, GlareRole::Larger, 2, false),
            (RelayMethod::Answer, GlareRole::Larger, 1, true),
            (RelayMethod::Answer, GlareRole::Larger, 1, false),
            (RelayMethod::Offer, GlareRole::Larger, 2, true),
        ] {
            let after = exchange.after(method, by, generation);
            assert_eq!(after.is_some(), is_taken, "{method:?} {by:?} {generation}");
            exchange.progress = after.unwrap_or(exchange.progress);
        }
    }

    #[test]
    fn relayed_sdp_needs_the_slow_path_if_permissions_must_be_checked_or_ice_candidates_are_buffered() {
        let mut exchange = PeerNegotiationState::default();
        exchange.progress = exchange.after(RelayMethod::Offer, GlareRole::Smaller, 1).unwrap();
        let guarded = PeerNegotiationState { is_guarded: true, ..exchange };
        assert_eq!(guarded.after(RelayMethod::Answer, GlareRole::Larger, 1), None);
        assert!(guarded.after(RelayMethod::Candidates, GlareRole::Larger, 1).is_some());
        let early = PeerNegotiationState { has_early: true, ..PeerNegotiationState::default() };
        assert_eq!(early.after(RelayMethod::Offer, GlareRole::Smaller, 1), None);
    }

    #[test]
    fn both_peers_derive_the_same_lookup_key_for_their_sdp_negotiation() {
        assert_eq!(negotiation_key("t", "a", "b"), (GlareRole::Smaller, "t\na\nb".to_owned()));
        assert_eq!(negotiation_key("t", "b", "a"), (GlareRole::Larger, "t\na\nb".to_owned()));
    }

    #[test]
    fn an_event_acknowledgement_is_redundant_only_if_it_does_not_advance_the_clients_log_position() {
        let known = AcknowledgedPosition { seen: 5, done: 8 };
        assert!(known.covers(5, 5, 8));
        assert!(!known.covers(5, 5, 9), "the log has gone on");
        assert!(known.covers(5, 7, 9), "later events are under way");
        assert!(!known.covers(6, 6, 8), "the room has not heard of this one");
    }
}
