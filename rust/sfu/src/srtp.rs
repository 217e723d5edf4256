//! SRTP and SRTCP (RFC 3711, RFC 7714): encryption of packets towards one peer, and decryption of its reports.

use str0m::crypto::dtls::SrtpProfile;
use str0m::crypto::{
    AeadAes128Gcm, AeadAes128GcmCipher, AeadAes256GcmCipher, Aes128CmSha1_80, Aes128CmSha1_80Cipher, CryptoProvider,
};

use crate::keys::{CRYPTO, SrtpKeyMaterial};

/// Length of the unencrypted start of an RTCP packet in bytes: header and SSRC.
const REPORT_HEAD: usize = 8;
const INDEX: usize = 4;
/// Flag in the SRTCP index that marks an encrypted packet.
const ENCRYPTED: u32 = 1 << 31;
const BLOCK: usize = 16;
/// Key derivation label of the SRTP encryption key; the next two labels give the authentication key and salt (RFC 3711 § 4.3). `REPORTS` is
/// the same for SRTCP.
const PACKETS: u8 = 0;
const REPORTS: u8 = 3;

/// Encryptor for the RTP and RTCP packets to one peer.
pub(crate) struct SrtpEncryptor {
    packets: Cipher,
    reports: Cipher,
    /// SRTCP index: number of reports sent so far.
    index: u32,
}

pub(crate) struct SrtcpDecryptor {
    reports: Cipher,
}

enum Cipher {
    Aead { cipher: Aead, salt: [u8; 12] },
    Counter { cipher: Box<dyn Aes128CmSha1_80Cipher>, salt: [u8; 14], tag_key: [u8; 20] },
}

enum Aead {
    Short(Box<dyn AeadAes128GcmCipher>),
    Long(Box<dyn AeadAes256GcmCipher>),
}

/// Return the ciphers of both directions of a connection, or None for an unsupported SRTP profile.
pub(crate) fn ciphers(keys: &SrtpKeyMaterial) -> Option<(SrtpEncryptor, SrtcpDecryptor)> {
    let encryptor = SrtpEncryptor {
        packets: Cipher::derive(keys, keys.is_client, PACKETS, true)?,
        reports: Cipher::derive(keys, keys.is_client, REPORTS, true)?,
        index: 0,
    };
    Some((encryptor, SrtcpDecryptor { reports: Cipher::derive(keys, !keys.is_client, REPORTS, false)? }))
}

impl SrtpEncryptor {
    /// Encrypt an RTP packet and append it to `out`. The same sequence number must never be used twice with an SSRC: two packets would have
    /// the same key and nonce.
    pub(crate) fn packet(&mut self, header: &[u8], ssrc: u32, number: u64, payload: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(header);
        let body = out.len();
        match &mut self.packets {
            Cipher::Aead { cipher, salt } => {
                out.resize(body + payload.len() + AeadAes128Gcm::TAG_LEN, 0);
                let nonce = AeadAes128Gcm::rtp_iv(*salt, ssrc, (number >> 16) as u32, number as u16);
                cipher.encrypt(&nonce, header, payload, &mut out[body..]);
            }
            Cipher::Counter { cipher, salt, tag_key } => {
                let end = body + payload.len();
                out.resize(end + Aes128CmSha1_80::HMAC_TAG_LEN, 0);
                let start_value = Aes128CmSha1_80::rtp_iv(*salt, ssrc, number);
                cipher.encrypt(&start_value, payload, &mut out[body..end]).expect("the buffer is large enough");
                Aes128CmSha1_80::rtp_hmac(hmac, tag_key, &mut out[start..], number, end - start);
            }
        }
    }

    /// Encrypt an RTCP packet and append it to `out`.
    pub(crate) fn report(&mut self, report: &[u8], out: &mut Vec<u8>) {
        self.index += 1;
        let (head, rest) = report.split_at(REPORT_HEAD);
        let ssrc = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
        let index = (self.index | ENCRYPTED).to_be_bytes();
        let start = out.len();
        out.extend_from_slice(head);
        let body = out.len();
        match &mut self.reports {
            Cipher::Aead { cipher, salt } => {
                out.resize(body + rest.len() + AeadAes128Gcm::TAG_LEN, 0);
                let nonce = AeadAes128Gcm::rtcp_iv(*salt, ssrc, self.index);
                cipher.encrypt(&nonce, &[head, &index].concat(), rest, &mut out[body..]);
                out.extend_from_slice(&index);
            }
            Cipher::Counter { cipher, salt, tag_key } => {
                let end = body + rest.len();
                out.resize(end, 0);
                let start_value = Aes128CmSha1_80::rtp_iv(*salt, ssrc, self.index.into());
                cipher.encrypt(&start_value, rest, &mut out[body..]).expect("the buffer is large enough");
                out.extend_from_slice(&index);
                out.resize(end + INDEX + Aes128CmSha1_80::HMAC_TAG_LEN, 0);
                Aes128CmSha1_80::rtcp_hmac(hmac, tag_key, &mut out[start..], end + INDEX - start);
            }
        }
    }
}

impl SrtcpDecryptor {
    /// Decrypt an SRTCP packet. Return None if authentication fails. There is no replay protection, because an old report does no harm.
    pub(crate) fn report(&mut self, encrypted: &[u8]) -> Option<Vec<u8>> {
        let head = encrypted.get(..REPORT_HEAD)?;
        let ssrc = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
        let mut report = head.to_vec();
        match &mut self.reports {
            Cipher::Aead { cipher, salt } => {
                let end = encrypted.len().checked_sub(INDEX)?;
                let body = encrypted.get(REPORT_HEAD..end)?;
                let index = encrypted.last_chunk::<INDEX>()?;
                let length = body.len().checked_sub(AeadAes128Gcm::TAG_LEN)?;
                report.resize(REPORT_HEAD + length, 0);
                let nonce = AeadAes128Gcm::rtcp_iv(*salt, ssrc, u32::from_be_bytes(*index) & !ENCRYPTED);
                cipher.decrypt(&nonce, &[head, index].concat(), body, &mut report[REPORT_HEAD..])?;
            }
            Cipher::Counter { cipher, salt, tag_key } => {
                let end = encrypted.len().checked_sub(Aes128CmSha1_80::HMAC_TAG_LEN)?;
                let (signed, tag) = encrypted.split_at(end);
                let body = signed.get(REPORT_HEAD..end.checked_sub(INDEX)?)?;
                if !Aes128CmSha1_80::rtcp_verify(hmac, tag_key, signed, tag) {
                    return None;
                }
                let index = u32::from_be_bytes(*signed.last_chunk::<INDEX>()?) & !ENCRYPTED;
                report.resize(REPORT_HEAD + body.len(), 0);
                let start_value = Aes128CmSha1_80::rtp_iv(*salt, ssrc, index.into());
                cipher.decrypt(&start_value, body, &mut report[REPORT_HEAD..]).ok()?;
            }
        }
        Some(report)
    }
}

impl Aead {
    fn encrypt(&mut self, nonce: &[u8; 12], readable: &[u8], input: &[u8], output: &mut [u8]) {
        match self {
            Self::Short(cipher) => cipher.encrypt(nonce, readable, input, output),
            Self::Long(cipher) => cipher.encrypt(nonce, readable, input, output),
        }
        .expect("the buffer is large enough");
    }

    fn decrypt(&mut self, nonce: &[u8; 12], readable: &[u8], input: &[u8], output: &mut [u8]) -> Option<usize> {
        match self {
            Self::Short(cipher) => cipher.decrypt(nonce, &[readable], input, output),
            Self::Long(cipher) => cipher.decrypt(nonce, &[readable], input, output),
        }
        .ok()
    }
}

impl Cipher {
    fn derive(keys: &SrtpKeyMaterial, of_client: bool, label: u8, encrypts: bool) -> Option<Self> {
        let CryptoProvider { srtp_provider, .. } = **CRYPTO;
        let (key, salt) = match keys.profile {
            SrtpProfile::AEAD_AES_128_GCM => (16, 12),
            SrtpProfile::AEAD_AES_256_GCM => (32, 12),
            SrtpProfile::AES128_CM_SHA1_80 => (16, 14),
            _ => return None,
        };
        let other = usize::from(!of_client);
        let master = keys.material.get(other * key..(other + 1) * key)?;
        let master_salt = keys.material.get(2 * key + other * salt..2 * key + (other + 1) * salt)?;
        let derived = |label: u8, length: usize| {
            let mut stream = Vec::new();
            for count in 0..length.div_ceil(BLOCK) {
                let (mut input, mut output) = ([0; BLOCK], [0; 2 * BLOCK]);
                input[..salt].copy_from_slice(master_salt);
                input[7] ^= label;
                input[BLOCK - 1] = count as u8;
                if key == 16 {
                    srtp_provider.srtp_aes_128_ecb_round(master, &input, &mut output);
                } else {
                    srtp_provider.srtp_aes_256_ecb_round(master, &input, &mut output);
                }
                stream.extend_from_slice(&output[..BLOCK]);
            }
            stream.truncate(length);
            stream
        };
        let (session, tag_key, salt) = (derived(label, key), derived(label + 1, 20), derived(label + 2, salt));
        Some(match keys.profile {
            SrtpProfile::AEAD_AES_128_GCM => {
                let cipher = srtp_provider.aead_aes_128_gcm().create_cipher(session.try_into().ok()?, encrypts);
                Self::Aead { cipher: Aead::Short(cipher), salt: salt.try_into().ok()? }
            }
            SrtpProfile::AEAD_AES_256_GCM => {
                let cipher = srtp_provider.aead_aes_256_gcm().create_cipher(session.try_into().ok()?, encrypts);
                Self::Aead { cipher: Aead::Long(cipher), salt: salt.try_into().ok()? }
            }
            _ => Self::Counter {
                cipher: srtp_provider.aes_128_cm_sha1_80().create_cipher(session.try_into().ok()?, encrypts),
                salt: salt.try_into().ok()?,
                tag_key: tag_key.try_into().ok()?,
            },
        })
    }
}

fn hmac(key: &[u8], parts: &[&[u8]]) -> [u8; 20] {
    CRYPTO.sha1_hmac_provider.sha1_hmac(key, parts)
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
            encryptor.report(&report, &mut encrypted);
            assert_eq!(decryptor.report(&encrypted).as_ref(), Some(&report), "{profile}");
            for at in 0..encrypted.len() {
                let mut other = encrypted.clone();
                other[at] ^= 1;
                assert_eq!(decryptor.report(&other), None, "{profile}, {at}");
            }
            assert!((0..encrypted.len()).all(|length| decryptor.report(&encrypted[..length]).is_none()));
        }
    }
}
