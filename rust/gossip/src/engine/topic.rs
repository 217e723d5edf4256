//! Topics of broadcasts. A message of [`super::Lane::Topic`] is the length of its topic (1), the topic in UTF-8, and the payload.

use super::{EngineConfig, Payload};
use crate::Error;

/// Name by which the receivers of a broadcast select it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Topic<'a>(&'a [u8]);

impl<'a> Topic<'a> {
    /// Maximum size of a topic with its length, in bytes.
    pub const MAX_HEAD: usize = 1 + u8::MAX as usize;

    /// Check a name. Fails for more than 255 bytes.
    pub fn new(name: &'a str) -> Result<Self, Error> {
        Error::check_size("topic", name.len(), usize::from(u8::MAX))?;
        Ok(Self(name.as_bytes()))
    }

    /// Return the name in UTF-8.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.0
    }

    /// Return the message for a payload. Fails if the payload is too long.
    pub fn message(&self, payload: &[u8]) -> Result<Vec<u8>, Error> {
        Error::check_size("broadcast", payload.len(), EngineConfig::MAX_MESSAGE)?;
        Ok([&[self.0.len() as u8], self.0, payload].concat())
    }

    /// Move the topic from the front of a received message to `name`. Return false if the message ends within its topic.
    pub fn split_off(message: &mut Payload, name: &mut Vec<u8>) -> bool {
        let mut bytes = message.parts().into_iter().flatten().copied();
        let Some(length) = bytes.next().map(usize::from) else { return false };
        name.clear();
        name.extend(bytes.take(length));
        message.skip(1 + name.len());
        name.len() == length
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn topic_and_payload_are_recovered_wherever_a_message_is_divided_into_fragments() {
        for (name, payload) in [("", "x"), ("größe", ""), ("pages", "/index.html")] {
            let packet: Arc<[u8]> = Topic::new(name).unwrap().message(payload.as_bytes()).unwrap().into();
            for cut in 1..=packet.len() {
                let mut shared = Payload::default();
                <[&[u8]; 2]>::from(packet.split_at(cut))
                    .into_iter()
                    .for_each(|part| shared.append_shared(&packet, part));
                for mut message in [shared, packet.to_vec().into()] {
                    let mut topic = vec![9];
                    assert!(Topic::split_off(&mut message, &mut topic));
                    assert_eq!((&topic[..], &message.into_vec()[..]), (name.as_bytes(), payload.as_bytes()));
                }
            }
        }
    }

    #[test]
    fn a_message_that_ends_within_its_topic_is_refused() {
        for bytes in [vec![], vec![1], vec![3, 0, 0]] {
            assert!(!Topic::split_off(&mut bytes.into(), &mut Vec::new()));
        }
    }
}
