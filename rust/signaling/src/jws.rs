//! Signed tokens in the compact serialization of JWS (RFC 7515 § 7.1).

use base64ct::{Base64UrlUnpadded, Encoding};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// Return the decoded header (JSON with the algorithm), payload and signature of a token. Nothing is verified. Return None unless the token
/// consists of three non-empty segments in base64url without padding (§ 2).
pub fn token_parts(token: &[u8]) -> Option<[Vec<u8>; 3]> {
    let mut segments = str::from_utf8(token).ok()?.split('.');
    let mut next = || Base64UrlUnpadded::decode_vec(segments.next().filter(|segment| !segment.is_empty())?).ok();
    let parts = [next()?, next()?, next()?];
    segments.next().is_none().then_some(parts)
}

/// Return the HS256 signature of a text (RFC 7518 § 3.2). Signatures must be compared in constant time.
pub fn hs256(signed: &[u8], secret: &[u8]) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(secret).expect("a secret of any length will do");
    mac.chain_update(signed).finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    /// Nodes of all releases must accept each other's tokens.
    #[test]
    fn hs256_matches_a_known_answer() {
        let hex: String = super::hs256(b"x", b"secret").iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "117eca332f7e13ccb8e4574e4f33daa212a9231353670c2b8b4797df0bb77afa");
    }
}
