//! SRTP and SRTCP (RFC 3711, RFC 7714): encryption of packets towards one peer, and decryption of its reports.

use str0m::crypto::dtls::SrtpProfile;
use str0m::crypto::{
    AeadAes128Gcm, AeadAes128GcmCipher, AeadAes256GcmCipher, Aes128CmSha1_80, Aes128CmSha1_80Cipher, CryptoProvider,
};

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

enum Cipher {
    Aead { cipher: Aead, salt: [u8; 12] },
    Counter { cipher: Box<dyn Aes128CmSha1_80Cipher>, salt: [u8; 14], auth_key: [u8; 20] },
}

enum Aead {
    Aes128(Box<dyn AeadAes128GcmCipher>),
    Aes256(Box<dyn AeadAes256GcmCipher>),
}

/// Return the ciphers of both directions of a connection, or None for an unsupported SRTP profile.
pub(crate) fn ciphers(keys: &SrtpKeyMaterial) -> Option<(SrtpEncryptor, SrtcpDecryptor)> {
    let encryptor = SrtpEncryptor {
        rtp: Cipher::derive(keys, keys.is_client, SRTP_LABEL, true)?,
        rtcp: Cipher::derive(keys, keys.is_client, SRTCP_LABEL, true)?,
        index: 0,
    };
    Some((encryptor, SrtcpDecryptor { rtcp: Cipher::derive(keys, !keys.is_client, SRTCP_LABEL, false)? }))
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
                out.resize(body + payload.len() + AeadAes128Gcm::TAG_LEN, 0);
                let nonce = AeadAes128Gcm::rtp_iv(*salt, ssrc, (number >> 16) as u32, number as u16);
                cipher.encrypt(&nonce, header, payload, &mut out[body..]);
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
        let (head, rest) = report.split_at(RTCP_HEAD);
        let ssrc = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
        let index = (self.index | ENCRYPTED).to_be_bytes();
        let start = out.len();
        out.extend_from_slice(head);
        let body = out.len();
        match &mut self.rtcp {
            Cipher::Aead { cipher, salt } => {
                out.resize(body + rest.len() + AeadAes128Gcm::TAG_LEN, 0);
                let nonce = AeadAes128Gcm::rtcp_iv(*salt, ssrc, self.index);
                cipher.encrypt(&nonce, &[head, &index].concat(), rest, &mut out[body..]);
                out.extend_from_slice(&index);
            }
            Cipher::Counter { cipher, salt, auth_key } => {
                let end = body + rest.len();
                out.resize(end, 0);
                let iv = Aes128CmSha1_80::rtp_iv(*salt, ssrc, self.index.into());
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
                cipher.decrypt(&nonce, &[head, index].concat(), body, &mut report[RTCP_HEAD..])?;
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

impl Aead {
    fn encrypt(&mut self, nonce: &[u8; 12], aad: &[u8], input: &[u8], output: &mut [u8]) {
        match self {
            Self::Aes128(cipher) => cipher.encrypt(nonce, aad, input, output),
            Self::Aes256(cipher) => cipher.encrypt(nonce, aad, input, output),
        }
        .expect("the buffer is large enough");
    }

    fn decrypt(&mut self, nonce: &[u8; 12], aad: &[u8], input: &[u8], output: &mut [u8]) -> Option<usize> {
        match self {
            Self::Aes128(cipher) => cipher.decrypt(nonce, &[aad], input, output),
            Self::Aes256(cipher) => cipher.decrypt(nonce, &[aad], input, output),
        }
        .ok()
    }
}

impl Cipher {
    fn derive(keys: &SrtpKeyMaterial, of_client: bool, label: u8, encrypts: bool) -> Option<Self> {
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
        let (session, auth_key, salt) = (derived(label, key_len), derived(label + 1, 20), derived(label + 2, salt_len));
        Some(match keys.profile {
            SrtpProfile::AEAD_AES_128_GCM => {
                let cipher = srtp_provider.aead_aes_128_gcm().create_cipher(session.try_into().ok()?, encrypts);
                Self::Aead { cipher: Aead::Aes128(cipher), salt: salt.try_into().ok()? }
            }
            SrtpProfile::AEAD_AES_256_GCM => {
                let cipher = srtp_provider.aead_aes_256_gcm().create_cipher(session.try_into().ok()?, encrypts);
                Self::Aead { cipher: Aead::Aes256(cipher), salt: salt.try_into().ok()? }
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
    fn one_side_opens_what_the_other_has_sealed_and_nothing_else() {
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
