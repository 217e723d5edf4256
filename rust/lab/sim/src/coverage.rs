//! Check that the broadcasts and gaps which a member gets from one origin cover the origin's numbers once and in order.

use std::ops::Range;

use palaver_gossip::engine::Event;

/// Numbers that one process has received from one lane of one origin, as broadcasts or as gaps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Covered numbers, or None before the first event.
    pub numbers: Option<Range<u64>>,
    /// Number of broadcasts that were reported as lost.
    pub lost: u64,
}

impl Coverage {
    /// Return the payload of broadcast `number`, which has `size` bytes, at least eight.
    pub fn payload(number: u64, size: usize) -> Vec<u8> {
        let mut payload = number.to_le_bytes().repeat(size / 8 + 1);
        payload.truncate(size.max(8));
        payload
    }

    /// Record a numbered broadcast or a gap. Return an error if it does not continue the numbers, or has a wrong payload.
    pub fn record(&mut self, event: &Event) -> Result<(), String> {
        let next = match *event {
            Event::Broadcast { number, ref payload, .. } => {
                if *payload != Self::payload(number, payload.len()) {
                    return Err(format!("broadcast {number} has the payload of another"));
                }
                number..number + 1
            }
            Event::BroadcastsLost { first, count, .. } => {
                self.lost += count;
                first..first + count
            }
            _ => return Ok(()),
        };
        let is_gap = matches!(event, Event::BroadcastsLost { .. });
        self.numbers = Some(match self.numbers.clone() {
            None => next,
            Some(numbers) if numbers.end == next.start => numbers.start..next.end,
            // A member that has begun with forwarded batches learns later that it has missed earlier ones.
            Some(numbers) if is_gap && next.end == numbers.start => next.start..numbers.end,
            Some(numbers) => return Err(format!("{next:?} has followed {numbers:?}")),
        });
        Ok(())
    }
}
