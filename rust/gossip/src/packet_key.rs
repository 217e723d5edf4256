//! ChaCha20-Poly1305 (RFC 8439) for the packets of one direction, in Rust or, with the feature `assembly`, by ring.
//!
//! With ring, large packets can use AES-256-GCM instead, which takes less than half of the time on a processor with instructions for it.

#[cfg(feature = "assembly")]
pub(crate) use assembly::PacketKey;
#[cfg(not(feature = "assembly"))]
pub(crate) use portable::PacketKey;

/// Size of the authentication tag in bytes.
pub(crate) const TAG: usize = 16;

/// Authenticated cipher of one packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cipher {
    ChaCha,
    /// Available only if [`has_fast_aes`].
    Aes,
}

/// Return whether this build has AES-GCM, and the processor has the instructions that make it faster than ChaCha20-Poly1305.
pub(crate) fn has_fast_aes() -> bool {
    #[cfg(target_arch = "x86_64")]
    let has_instructions =
        is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq") && is_x86_feature_detected!("avx");
    #[cfg(target_arch = "aarch64")]
    let has_instructions = std::arch::is_aarch64_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    let has_instructions = false;
    has_instructions && cfg!(feature = "assembly")
}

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

    use super::{Cipher, TAG, nonce};

    #[derive(Clone)]
    pub(crate) struct PacketKey(ChaCha20Poly1305);

    impl PacketKey {
        pub(crate) fn new(bytes: &[u8; 32]) -> Self {
            Self(ChaCha20Poly1305::new(bytes.into()))
        }

        /// Encrypt a payload in place, with the packet `number` as nonce and `head` as associated data. Return the authentication tag.
        pub(crate) fn seal(&self, cipher: Cipher, number: u64, head: &[u8], payload: &mut [u8]) -> [u8; TAG] {
            assert_eq!(cipher, Cipher::ChaCha, "AES needs the feature `assembly`");
            let tag = self.0.encrypt_inout_detached(&nonce(number).into(), head, payload.into());
            tag.expect("a payload of at most 1 MiB is below the cipher's 256 GiB").into()
        }

        /// Decrypt a payload in place. Return false if the packet is not authentic; the payload is then invalid.
        pub(crate) fn open(
            &self,
            cipher: Cipher,
            number: u64,
            head: &[u8],
            tag: &[u8; TAG],
            sealed: &mut [u8],
        ) -> bool {
            cipher == Cipher::ChaCha
                && self.0.decrypt_inout_detached(&nonce(number).into(), head, sealed.into(), tag.into()).is_ok()
        }
    }
}

#[cfg(feature = "assembly")]
mod assembly {
    use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
    use zeroize::Zeroizing;

    use super::{Cipher, TAG, nonce};

    const AES_CONTEXT: &str = "palaver 2026 aes packet key v1";

    /// Raw ChaCha20-Poly1305 key, zeroed on drop. The `ring` crate does not erase its own key object from memory, so that object is rebuilt
    /// for each packet, which costs no more than a copy.
    #[derive(Clone)]
    pub(crate) struct PacketKey(Zeroizing<[u8; 32]>);

    impl PacketKey {
        pub(crate) fn new(bytes: &[u8; 32]) -> Self {
            Self(Zeroizing::new(*bytes))
        }

        pub(crate) fn seal(&self, cipher: Cipher, number: u64, head: &[u8], payload: &mut [u8]) -> [u8; TAG] {
            let (key, nonce) = (self.key_for(cipher, number), Nonce::assume_unique_for_key(nonce(number)));
            let tag = key.seal_in_place_separate_tag(nonce, Aad::from(head), payload);
            let tag = tag.expect("a payload of at most 1 MiB is below the cipher's 256 GiB");
            tag.as_ref().try_into().expect("a tag has 16 bytes")
        }

        pub(crate) fn open(
            &self,
            cipher: Cipher,
            number: u64,
            head: &[u8],
            tag: &[u8; TAG],
            sealed: &mut [u8],
        ) -> bool {
            let (key, nonce) = (self.key_for(cipher, number), Nonce::assume_unique_for_key(nonce(number)));
            key.open_in_place_separate_tag(nonce, Aad::from(head), (*tag).into(), sealed, 0..).is_ok()
        }

        /// Return the key of one packet. Each AES packet has a key of its own, because a link lasts as long as its processes, and one
        /// AES-GCM key must not encrypt more than 2^23 packets (RFC 9001 §6.6).
        fn key_for(&self, cipher: Cipher, number: u64) -> LessSafeKey {
            let key = match cipher {
                Cipher::ChaCha => UnboundKey::new(&CHACHA20_POLY1305, &*self.0),
                Cipher::Aes => {
                    let mut material = Zeroizing::new([0; 40]);
                    material[..32].copy_from_slice(&*self.0);
                    material[32..].copy_from_slice(&number.to_le_bytes());
                    UnboundKey::new(&AES_256_GCM, &*Zeroizing::new(blake3::derive_key(AES_CONTEXT, &*material)))
                }
            };
            LessSafeKey::new(key.expect("both ciphers take 32 bytes"))
        }
    }
}

#[cfg(all(test, feature = "assembly"))]
mod tests {
    use proptest::prelude::*;

    use super::Cipher::{Aes, ChaCha};
    use super::{assembly, portable};

    /// The expected bytes are from the Python packages blake3 and cryptography.
    #[test]
    fn an_aes_packet_has_the_documented_key_and_nonce() {
        let mut payload = *b"payload";
        let tag = assembly::PacketKey::new(&[7; 32]).seal(Aes, 5, b"head", &mut payload);
        assert_eq!(
            (payload, u128::from_be_bytes(tag)),
            ([28, 222, 20, 195, 215, 185, 117], 0xa5bf_4f9c_6a16_44c2_3cb0_b8ad_f588_e5ec)
        );
    }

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
            let mut tag = one.seal(ChaCha, number, &head, &mut sealed);
            prop_assert_eq!(other.seal(ChaCha, number, &head, &mut same), tag);
            prop_assert_eq!(&same, &sealed);
            tag[0] ^= u8::from(forged[0]);
            let number = number ^ u64::from(forged[1]);
            if let (true, Some(first)) = (forged[2], sealed.first_mut()) {
                *first ^= 1;
            }
            let is_good = !(forged[0] || forged[1] || forged[2] && !payload.is_empty());
            let mut same = sealed.clone();
            prop_assert_eq!(one.open(ChaCha, number, &head, &tag, &mut sealed), is_good);
            prop_assert_eq!(other.open(ChaCha, number, &head, &tag, &mut same), is_good);
            if is_good {
                prop_assert_eq!(&sealed, &payload);
                prop_assert_eq!(&same, &payload);
            }
        }
    }
}
