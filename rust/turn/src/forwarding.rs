//! Datagrams that carry a packet from an allocation at one server to an allocation at another.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | `DIRECT` or `PASSED_ON`; neither starts a STUN or ChannelData message, so the datagrams can share the port of the clients |
//! | 8 | hash of the id of the signing key |
//! | 16 | digest of the room |
//! | 6, 6 | relayed addresses of the sender and of the receiver |
//! | any | the packet |
//! | 16 | keyed BLAKE3 hash of all fields but the first |
//!
//! The packets are DTLS, SRTP and ICE checks, which have their own encryption and protection against replays.

use foldhash::HashMap;

use crate::addresses::{RelayedAddress, short_hash};
use crate::credentials::{Digest, Keys};

/// First byte of a datagram from the sender's server.
pub(crate) const DIRECT: u8 = 0xF0;
/// First byte of a datagram that a server has passed to another one of its host. Such a datagram is not passed on again.
pub(crate) const PASSED_ON: u8 = 0xF1;
const SIGNATURE_BYTES: usize = 16;

type KeyTag = [u8; 8];

/// Packet between two allocations.
pub(crate) struct PeerPacket<'a> {
    pub(crate) room: Digest,
    pub(crate) from: RelayedAddress,
    pub(crate) to: RelayedAddress,
    pub(crate) payload: &'a [u8],
}

/// Keys that sign and verify the datagrams between servers.
#[derive(Default)]
pub(crate) struct ForwardingKeys {
    keys: HashMap<KeyTag, [u8; 32]>,
    own: KeyTag,
}

impl ForwardingKeys {
    /// Derive the keys from the secrets of credentials. `own` is the id of the signing key.
    pub(crate) fn new(secrets: &Keys, own: &str) -> Self {
        let derive = |secret: &[u8]| blake3::derive_key("palaver TURN forwarding 1", secret);
        let keys = secrets.0.iter().map(|(id, secret)| (short_hash(id.as_bytes()), derive(secret))).collect();
        Self { keys, own: short_hash(own.as_bytes()) }
    }

    pub(crate) fn can_sign(&self) -> bool {
        self.keys.contains_key(&self.own)
    }

    /// Append the datagram for a packet. Panics unless `can_sign`.
    pub(crate) fn write(&self, output: &mut Vec<u8>, packet: &PeerPacket<'_>) {
        output.push(DIRECT);
        let start = output.len();
        for field in [&self.own[..], &packet.room, &packet.from.to_bytes(), &packet.to.to_bytes(), packet.payload] {
            output.extend_from_slice(field);
        }
        let signature = blake3::keyed_hash(&self.keys[&self.own], &output[start..]);
        output.extend_from_slice(&signature.as_bytes()[..SIGNATURE_BYTES]);
    }

    /// Return the packet in a datagram, or None unless a known key has signed the datagram.
    pub(crate) fn verify<'a>(&self, datagram: &'a [u8]) -> Option<PeerPacket<'a>> {
        let (signed, signature) = datagram.get(1..)?.split_last_chunk::<SIGNATURE_BYTES>()?;
        let (tag, rest) = signed.split_first_chunk::<8>()?;
        let (&room, rest) = rest.split_first_chunk()?;
        let (&from, rest) = rest.split_first_chunk()?;
        let (&to, payload) = rest.split_first_chunk()?;
        let expected = blake3::keyed_hash(self.keys.get(tag)?, signed);
        let mut received = *expected.as_bytes();
        received[..SIGNATURE_BYTES].copy_from_slice(signature);
        let (from, to) = (RelayedAddress::from_bytes(from), RelayedAddress::from_bytes(to));
        (expected == received).then_some(PeerPacket { room, from, to, payload }) // a Hash compares in constant time
    }
}
