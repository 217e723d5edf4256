//! Offer/answer negotiation of two peers that are connected directly (RFC 3264, RFC 8829 § 4.1). At most one offer is pending, and
//! generations never decrease, whichever peer offers.

use crate::Error;

/// Side of a negotiation. When two offers cross (glare), the peer with the smaller id yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GlareRole {
    /// Peer with the smaller id.
    Smaller,
    /// Peer with the larger id.
    Larger,
}

/// Decision about an offer. Only `New` and `Glare` change the negotiation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SdpOfferOutcome {
    /// Deliver the offer, which is the next one of the negotiation.
    New,
    /// Deliver the offer, which replaces the pending one of the other peer.
    Glare,
    /// Ignore the offer, because it has already been delivered.
    Repeat,
    /// Reject the offer, because the pending one of the other peer wins.
    Yields,
    /// Reject the offer, because there is a later one.
    Stale,
}

/// Decision about an answer. Only `New` changes the negotiation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SdpAnswerOutcome {
    /// Deliver the answer.
    New,
    /// Ignore the answer, because it has already been delivered.
    Repeat,
    /// Reject the answer, because the other peer has no pending offer.
    Unasked,
    /// Reject the answer, because the pending offer is a later one.
    Stale,
    /// Reject the answer, because there is no offer of this generation.
    Ahead,
}

/// Offer/answer state of two peers: the pending offer and the generation numbers. Can be serialized for a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OfferAnswer {
    /// Number (generation) of the latest delivered offer of either peer, or None before the first. The number rises with each new offer.
    pub generation: Option<u32>,
    /// Side whose offer is pending.
    pub offerer: Option<GlareRole>,
    /// Number (generation) of each peer's latest offer, indexed by `GlareRole`, for detecting a repeated offer.
    pub offers: [Option<u32>; 2],
    /// Peer that sent the latest answer, and the number (generation) of the offer that it answered, for detecting a repeated answer.
    pub answered: Option<(GlareRole, u32)>,
}

/// Encoded size of an optional number in bytes: a flag, and the number.
const FIELD: usize = 5;

impl OfferAnswer {
    /// Encoded size in bytes.
    pub const BYTES: usize = 6 * FIELD;

    /// Encode the state for the room's replica on another node, as six optional numbers. A `GlareRole` is encoded as 0 or 1.
    pub fn to_bytes(&self) -> [u8; Self::BYTES] {
        let side = |side: GlareRole| side as u32;
        let fields = [
            self.generation,
            self.offerer.map(side),
            self.offers[0],
            self.offers[1],
            self.answered.map(|(by, _)| side(by)),
            self.answered.map(|(_, generation)| generation),
        ];
        let mut bytes = [0; Self::BYTES];
        for (bytes, field) in bytes.as_chunks_mut::<FIELD>().0.iter_mut().zip(fields) {
            if let Some(field) = field {
                bytes[0] = 1;
                bytes[1..].copy_from_slice(&field.to_le_bytes());
            }
        }
        bytes
    }

    /// Parse an encoded state.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let bytes: &[u8; Self::BYTES] =
            bytes.try_into().map_err(|_| Error::Decode("an offer/answer exchange must have 30 bytes"))?;
        let field = |at: usize| {
            let [is_there, a, b, c, d] = bytes.as_chunks::<FIELD>().0[at];
            (is_there != 0).then_some(u32::from_le_bytes([a, b, c, d]))
        };
        let side = |side| if side == 0 { GlareRole::Smaller } else { GlareRole::Larger };
        Ok(Self {
            generation: field(0),
            offerer: field(1).map(side),
            offers: [field(2), field(3)],
            answered: field(4).map(side).zip(field(5)),
        })
    }

    /// Check an offer from the side `by`, and record it as pending if it is to be delivered.
    pub fn offer(&mut self, by: GlareRole, generation: u32) -> SdpOfferOutcome {
        let last = self.offers[by as usize];
        if last == Some(generation) {
            return SdpOfferOutcome::Repeat;
        }
        let glare = self.offerer.is_some_and(|offerer| offerer != by);
        if last.is_none_or(|last| generation > last) && glare && by == GlareRole::Smaller {
            return SdpOfferOutcome::Yields;
        }
        // Crossing offers may have the same generation, because neither peer knew of the other's.
        let is_next = self.generation.is_none_or(|current| generation > current || glare && generation == current);
        if !is_next {
            return SdpOfferOutcome::Stale;
        }
        self.offers[by as usize] = Some(generation);
        self.generation = Some(generation);
        self.offerer = Some(by);
        self.answered = None;
        if glare { SdpOfferOutcome::Glare } else { SdpOfferOutcome::New }
    }

    /// Process an answer to the pending offer.
    pub fn answer(&mut self, by: GlareRole, generation: u32) -> SdpAnswerOutcome {
        if self.answered == Some((by, generation)) {
            return SdpAnswerOutcome::Repeat;
        }
        let is_asked = self.offerer.is_some_and(|offerer| offerer != by);
        let Some(current) = self.generation.filter(|_| is_asked) else { return SdpAnswerOutcome::Unasked };
        if generation != current {
            return if generation < current { SdpAnswerOutcome::Stale } else { SdpAnswerOutcome::Ahead };
        }
        self.answered = Some((by, generation));
        self.offerer = None;
        SdpAnswerOutcome::New
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{GlareRole, OfferAnswer, SdpAnswerOutcome, SdpOfferOutcome};

    fn side() -> impl Strategy<Value = GlareRole> {
        prop_oneof![Just(GlareRole::Smaller), Just(GlareRole::Larger)]
    }

    proptest! {
        #[test]
        fn sdp_negotiation_generation_never_decreases_and_rejected_offers_or_answers_change_nothing(
            steps in prop::collection::vec((any::<bool>(), side(), 0_u32..6), 0..40),
        ) {
            let mut exchange = OfferAnswer::default();
            for (offers, by, generation) in steps {
                let before = exchange;
                let taken = if offers {
                    let verdict = exchange.offer(by, generation);
                    prop_assert!(verdict != SdpOfferOutcome::Repeat || before.generation >= Some(generation));
                    matches!(verdict, SdpOfferOutcome::New | SdpOfferOutcome::Glare)
                } else {
                    exchange.answer(by, generation) == SdpAnswerOutcome::New
                };
                prop_assert_eq!(taken, exchange != before);
                prop_assert!(exchange.generation >= before.generation);
                if taken {
                    prop_assert_eq!(exchange.generation, Some(generation));
                }
            }
        }
    }

    #[test]
    fn the_peer_with_the_smaller_id_yields_on_sdp_glare_regardless_of_arrival_order() {
        let mut exchange = OfferAnswer::default();
        assert_eq!(exchange.offer(GlareRole::Larger, 1), SdpOfferOutcome::New);
        assert_eq!(exchange.offer(GlareRole::Smaller, 1), SdpOfferOutcome::Yields);
        assert_eq!(exchange.answer(GlareRole::Smaller, 1), SdpAnswerOutcome::New);
        assert_eq!(exchange.offer(GlareRole::Smaller, 2), SdpOfferOutcome::New);
        assert_eq!(exchange.offer(GlareRole::Larger, 2), SdpOfferOutcome::Glare);
        assert_eq!(exchange.answer(GlareRole::Larger, 2), SdpAnswerOutcome::Unasked);
        assert_eq!(exchange.answer(GlareRole::Smaller, 2), SdpAnswerOutcome::New);
        assert_eq!(exchange.answer(GlareRole::Smaller, 2), SdpAnswerOutcome::Repeat);
    }

    #[test]
    fn an_sdp_answer_must_match_the_pending_offer() {
        let mut exchange = OfferAnswer::default();
        assert_eq!(exchange.answer(GlareRole::Larger, 3), SdpAnswerOutcome::Unasked);
        exchange.offer(GlareRole::Smaller, 3);
        assert_eq!(exchange.answer(GlareRole::Smaller, 3), SdpAnswerOutcome::Unasked);
        assert_eq!(exchange.answer(GlareRole::Larger, 2), SdpAnswerOutcome::Stale);
        assert_eq!(exchange.answer(GlareRole::Larger, 4), SdpAnswerOutcome::Ahead);
        assert_eq!(exchange.offer(GlareRole::Smaller, 2), SdpOfferOutcome::Stale);
    }
}
