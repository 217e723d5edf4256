//! Keys of one direction of a connection, and the protection of a single record with them (RFC 8446 § 5.2, § 5.3, § 7.2 and § 7.3).

use aws_lc_rs::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{self, KeyType, Prk};
use zeroize::Zeroizing;

/// Size of the header of a record, in bytes.
pub(crate) const HEADER_BYTES: usize = 5;
/// Size of the authentication tag of every cipher suite, in bytes.
pub(crate) const TAG_BYTES: usize = 16;
/// Content type in the header of every encrypted record.
pub(crate) const APPLICATION_DATA: u8 = 23;

/// Cipher suite of TLS 1.3.
#[derive(Clone, Copy)]
pub(crate) struct Suite {
    pub(crate) id: u16,
    cipher: &'static aead::Algorithm,
    hash: hkdf::Algorithm,
}

impl Suite {
    /// Return the suite with this number of RFC 8446 § B.4, or None if rustls does not negotiate it.
    pub(crate) fn with_id(id: u16) -> Option<Self> {
        let (cipher, hash) = match id {
            0x1301 => (&aead::AES_128_GCM, hkdf::HKDF_SHA256),
            0x1302 => (&aead::AES_256_GCM, hkdf::HKDF_SHA384),
            0x1303 => (&aead::CHACHA20_POLY1305, hkdf::HKDF_SHA256),
            _ => return None,
        };
        Some(Self { id, cipher, hash })
    }

    pub(crate) fn secret_bytes(self) -> usize {
        self.hash.len()
    }

    /// Return HKDF-Expand-Label with an empty context (§ 7.1).
    fn expand(self, secret: &[u8], label: &[u8], size: usize) -> Zeroizing<Vec<u8>> {
        struct Size(usize);
        impl KeyType for Size {
            fn len(&self) -> usize {
                self.0
            }
        }
        const PREFIX: &[u8] = b"tls13 ";
        let sizes = [0, size as u8, (PREFIX.len() + label.len()) as u8];
        let mut output = Zeroizing::new(vec![0; size]);
        Prk::new_less_safe(self.hash, secret)
            .expand(&[&sizes, PREFIX, label, &[0]], Size(size))
            .and_then(|key| key.fill(&mut output))
            .expect("no key is longer than a hash");
        output
    }
}

/// Traffic secret of one direction, the key and IV that follow from the secret, and the number of the next record.
pub(crate) struct TrafficKeys {
    pub(crate) suite: Suite,
    pub(crate) secret: Zeroizing<Vec<u8>>,
    pub(crate) sequence: u64,
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
}

impl TrafficKeys {
    pub(crate) fn new(suite: Suite, secret: &[u8], sequence: u64) -> Self {
        let key = UnboundKey::new(suite.cipher, &suite.expand(secret, b"key", suite.cipher.key_len()));
        let key = LessSafeKey::new(key.expect("the key has the cipher's size"));
        let mut iv = [0; NONCE_LEN];
        iv.copy_from_slice(&suite.expand(secret, b"iv", NONCE_LEN));
        Self { suite, secret: Zeroizing::new(secret.to_vec()), sequence, key, iv }
    }

    /// Replace the keys by those that follow a KeyUpdate.
    pub(crate) fn update(&mut self) {
        *self = Self::new(self.suite, &self.suite.expand(&self.secret, b"traffic upd", self.secret.len()), 0);
    }

    /// Append a record with `content` of at most 16 KiB to `output`.
    pub(crate) fn seal(&mut self, content_type: u8, content: &[u8], output: &mut Vec<u8>) {
        let [high, low] = u16::try_from(content.len() + 1 + TAG_BYTES).expect("a record has 16 KiB").to_be_bytes();
        let header = [APPLICATION_DATA, 3, 3, high, low];
        output.extend_from_slice(&header);
        let start = output.len();
        output.extend_from_slice(content);
        output.push(content_type);
        let nonce = self.next_nonce();
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(header), &mut output[start..]);
        output.extend_from_slice(tag.expect("a record is far below the cipher's limit").as_ref());
    }

    /// Decrypt a record in place. Return its content with type and padding, or None if the record is not authentic.
    pub(crate) fn open<'a>(&mut self, header: [u8; HEADER_BYTES], ciphertext: &'a mut [u8]) -> Option<&'a [u8]> {
        let nonce = self.next_nonce();
        self.key.open_in_place(nonce, Aad::from(header), ciphertext).ok().map(|inner| &*inner)
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = self.iv;
        let counter = self.sequence.to_be_bytes();
        nonce[NONCE_LEN - counter.len()..].iter_mut().zip(counter).for_each(|(byte, mask)| *byte ^= mask);
        self.sequence += 1;
        Nonce::assume_unique_for_key(nonce)
    }
}
