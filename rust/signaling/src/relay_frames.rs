//! WebSocket frames for a relayed offer, answer or candidate: the sender's reply, and the receiver's event (`palaver/protocol/events.py`).

use crate::frame_writer::{MessageEncoder, header, reply};
use crate::relay::{RelayContent, RelayMethod, RelayRequest};

impl RelayRequest<'_> {
    /// Return the positive reply as a complete server frame, or None for a notification.
    pub fn reply(&self) -> Option<Vec<u8>> {
        let is_offer = self.content.method == RelayMethod::Offer;
        reply(self.content.encoding, self.id?, is_offer.into(), |result| {
            if is_offer {
                result.key("delivered");
                result.write_true();
            }
        })
    }
}

/// WebSocket frame with the event for the receiver of a relayed message, in parts so that the payload is not copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayEventFrame<'a> {
    header: [u8; 4],
    header_size: usize,
    head: Vec<u8>,
    payload: &'a [u8],
    tail: Vec<u8>,
}

impl RelayEventFrame<'_> {
    /// Return the slices whose concatenation is the frame.
    pub fn parts(&self) -> [&[u8]; 4] {
        [&self.header[..self.header_size], &self.head, self.payload, &self.tail]
    }
}

/// Position of an event in its room's log (protocol § 3).
#[derive(Clone, Copy, Debug)]
pub struct EventPosition {
    /// Epoch of the room's log: a number that is higher each time the room opens again.
    pub epoch: u64,
    /// Event number in the log.
    pub seq: u64,
    /// Number of the previous event sent to the receiver.
    pub prev: u64,
}

impl RelayContent {
    /// Return the event frame for the receiver, who must use the sender's encoding, or None above 64 KiB. `message` is the request that
    /// `self` was parsed from. `from` is the sender's peer id: at most 128 characters, none of which needs a JSON escape.
    pub fn notification<'a>(&self, message: &'a [u8], from: &str, at: EventPosition) -> Option<RelayEventFrame<'a>> {
        let (transport, payload) = (&message[self.transport.clone()], &message[self.payload.clone()]);
        let event: &[u8] = match self.method {
            RelayMethod::Offer => b"transportOffer",
            RelayMethod::Answer => b"transportAnswer",
            RelayMethod::Candidates => b"transportIce",
        };
        let mut head = MessageEncoder::new(self.encoding, 224 + from.len() + transport.len());
        head.open_event(event, 4 + u8::from(self.end), at);
        head.key("from");
        head.text(from.as_bytes());
        head.key("transport");
        head.text(transport);
        let mut tail = MessageEncoder::new(self.encoding, 48);
        let generation = |writer: &mut MessageEncoder| {
            writer.key("generation");
            writer.number(self.generation.into());
        };
        if self.method == RelayMethod::Candidates {
            generation(&mut head);
            head.key("candidates");
            if self.end {
                tail.key("end");
                tail.write_true();
            }
        } else {
            head.key("sdp");
            generation(&mut tail);
        }
        tail.close();
        tail.close();
        let (head, tail) = (head.bytes, tail.bytes);
        let size = u16::try_from(head.len() + payload.len() + tail.len()).ok()?;
        let (header, header_size) = header(self.encoding, size);
        Some(RelayEventFrame { header, header_size, head, payload, tail })
    }
}
