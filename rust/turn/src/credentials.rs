//! Time-limited credentials, the keys that sign them, nonces and revocations.

use std::collections::BTreeSet;
use std::net::IpAddr;

use base64ct::{Base64, Base64UrlUnpadded, Encoding};
use foldhash::HashMap;
use hmac_stun::{Hmac, Mac};
use sha1::Sha1;
use turn_types::stun::message::{IntegrityAlgorithm, IntegrityKey, LongTermKeyCredentials};

use crate::addresses::{Client, short_hash};

pub(crate) const REALM: &str = "palaver";
const MAX_USER_NAME_BYTES: usize = 256;
/// Lifetime of a nonce, in seconds (RFC 8656 § 5).
const NONCE_SECONDS: u32 = 3600;
/// Maximum number of revocations, which take about 100 bytes each.
const MAX_REVOCATIONS: usize = 1 << 16;

/// Hash that stands for a room, or for a participant of a room.
pub(crate) type Digest = [u8; 16];

/// Return the digest of a participant, or with None that of the room. A room has no colon, so the two kinds never coincide.
pub(crate) fn digest_of(room: &str, participant: Option<&str>) -> Digest {
    match participant {
        Some(participant) => short_hash(format!("{room}:{participant}").as_bytes()),
        None => short_hash(room.as_bytes()),
    }
}

/// Holder of the credentials with the user name `expiry:key:room:participant`.
///
/// An anonymous client has `key@address` in place of `key`, with hyphens for the colons of the address. A server that does not know this
/// form finds no such key, so it never serves the client without its limits.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) name: String,
    /// Unix time until which the credentials can allocate, in seconds.
    pub(crate) expiry: u64,
    pub(crate) room: Digest,
    pub(crate) participant: Digest,
    /// Address to which the credentials of an anonymous client were issued; None for other clients.
    pub(crate) anonymous_address: Option<IpAddr>,
    /// Key of MESSAGE-INTEGRITY (RFC 8489 § 9.2.2).
    pub(crate) key: IntegrityKey,
}

/// Secrets of credentials, by id.
#[derive(Default)]
pub(crate) struct Keys(pub(crate) HashMap<String, Vec<u8>>);

impl Keys {
    /// Return the user with this name, whose password is `base64(HMAC-SHA1(secret, name))`. Return None for a malformed name or an unknown
    /// key. The caller must still verify the message with the user's key.
    pub(crate) fn derive_user(&self, name: &str) -> Option<User> {
        if name.len() > MAX_USER_NAME_BYTES {
            return None;
        }
        let mut fields = name.splitn(4, ':');
        let (expiry, key) = (fields.next()?.parse().ok()?, fields.next()?);
        let (key, anonymous_address) = match key.split_once('@') {
            Some((key, address)) => (key, Some(address.replace('-', ":").parse().ok()?)),
            None => (key, None),
        };
        let (secret, room, participant) = (self.0.get(key)?, fields.next()?, fields.next()?);
        let signature = Hmac::<Sha1>::new_from_slice(secret).ok()?.chain_update(name).finalize().into_bytes();
        let credentials = LongTermKeyCredentials::new(name.into(), Base64::encode_string(&signature), REALM.into());
        Some(User {
            name: name.into(),
            expiry,
            room: digest_of(room, None),
            participant: digest_of(room, Some(participant)),
            anonymous_address,
            key: credentials.make_key(IntegrityAlgorithm::Sha1),
        })
    }
}

/// Issuer of nonces without state. A nonce is its time of issue and a signature, which proves that the client receives at its address.
pub(crate) struct Nonces {
    pub(crate) secret: [u8; 32],
}

impl Nonces {
    /// Return a nonce of 16 characters. `now` is monotonic, in seconds.
    pub(crate) fn issue(&self, client: &Client, now: f64) -> String {
        Base64UrlUnpadded::encode_string(&self.sign(client, now as u32))
    }

    pub(crate) fn is_valid(&self, nonce: &str, client: &Client, now: f64) -> bool {
        let mut bytes = [0; 12];
        if !Base64UrlUnpadded::decode(nonce, &mut bytes).is_ok_and(|decoded| decoded.len() == 12) {
            return false;
        }
        let issued = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) ^ self.time_mask();
        let difference = bytes.iter().zip(self.sign(client, issued)).fold(0, |sum, (a, b)| sum | (a ^ b));
        difference == 0 && (now as u32).wrapping_sub(issued) < NONCE_SECONDS
    }

    fn sign(&self, client: &Client, issued: u32) -> [u8; 12] {
        let signature = blake3::keyed_hash(&self.secret, format!("{issued} {}", client.address).as_bytes());
        let mut nonce = [0; 12];
        nonce[..4].copy_from_slice(&(issued ^ self.time_mask()).to_be_bytes());
        nonce[4..].copy_from_slice(&signature.as_bytes()[..8]);
        nonce
    }

    /// Return the number that hides the server's uptime in a nonce.
    fn time_mask(&self) -> u32 {
        u32::from_be_bytes(short_hash(&self.secret))
    }
}

/// Participants and rooms whose credentials are refused, up to an expiry.
#[derive(Default)]
pub(crate) struct Revocations {
    until: HashMap<Digest, u64>,
    by_end: BTreeSet<(u64, Digest)>,
}

impl Revocations {
    pub(crate) fn add(&mut self, subject: Digest, until: u64) {
        let end = self.until.entry(subject).or_insert(until);
        self.by_end.remove(&(*end, subject));
        *end = until.max(*end);
        self.by_end.insert((*end, subject));
        if self.by_end.len() > MAX_REVOCATIONS {
            self.forget_first();
        }
    }

    pub(crate) fn covers(&self, user: &User) -> bool {
        [user.room, user.participant]
            .iter()
            .any(|subject| self.until.get(subject).is_some_and(|&end| user.expiry <= end))
    }

    /// Forget the revocations whose credentials have all expired.
    pub(crate) fn expire(&mut self, unix_time: u64) {
        while self.by_end.first().is_some_and(|&(end, _)| end < unix_time) {
            self.forget_first();
        }
    }

    fn forget_first(&mut self) {
        if let Some((_, subject)) = self.by_end.pop_first() {
            self.until.remove(&subject);
        }
    }
}
