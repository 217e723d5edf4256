//! Properties of SRTP and SRTCP, for the fuzz target `srtp` and for the tests of `palaver-sfu`.

use str0m::crypto::dtls::SrtpProfile;

use crate::keys::SrtpKeyMaterial;
use crate::srtp::{SrtcpDecryptor, SrtpEncryptor, ciphers};

/// Profiles with the size of their authentication tags in bytes.
const PROFILES: [(SrtpProfile, usize); 3] =
    [(SrtpProfile::AEAD_AES_128_GCM, 16), (SrtpProfile::AEAD_AES_256_GCM, 16), (SrtpProfile::AES128_CM_SHA1_80, 10)];

/// Check that only unchanged packets of the other side are decrypted, and that each bit of SSRC and index changes the key stream.
pub(crate) fn check(input: &[u8]) {
    let [choice, high, low, packet @ ..] = input else { return };
    let (profile, tag_size) = PROFILES[usize::from(*choice) % PROFILES.len()];
    let position = usize::from(u16::from_be_bytes([*high, *low]));
    let ((mut encryptor, mut own_decryptor), (_, mut decryptor)) = (side(profile, true), side(profile, false));
    assert_eq!(decryptor.decrypt(packet), None, "forged");

    let Some((header, payload)) = packet.split_first_chunk::<12>() else { return };
    let mut encrypted = Vec::new();
    encryptor.encrypt_rtcp(packet, &mut encrypted);
    assert_eq!(decryptor.decrypt(&encrypted).as_deref(), Some(packet));
    assert_eq!(own_decryptor.decrypt(&encrypted), None, "reflected");
    let at = position / 8 % encrypted.len();
    assert_eq!(decryptor.decrypt(&encrypted[..at]), None, "truncated");
    encrypted[at] ^= 1 << (position % 8);
    assert_eq!(decryptor.decrypt(&encrypted), None, "changed");

    let ssrc = u32::from_be_bytes([header[8], header[9], header[10], header[11]]);
    let index = u64::from_be_bytes([0, 0, header[4], header[5], header[6], header[7], header[2], header[3]]);
    let mut encrypt = |ssrc, index, payload: &[u8], earlier: &[u8]| {
        let mut out = earlier.to_vec();
        encryptor.encrypt_rtp(header, ssrc, index, payload, &mut out);
        assert!(out.starts_with(&[earlier, header].concat()));
        assert_eq!(out.len(), earlier.len() + packet.len() + tag_size);
        out.split_off(earlier.len() + header.len())
    };
    let body = encrypt(ssrc, index, payload, &[]);
    assert_eq!(encrypt(ssrc, index, payload, input), body, "earlier packets in the buffer have no effect");
    let ciphertext = &body[..payload.len()];
    assert!(encrypt(ssrc, index, ciphertext, &[]).starts_with(payload), "counter mode is its own inverse");
    if payload.len() >= 16 {
        assert!(!encrypt(ssrc ^ 1 << (position % 32), index, payload, &[]).starts_with(ciphertext));
        assert!(!encrypt(ssrc, index ^ 1 << (position % 48), payload, &[]).starts_with(ciphertext));
    }
}

fn side(profile: SrtpProfile, is_client: bool) -> (SrtpEncryptor, SrtcpDecryptor) {
    let material = (0..profile.keying_material_len()).map(|at| at as u8).collect();
    ciphers(&SrtpKeyMaterial { profile, material, is_client }).expect("a supported profile")
}

#[cfg(test)]
#[path = "seeded.rs"]
mod seeded;

#[test]
fn fuzzed_srtcp_packets_round_trip_unless_forged_reflected_truncated_or_modified() {
    seeded::inputs(10_000).for_each(|input| check(&input));
}
