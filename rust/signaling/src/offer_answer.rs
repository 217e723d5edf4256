//! Offer/answer negotiation of two peers that are connected directly (RFC 3264, RFC 8829 § 4.1). At most one offer is pending, and
//! generations never decrease, whichever peer offers.

use crate::Error;

/// Side of a negotiation. When two offers cross (glare), the peer with the smaller id yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Peer with the smaller id.
    Smaller,
    /// Peer with the larger id.
    Larger,
}

/// Decision about an offer. Only `New` and `Glare` change the negotiation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfferVerdict {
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
pub enum AnswerVerdict {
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
    pub offerer: Option<Side>,
    /// Number (generation) of each peer's latest offer, indexed by `Side`, for detecting a repeated offer.
    pub offers: [Option<u32>; 2],
    /// Peer that sent the latest answer, and the number (generation) of the offer that it answered, for detecting a repeated answer.
    pub answered: Option<(Side, u32)>,
}

/// Encoded size of an optional number in bytes: a flag, and the number.
const FIELD: usize = 5;

impl OfferAnswer {
    /// Encoded size in bytes.
    pub const BYTES: usize = 6 * FIELD;

    /// Encode the state for the room's replica on another node, as six optional numbers. A `Side` is encoded as 0 or 1.
    pub fn to_bytes(&self) -> [u8; Self::BYTES] {
        let side = |side: Side| side as u32;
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
        let side = |side| if side == 0 { Side::Smaller } else { Side::Larger };
        Ok(Self {
            generation: field(0),
            offerer: field(1).map(side),
            offers: [field(2), field(3)],
            answered: field(4).map(side).zip(field(5)),
        })
    }

    /// Check an offer from the side `by`, and record it as pending if it is to be delivered.
    pub fn offer(&mut self, by: Side, generation: u32) -> OfferVerdict {
        let last = self.offers[by as usize];
        if last == Some(generation) {
            return OfferVerdict::Repeat;
        }
        let glare = self.offerer.is_some_and(|offerer| offerer != by);
        if last.is_none_or(|last| generation > last) && glare && by == Side::Smaller {
            return OfferVerdict::Yields;
        }
        // Crossing offers may have the same generation, because neither peer knew of the other's.
        let is_next = self.generation.is_none_or(|current| generation > current || glare && generation == current);
        if !is_next {
            return OfferVerdict::Stale;
        }
        self.offers[by as usize] = Some(generation);
        self.generation = Some(generation);
        self.offerer = Some(by);
        self.answered = None;
        if glare { OfferVerdict::Glare } else { OfferVerdict::New }
    }

    /// Process an answer to the pending offer.
    pub fn answer(&mut self, by: Side, generation: u32) -> AnswerVerdict {
        if self.answered == Some((by, generation)) {
            return AnswerVerdict::Repeat;
        }
        let (Some(offerer), Some(current)) = (self.offerer, self.generation) else {
            return AnswerVerdict::Unasked;
        };
        if offerer == by {
            return AnswerVerdict::Unasked;
        }
        if generation != current {
            return if generation < current { AnswerVerdict::Stale } else { AnswerVerdict::Ahead };
        }
        self.answered = Some((by, generation));
        self.offerer = None;
        AnswerVerdict::New
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{AnswerVerdict, OfferAnswer, OfferVerdict, Side};

    fn side() -> impl Strategy<Value = Side> {
        prop_oneof![Just(Side::Smaller), Just(Side::Larger)]
    }

    proptest! {
        #[test]
        fn generations_never_fall_and_what_is_refused_changes_nothing(
            steps in prop::collection::vec((any::<bool>(), side(), 0_u32..6), 0..40),
        ) {
            let mut exchange = OfferAnswer::default();
            for (offers, by, generation) in steps {
                let before = exchange;
                let taken = if offers {
                    let verdict = exchange.offer(by, generation);
                    prop_assert!(verdict != OfferVerdict::Repeat || before.generation >= Some(generation));
                    matches!(verdict, OfferVerdict::New | OfferVerdict::Glare)
                } else {
                    exchange.answer(by, generation) == AnswerVerdict::New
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
    fn when_offers_cross_the_smaller_id_yields_whoever_came_first() {
        let mut exchange = OfferAnswer::default();
        assert_eq!(exchange.offer(Side::Larger, 1), OfferVerdict::New);
        assert_eq!(exchange.offer(Side::Smaller, 1), OfferVerdict::Yields);
        assert_eq!(exchange.answer(Side::Smaller, 1), AnswerVerdict::New);
        assert_eq!(exchange.offer(Side::Smaller, 2), OfferVerdict::New);
        assert_eq!(exchange.offer(Side::Larger, 2), OfferVerdict::Glare);
        assert_eq!(exchange.answer(Side::Larger, 2), AnswerVerdict::Unasked);
        assert_eq!(exchange.answer(Side::Smaller, 2), AnswerVerdict::New);
        assert_eq!(exchange.answer(Side::Smaller, 2), AnswerVerdict::Repeat);
    }

    #[test]
    fn an_answer_is_to_the_open_offer() {
        let mut exchange = OfferAnswer::default();
        assert_eq!(exchange.answer(Side::Larger, 3), AnswerVerdict::Unasked);
        exchange.offer(Side::Smaller, 3);
        assert_eq!(exchange.answer(Side::Smaller, 3), AnswerVerdict::Unasked);
        assert_eq!(exchange.answer(Side::Larger, 2), AnswerVerdict::Stale);
        assert_eq!(exchange.answer(Side::Larger, 4), AnswerVerdict::Ahead);
        assert_eq!(exchange.offer(Side::Smaller, 2), OfferVerdict::Stale);
    }
}
