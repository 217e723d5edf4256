//! Decryption and parsing of the retransmissions that str0m discards, because they are more than 100 packets late.

use std::sync::Arc;
use std::time::Instant;

use str0m::Rtc;
use str0m::media::{Mid, Pt};
use str0m::rtp::Extension;

use crate::capabilities::dependency_extension;
use crate::dependencies::DependencyDescriptor;
use crate::packet::{AudioLevel, RtpFields};
use crate::srtp::SrtpDecryptor;

/// Size of the fixed RTP header in bytes.
const FIXED: usize = 12;
const HAS_PADDING: u8 = 0x20;
const HAS_EXTENSIONS: u8 = 0x10;

/// Decrypted RTP packet (RFC 3550 § 5.1).
pub(super) struct LatePacket<'a> {
    fixed: &'a [u8; FIXED],
    /// Header extensions, with their profile and length.
    extensions: &'a [u8],
    payload: Vec<u8>,
}

impl<'a> LatePacket<'a> {
    /// Decrypt a datagram with this extended sequence number. Return None if the datagram is malformed or not authentic.
    pub(super) fn decrypt(datagram: &'a [u8], seq: u64, decryptor: &mut SrtpDecryptor) -> Option<Self> {
        let fixed = datagram.first_chunk::<FIXED>()?;
        let start = FIXED + 4 * usize::from(fixed[0] & 0x0f);
        let mut end = start;
        if fixed[0] & HAS_EXTENSIONS != 0 {
            end += 4 + 4 * usize::from(u16::from_be_bytes(*datagram.get(start + 2..)?.first_chunk()?));
        }
        let mut payload = decryptor.decrypt(datagram, end, seq)?;
        if fixed[0] & HAS_PADDING != 0 {
            payload.truncate(payload.len().checked_sub(usize::from(*payload.last()?))?);
        }
        Some(Self { fixed, extensions: &datagram[start..end], payload })
    }

    /// Remove and return the original sequence number of an RTX packet (RFC 4588 § 4), or None if the packet has only padding.
    pub(super) fn take_original_number(&mut self) -> Option<u16> {
        let number = u16::from_be_bytes(*self.payload.first_chunk()?);
        self.payload.drain(..2);
        Some(number)
    }

    /// Return the payload type and the content of the original packet, which had the number `seq`, or None if its section is gone.
    pub(super) fn into_fields(self, seq: u64, mid: Mid, rtc: &Rtc, now: Instant) -> Option<(Pt, RtpFields)> {
        let sent = Pt::from(self.fixed[1] & 0x7f);
        let pt = rtc.codec_config().find(|format| format.resend() == Some(sent)).map_or(sent, |format| format.pt());
        let ids = rtc.media(mid)?.remote_extmap();
        let value = |extension| find_extension(self.extensions, ids.id_of(extension)?);
        let fields = RtpFields {
            seq,
            time: u32::from_be_bytes(*self.fixed[4..].first_chunk()?),
            marker: self.fixed[1] & 0x80 != 0,
            is_red: false,
            audio_level: value(Extension::AudioLevel).and_then(<[u8]>::first).copied().map(AudioLevel),
            has_congestion_control: value(Extension::TransportSequenceNumber)
                .or(value(Extension::AbsoluteSendTime))
                .is_some(),
            dependencies: value(dependency_extension()).and_then(DependencyDescriptor::new).map(Arc::new),
            payload: self.payload.into(),
            arrived: now,
        };
        Some((pt, fields))
    }
}

/// Return the value of a header extension with a header of one or two bytes (RFC 8285 § 4).
fn find_extension(block: &[u8], wanted: u8) -> Option<&[u8]> {
    let (head, mut rest) = block.split_first_chunk::<4>()?;
    loop {
        let (id, length) = match (*rest.split_off_first()?, head) {
            (0, _) => continue,
            (first, [0xbe, 0xde, ..]) => (first >> 4, (first & 0x0f) + 1),
            (first, [0x10, 0..=15, ..]) => (first, *rest.split_off_first()?),
            _ => return None,
        };
        let value = rest.split_off(..usize::from(length))?;
        if id == wanted {
            return Some(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use str0m::crypto::dtls::SrtpProfile;

    use super::*;
    use crate::keys::SrtpKeyMaterial;
    use crate::srtp::ciphers;

    #[test]
    fn a_retransmission_is_read_with_each_profile_unless_it_was_changed() {
        let fixed = [0xb1, 97, 0, 5, 0, 0, 0, 9, 0, 0, 0, 7, 1, 2, 3, 4];
        for (profile, extensions) in [
            (SrtpProfile::AEAD_AES_128_GCM, [0xbe, 0xde, 0, 2, 0x10, 1, 0, 0x31, 8, 9, 0, 0]),
            (SrtpProfile::AEAD_AES_256_GCM, [0x10, 0, 0, 2, 1, 0, 0, 3, 2, 8, 9, 0]),
            (SrtpProfile::AES128_CM_SHA1_80, [0x10, 0, 0, 2, 3, 2, 8, 9, 1, 200, 0, 0]),
        ] {
            let keys = |is_client| SrtpKeyMaterial { profile, material: (0..88).collect(), is_client };
            let (mut decryptor, mut datagram) = (SrtpDecryptor::new(&keys(false)).unwrap(), Vec::new());
            let header = [&fixed[..], &extensions].concat();
            ciphers(&keys(true)).unwrap().0.encrypt_rtp(&header, 7, 0x1_0005, &[1, 0, 42, 0, 2], &mut datagram);
            let mut packet = LatePacket::decrypt(&datagram, 0x1_0005, &mut decryptor).unwrap();
            assert_eq!((packet.take_original_number(), &packet.payload[..]), (Some(256), &[42][..]));
            assert_eq!([3, 4].map(|id| find_extension(packet.extensions, id)), [Some(&[8, 9][..]), None]);
            assert!(LatePacket::decrypt(&datagram, 5, &mut decryptor).is_none(), "another rollover counter");
            for at in 0..datagram.len() {
                let mut changed = datagram.clone();
                changed[at] ^= 0x0e;
                assert!(LatePacket::decrypt(&changed, 0x1_0005, &mut decryptor).is_none());
                assert!(LatePacket::decrypt(&datagram[..at], 0x1_0005, &mut decryptor).is_none());
            }
        }
    }
}
