//! SRTP and SRTCP (RFC 3711, RFC 7714): encryption of packets towards one peer, and decryption of its reports and late packets.

use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use str0m::crypto::dtls::SrtpProfile;
use str0m::crypto::{AeadAes128Gcm, Aes128CmSha1_80, Aes128CmSha1_80Cipher, CryptoProvider};

use crate::keys::{CRYPTO, SrtpKeyMaterial, hmac};

/// Length of the unencrypted start of an RTCP packet in bytes: header and SSRC.
const RTCP_HEAD: usize = 8;
/// Size of the SRTCP index in bytes.
const INDEX: usize = 4;
/// Flag in the SRTCP index that marks an encrypted packet.
const ENCRYPTED: u32 = 1 << 31;
const BLOCK: usize = 16;
/// Key derivation labels of the encryption keys. The two labels after each give the authentication key and the salt (RFC 3711 § 4.3).
const SRTP_LABEL: u8 = 0;
const SRTCP_LABEL: u8 = 3;

/// Encryptor for the RTP and RTCP packets to one peer.
pub(crate) struct SrtpEncryptor {
    rtp: Cipher,
    rtcp: Cipher,
    /// SRTCP index: number of reports sent so far.
    index: u32,
}

pub(crate) struct SrtcpDecryptor {
    rtcp: Cipher,
}

/// Decryptor for a peer's RTP packets. The caller must reject replays.
pub(crate) struct SrtpDecryptor {
    rtp: Cipher,
}

/// Editor for the RTCP packets that str0m has encrypted for a peer.
pub(crate) struct SrtcpEditor {
    decryptor: SrtcpDecryptor,
    encryptor: SrtpEncryptor,
}

/// Keys of one direction, for either RTP or RTCP (RFC 3711 § 4.3).
#[derive(Debug, PartialEq)]
struct SessionKeys {
    key: Vec<u8>,
    /// Key of the HMAC. AEAD profiles do not use it.
    auth_key: Vec<u8>,
    salt: Vec<u8>,
}

enum Cipher {
    Aead { cipher: Aead, salt: [u8; 12] },
    Counter { cipher: Box<dyn Aes128CmSha1_80Cipher>, salt: [u8; 14], auth_key: [u8; 20] },
}

/// AES-GCM with a key of 128 or 256 bits. The ciphers of str0m would put one more pointer, and so a cache miss, before the key.
struct Aead(LessSafeKey);

/// Return the ciphers of both directions of a connection, or None for an unsupported SRTP profile.
pub(crate) fn ciphers(keys: &SrtpKeyMaterial) -> Option<(SrtpEncryptor, SrtcpDecryptor)> {
    let cipher = |label, encrypts| {
        Cipher::new(keys.profile, SessionKeys::derive(keys, keys.is_client == encrypts, label)?, encrypts)
    };
    let encryptor = SrtpEncryptor { rtp: cipher(SRTP_LABEL, true)?, rtcp: cipher(SRTCP_LABEL, true)?, index: 0 };
    Some((encryptor, SrtcpDecryptor { rtcp: cipher(SRTCP_LABEL, false)? }))
}

impl SrtpEncryptor {
    /// Encrypt an RTP packet and append it to `out`. The same sequence number must never be used twice with an SSRC: two packets would have
    /// the same key and nonce.
    pub(crate) fn encrypt_rtp(&mut self, header: &[u8], ssrc: u32, number: u64, payload: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(header);
        let body = out.len();
        match &mut self.rtp {
            Cipher::Aead { cipher, salt } => {
                let nonce = AeadAes128Gcm::rtp_iv(*salt, ssrc, (number >> 16) as u32, number as u16);
                cipher.encrypt(nonce, header, payload, out);
            }
            Cipher::Counter { cipher, salt, auth_key } => {
                let end = body + payload.len();
                out.resize(end + Aes128CmSha1_80::HMAC_TAG_LEN, 0);
                let iv = Aes128CmSha1_80::rtp_iv(*salt, ssrc, number);
                cipher.encrypt(&iv, payload, &mut out[body..end]).expect("the buffer is large enough");
                Aes128CmSha1_80::rtp_hmac(hmac, auth_key, &mut out[start..], number, end - start);
            }
        }
    }

    /// Encrypt an RTCP packet and append it to `out`.
    pub(crate) fn encrypt_rtcp(&mut self, report: &[u8], out: &mut Vec<u8>) {
        self.index += 1;
        self.encrypt_rtcp_as(self.index, report, out);
    }

    fn encrypt_rtcp_as(&mut self, number: u32, report: &[u8], out: &mut Vec<u8>) {
        let (head, rest) = report.split_at(RTCP_HEAD);
        let ssrc = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
        let index = (number | ENCRYPTED).to_be_bytes();
        let start = out.len();
        out.extend_from_slice(head);
        let body = out.len();
        match &mut self.rtcp {
            Cipher::Aead { cipher, salt } => {
                let nonce = AeadAes128Gcm::rtcp_iv(*salt, ssrc, number);
                cipher.encrypt(nonce, &[head, &index].concat(), rest, out);
                out.extend_from_slice(&index);
            }
            Cipher::Counter { cipher, salt, auth_key } => {
                let end = body + rest.len();
                out.resize(end, 0);
                let iv = Aes128CmSha1_80::rtp_iv(*salt, ssrc, number.into());
                cipher.encrypt(&iv, rest, &mut out[body..]).expect("the buffer is large enough");
                out.extend_from_slice(&index);
                out.resize(end + INDEX + Aes128CmSha1_80::HMAC_TAG_LEN, 0);
                Aes128CmSha1_80::rtcp_hmac(hmac, auth_key, &mut out[start..], end + INDEX - start);
            }
        }
    }
}

impl SrtcpDecryptor {
    /// Decrypt an SRTCP packet. Return None if authentication fails. There is no replay protection, because an old report does no harm.
    pub(crate) fn decrypt(&mut self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let head = encrypted.get(..RTCP_HEAD)?;
        let ssrc = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
        let mut report = head.to_vec();
        match &mut self.rtcp {
            Cipher::Aead { cipher, salt } => {
                let end = encrypted.len().checked_sub(INDEX)?;
                let body = encrypted.get(RTCP_HEAD..end)?;
                let index = encrypted.last_chunk::<INDEX>()?;
                let length = body.len().checked_sub(AeadAes128Gcm::TAG_LEN)?;
                report.resize(RTCP_HEAD + length, 0);
                let nonce = AeadAes128Gcm::rtcp_iv(*salt, ssrc, u32::from_be_bytes(*index) & !ENCRYPTED);
                cipher.decrypt(nonce, &[head, index].concat(), body, &mut report[RTCP_HEAD..])?;
            }
            Cipher::Counter { cipher, salt, auth_key } => {
                let end = encrypted.len().checked_sub(Aes128CmSha1_80::HMAC_TAG_LEN)?;
                let (signed, tag) = encrypted.split_at(end);
                let body = signed.get(RTCP_HEAD..end.checked_sub(INDEX)?)?;
                if !Aes128CmSha1_80::rtcp_verify(hmac, auth_key, signed, tag) {
                    return None;
                }
                let index = u32::from_be_bytes(*signed.last_chunk::<INDEX>()?) & !ENCRYPTED;
                report.resize(RTCP_HEAD + body.len(), 0);
                let iv = Aes128CmSha1_80::rtp_iv(*salt, ssrc, index.into());
                cipher.decrypt(&iv, body, &mut report[RTCP_HEAD..]).ok()?;
            }
        }
        Some(report)
    }
}

impl SrtpDecryptor {
    pub(crate) fn new(keys: &SrtpKeyMaterial) -> Option<Self> {
        Some(Self { rtp: Cipher::new(keys.profile, SessionKeys::derive(keys, !keys.is_client, SRTP_LABEL)?, false)? })
    }

    /// Return the payload of a packet with this size of its header and this extended sequence number, or None if authentication fails.
    pub(crate) fn decrypt(&mut self, encrypted: &[u8], header_size: usize, number: u64) -> Option<Vec<u8>> {
        let (header, body) = encrypted.split_at_checked(header_size)?;
        let ssrc = u32::from_be_bytes(*header.get(8..)?.first_chunk()?);
        match &mut self.rtp {
            Cipher::Aead { cipher, salt } => {
                let mut payload = vec![0; body.len().checked_sub(AeadAes128Gcm::TAG_LEN)?];
                let nonce = AeadAes128Gcm::rtp_iv(*salt, ssrc, (number >> 16) as u32, number as u16);
                cipher.decrypt(nonce, header, body, &mut payload).map(|()| payload)
            }
            Cipher::Counter { cipher, salt, auth_key } => {
                let mut payload = vec![0; body.len().checked_sub(Aes128CmSha1_80::HMAC_TAG_LEN)?];
                let (signed, tag) = encrypted.split_at(header_size + payload.len());
                if !Aes128CmSha1_80::rtp_verify(hmac, auth_key, signed, number, tag) {
                    return None;
                }
                let iv = Aes128CmSha1_80::rtp_iv(*salt, ssrc, number);
                cipher.decrypt(&iv, &signed[header_size..], &mut payload).ok().map(|()| payload)
            }
        }
    }
}

impl SrtcpEditor {
    pub(crate) fn new(keys: &SrtpKeyMaterial) -> Option<Self> {
        let rtcp = Cipher::new(keys.profile, SessionKeys::derive(keys, keys.is_client, SRTCP_LABEL)?, false)?;
        Some(Self { decryptor: SrtcpDecryptor { rtcp }, encryptor: ciphers(keys)?.0 })
    }

    /// Return a packet with changed content. The result has the nonce of the original, which must therefore never be sent.
    pub(crate) fn edit(&mut self, encrypted: &[u8], change: impl FnOnce(&mut [u8])) -> Option<Vec<u8>> {
        let mut report = self.decryptor.decrypt(encrypted)?;
        change(&mut report);
        let index = match self.decryptor.rtcp {
            Cipher::Aead { .. } => encrypted.last_chunk()?,
            Cipher::Counter { .. } => encrypted[report.len()..].first_chunk()?,
        };
        let mut edited = Vec::with_capacity(encrypted.len());
        self.encryptor.encrypt_rtcp_as(u32::from_be_bytes(*index) & !ENCRYPTED, &report, &mut edited);
        Some(edited)
    }
}

impl Aead {
    /// Append the encrypted `input` and its authentication tag to `out`.
    fn encrypt(&self, nonce: [u8; 12], aad: &[u8], input: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(input);
        let tag =
            self.0.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(aad), &mut out[start..]);
        out.extend_from_slice(tag.expect("a packet is within the size limit of AES-GCM").as_ref());
    }

    /// Decrypt `input`, which is longer than `output` by its authentication tag. Return None if authentication fails.
    fn decrypt(&self, nonce: [u8; 12], aad: &[u8], input: &[u8], output: &mut [u8]) -> Option<()> {
        let (encrypted, tag) = input.split_at(output.len());
        self.0.open_separate_gather(Nonce::assume_unique_for_key(nonce), Aad::from(aad), encrypted, tag, output).ok()
    }
}

impl SessionKeys {
    fn derive(keys: &SrtpKeyMaterial, of_client: bool, label: u8) -> Option<Self> {
        let CryptoProvider { srtp_provider, .. } = **CRYPTO;
        let (key_len, salt_len) = match keys.profile {
            SrtpProfile::AEAD_AES_128_GCM => (16, 12),
            SrtpProfile::AEAD_AES_256_GCM => (32, 12),
            SrtpProfile::AES128_CM_SHA1_80 => (16, 14),
            _ => return None,
        };
        let side = usize::from(!of_client);
        let (master_keys, master_salts) = keys.material.split_at_checked(2 * key_len)?;
        let master_key = master_keys.chunks_exact(key_len).nth(side)?;
        let master_salt = master_salts.chunks_exact(salt_len).nth(side)?;
        let derived = |label: u8, length: usize| {
            let mut stream = Vec::new();
            for count in 0..length.div_ceil(BLOCK) {
                let (mut input, mut output) = ([0; BLOCK], [0; 2 * BLOCK]);
                input[..salt_len].copy_from_slice(master_salt);
                input[7] ^= label;
                input[BLOCK - 1] = count as u8;
                if key_len == 16 {
                    srtp_provider.srtp_aes_128_ecb_round(master_key, &input, &mut output);
                } else {
                    srtp_provider.srtp_aes_256_ecb_round(master_key, &input, &mut output);
                }
                stream.extend_from_slice(&output[..BLOCK]);
            }
            stream.truncate(length);
            stream
        };
        Some(Self {
            key: derived(label, key_len),
            auth_key: derived(label + 1, 20),
            salt: derived(label + 2, salt_len),
        })
    }
}

impl Cipher {
    fn new(profile: SrtpProfile, keys: SessionKeys, encrypts: bool) -> Option<Self> {
        let CryptoProvider { srtp_provider, .. } = **CRYPTO;
        let SessionKeys { key: session, auth_key, salt } = keys;
        Some(match profile {
            SrtpProfile::AEAD_AES_128_GCM | SrtpProfile::AEAD_AES_256_GCM => {
                let algorithm = if profile == SrtpProfile::AEAD_AES_128_GCM { &AES_128_GCM } else { &AES_256_GCM };
                let key = LessSafeKey::new(UnboundKey::new(algorithm, &session).ok()?);
                Self::Aead { cipher: Aead(key), salt: salt.try_into().ok()? }
            }
            _ => Self::Counter {
                cipher: srtp_provider.aes_128_cm_sha1_80().create_cipher(session.try_into().ok()?, encrypts),
                salt: salt.try_into().ok()?,
                auth_key: auth_key.try_into().ok()?,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILES: [SrtpProfile; 3] =
        [SrtpProfile::AEAD_AES_128_GCM, SrtpProfile::AEAD_AES_256_GCM, SrtpProfile::AES128_CM_SHA1_80];

    fn keys(profile: SrtpProfile, is_client: bool) -> SrtpKeyMaterial {
        let material = (0..profile.keying_material_len()).map(|at| at as u8).collect();
        SrtpKeyMaterial { profile, material, is_client }
    }

    #[test]
    fn an_edited_report_equals_one_that_had_the_new_content_from_the_start() {
        for keys in PROFILES.map(|profile| keys(profile, true)) {
            let [original, expected] = [1, 2].map(|content| {
                let mut encrypted = Vec::new();
                let report = [0x80, 201, 0, 2, 0, 0, 0, 7, content, 0, 0, 0];
                ciphers(&keys).unwrap().0.encrypt_rtcp_as(77, &report, &mut encrypted);
                encrypted
            });
            assert_eq!(SrtcpEditor::new(&keys).unwrap().edit(&original, |report| report[8] = 2), Some(expected));
        }
    }

    /// Master key and master salt of RFC 3711 § B.3.
    const MASTER: [&str; 2] = ["e1f97a0d3e018be0d64fa32c06de4139", "0ec675ad498afeebb6960b3aabe6"];

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.chars().filter_map(|digit| digit.to_digit(16)).map(|digit| digit as u8).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }

    fn cipher(profile: SrtpProfile, key: &[u8], salt: &[u8], encrypts: bool) -> Cipher {
        let keys = SessionKeys { key: key.to_vec(), auth_key: vec![0; 20], salt: salt.to_vec() };
        Cipher::new(profile, keys, encrypts).expect("a known profile")
    }

    fn encryptor(profile: SrtpProfile, key: &[u8], salt: &[u8]) -> SrtpEncryptor {
        SrtpEncryptor { rtp: cipher(profile, key, salt, true), rtcp: cipher(profile, key, salt, true), index: 0 }
    }

    /// Return the output of a DTLS handshake in which this side has `MASTER`, and the other side zeros (RFC 5764 § 4.2).
    fn exported(is_client: bool) -> SrtpKeyMaterial {
        let both_sides = |own: Vec<u8>| {
            let other = vec![0; own.len()];
            if is_client { [own, other] } else { [other, own] }.concat()
        };
        let material = MASTER.map(hex).map(both_sides).concat();
        SrtpKeyMaterial { profile: SrtpProfile::AES128_CM_SHA1_80, material, is_client }
    }

    #[test]
    fn srtp_key_stream_matches_the_test_vector_of_rfc_3711_b_2() {
        let (key, salt) = (hex("2b7e151628aed2a6abf7158809cf4f3c"), hex("f0f1f2f3f4f5f6f7f8f9fafbfcfd"));
        let mut stream = Vec::new();
        encryptor(SrtpProfile::AES128_CM_SHA1_80, &key, &salt).encrypt_rtp(
            &[],
            0,
            0,
            &vec![0; 0xff02 * BLOCK],
            &mut stream,
        );
        let first =
            "e03ead0935c95e80e166b16dd92b4eb4 d23513162b02d0f72a43a2fe4a5f97ab 41e95b3bb0a2e8dd477901e4fca894c0";
        let last = "ec8cdf7398607cb0f2d21675ea9ea1e4 362b7c3c6773516318a077d7fc5073ae 6a2cc3787889374fbeb4c81b17ba6c44";
        assert_eq!(stream[..3 * BLOCK], hex(first));
        assert_eq!(stream[0xfeff * BLOCK..0xff02 * BLOCK], hex(last));
    }

    #[test]
    fn srtp_session_keys_match_rfc_3711_b_3_in_both_dtls_roles() {
        let (key, salt) = (hex("c61e7a93744f39ee10734afe3ff7a087"), hex("30cbbc08863d8c85d49db34a9ae1"));
        let expected = SessionKeys { key, auth_key: hex("cebe321f6ff7716b6fd4ab49af256a156d38baa4"), salt };
        for is_client in [true, false] {
            assert_eq!(SessionKeys::derive(&exported(is_client), is_client, SRTP_LABEL).as_ref(), Some(&expected));
        }
    }

    /// RFC 3711 has no vector for a whole packet. libsrtp publishes this one for the master key of § B.3.
    #[test]
    fn a_packet_with_hmac_matches_libsrtp_in_both_dtls_roles() {
        let header = hex("800f1234 decafbad cafebabe");
        for is_client in [true, false] {
            let (mut encryptor, _) = ciphers(&exported(is_client)).expect("a known profile");
            let mut packet = Vec::new();
            encryptor.encrypt_rtp(&header, 0xcafe_babe, 0x1234, &[0xab; 16], &mut packet);
            assert_eq!(packet[header.len()..], hex("4e55dc4c e79978d8 8ca4d215 949d2402 b78d6acc 99ea179b 8dbb"));
        }
    }

    #[test]
    fn srtp_aes_gcm_matches_the_test_vectors_of_rfc_7714_section_16() {
        let header = hex("8040f17b 8041f8d3 5501a0b2");
        let vectors = [
            (
                SrtpProfile::AEAD_AES_128_GCM,
                16,
                "f24de3a3 fb34de6c acba861c 9d7e4bca be633bd5 0d294e6f 42a5f47a
                 51c7d19b 36de3adf 8833899d 7f27beb1 6a9152cf 765ee439 0cce",
            ),
            (
                SrtpProfile::AEAD_AES_256_GCM,
                32,
                "32b1de78 a822fe12 ef9f78fa 332e33aa b1801238 9a58e2f3 b50b2a02
                 76ffae0f 1ba63799 b87b7aa3 db36dfff d6b0f9bb 7878d7a7 6c13",
            ),
        ];
        for (profile, key_size, expected) in vectors {
            let mut encryptor = encryptor(profile, &Vec::from_iter(0..key_size), b"Quid pro quo");
            let mut packet = Vec::new();
            encryptor.encrypt_rtp(&header, 0x5501_a0b2, 0xf17b, b"Gallia est omnis divisa in partes tres", &mut packet);
            assert_eq!(packet, [header.clone(), hex(expected)].concat(), "{profile}");
        }
    }

    #[test]
    fn srtcp_aes_gcm_matches_the_test_vectors_of_rfc_7714_section_17() {
        let mut report = hex("81c8000d 4d617273 4e545031 4e545032 52545020 0000042a 0000e930 4c756e61");
        report.extend(hex("deadbeef").repeat(5));
        let vectors = [
            (
                SrtpProfile::AEAD_AES_128_GCM,
                16,
                "81c8000d 4d617273 63e94885 dcdab67c a727d766 2f6b7e99 7ff5c0f7 6c06f32d c676a5f1
                 730d6fda 4ce09b46 86303ded 0bb9275b c84aa458 96cf4d2f c5abf872 45d9eade 800005d4",
            ),
            (
                SrtpProfile::AEAD_AES_256_GCM,
                32,
                "81c8000d 4d617273 d50ae4d1 f5ce5d30 4ba297e4 7d470c28 2c3ece5d bffe0a50 a2eaa5c1
                 110555be 8415f658 c61de047 6f1b6fad 1d1eb30c 4446839f 57ff6f6c b26ac3be 800005d4",
            ),
        ];
        for (profile, key_size, expected) in vectors {
            let (key, salt) = (Vec::from_iter(0..key_size), b"Quid pro quo");
            let mut packet = Vec::new();
            SrtpEncryptor { index: 0x5d3, ..encryptor(profile, &key, salt) }.encrypt_rtcp(&report, &mut packet);
            assert_eq!(packet, hex(expected), "{profile}");
            let mut decryptor = SrtcpDecryptor { rtcp: cipher(profile, &key, salt, false) };
            assert_eq!(decryptor.decrypt(&hex(expected)).as_ref(), Some(&report), "{profile}");
        }
    }

    #[test]
    fn srtcp_round_trips_and_rejects_corrupted_or_truncated_packets() {
        for profile in PROFILES {
            let (mut encryptor, _) = ciphers(&keys(profile, true)).expect("a known profile");
            let (_, mut decryptor) = ciphers(&keys(profile, false)).expect("a known profile");
            let report: Vec<u8> = (0..40).collect();
            let mut encrypted = Vec::new();
            encryptor.encrypt_rtcp(&report, &mut encrypted);
            assert_eq!(decryptor.decrypt(&encrypted).as_ref(), Some(&report), "{profile}");
            for at in 0..encrypted.len() {
                let mut other = encrypted.clone();
                other[at] ^= 1;
                assert_eq!(decryptor.decrypt(&other), None, "{profile}, {at}");
            }
            assert!((0..encrypted.len()).all(|length| decryptor.decrypt(&encrypted[..length]).is_none()));
        }
    }
}
