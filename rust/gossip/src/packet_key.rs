//! ChaCha20-Poly1305 (RFC 8439) for the packets of one direction, in Rust or, with the feature `assembly`, by ring.

#[cfg(feature = "assembly")]
pub(crate) use assembly::PacketKey;
#[cfg(not(feature = "assembly"))]
pub(crate) use portable::PacketKey;

/// Size of the authentication tag in bytes.
pub(crate) const TAG: usize = 16;

/// Convert a packet number to a nonce. A number must not be used twice for encryption with one key.
fn nonce(number: u64) -> [u8; 12] {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&number.to_le_bytes());
    nonce
}

#[cfg(any(test, not(feature = "assembly")))]
mod portable {
    use chacha20poly1305::aead::AeadInOut;
    use chacha20poly1305::{ChaCha20Poly1305, KeyInit};

    use super::{TAG, nonce};

    #[derive(Clone)]
    pub(crate) struct PacketKey(ChaCha20Poly1305);

    impl PacketKey {
        pub(crate) fn new(bytes: &[u8; 32]) -> Self {
            Self(ChaCha20Poly1305::new(bytes.into()))
        }

        /// Encrypt a payload in place, with the packet `number` as nonce and `head` as associated data. Return the authentication tag.
        pub(crate) fn seal(&self, number: u64, head: &[u8], payload: &mut [u8]) -> [u8; TAG] {
            let tag = self.0.encrypt_inout_detached(&nonce(number).into(), head, payload.into());
            tag.expect("a payload of at most 1 MiB is below the cipher's 256 GiB").into()
        }

        /// Decrypt a payload in place. Return false if the packet is not authentic; the payload is then invalid.
        pub(crate) fn open(&self, number: u64, head: &[u8], tag: &[u8; TAG], sealed: &mut [u8]) -> bool {
            self.0.decrypt_inout_detached(&nonce(number).into(), head, sealed.into(), tag.into()).is_ok()
        }
    }
}

#[cfg(feature = "assembly")]
mod assembly {
    use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
    use zeroize::Zeroizing;

    use super::{TAG, nonce};

    /// Raw ChaCha20-Poly1305 key, zeroed on drop. The `ring` crate does not erase its own key object from memory, so that object is rebuilt
    /// for each packet, which costs no more than a copy.
    #[derive(Clone)]
    pub(crate) struct PacketKey(Zeroizing<[u8; 32]>);

    impl PacketKey {
        pub(crate) fn new(bytes: &[u8; 32]) -> Self {
            Self(Zeroizing::new(*bytes))
        }

        pub(crate) fn seal(&self, number: u64, head: &[u8], payload: &mut [u8]) -> [u8; TAG] {
            let number = Nonce::assume_unique_for_key(nonce(number));
            let tag = self.cipher().seal_in_place_separate_tag(number, Aad::from(head), payload);
            let tag = tag.expect("a payload of at most 1 MiB is below the cipher's 256 GiB");
            tag.as_ref().try_into().expect("a tag has 16 bytes")
        }

        pub(crate) fn open(&self, number: u64, head: &[u8], tag: &[u8; TAG], sealed: &mut [u8]) -> bool {
            let number = Nonce::assume_unique_for_key(nonce(number));
            let opened = self.cipher().open_in_place_separate_tag(number, Aad::from(head), (*tag).into(), sealed, 0..);
            opened.is_ok()
        }

        fn cipher(&self) -> LessSafeKey {
            LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &*self.0).expect("the cipher takes 32 bytes"))
        }
    }
}

#[cfg(all(test, feature = "assembly"))]
mod tests {
    use proptest::prelude::*;

    use super::{assembly, portable};

    proptest! {
        #[test]
        fn both_gossip_cipher_implementations_produce_and_reject_the_same_packets(
            key: [u8; 32],
            number: u64,
            head in prop::collection::vec(any::<u8>(), 0..50),
            payload in prop::collection::vec(any::<u8>(), 0..300),
            forged: [bool; 3],
        ) {
            let (one, other) = (assembly::PacketKey::new(&key), portable::PacketKey::new(&key));
            let (mut sealed, mut same) = (payload.clone(), payload.clone());
            let mut tag = one.seal(number, &head, &mut sealed);
            prop_assert_eq!(other.seal(number, &head, &mut same), tag);
            prop_assert_eq!(&same, &sealed);
            tag[0] ^= u8::from(forged[0]);
            let number = number ^ u64::from(forged[1]);
            if let (true, Some(first)) = (forged[2], sealed.first_mut()) {
                *first ^= 1;
            }
            let is_good = !(forged[0] || forged[1] || forged[2] && !payload.is_empty());
            let mut same = sealed.clone();
            prop_assert_eq!(one.open(number, &head, &tag, &mut sealed), is_good);
            prop_assert_eq!(other.open(number, &head, &tag, &mut same), is_good);
            if is_good {
                prop_assert_eq!(&sealed, &payload);
                prop_assert_eq!(&same, &payload);
            }
        }
    }
}
