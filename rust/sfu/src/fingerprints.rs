//! Verification of a peer's certificate against the fingerprints in its SDP (RFC 8122 § 5).
//!
//! The check replaces that of str0m, which compares only one fingerprint, and knows only SHA-1 and SHA-256.

use aws_lc_rs::digest::{Algorithm, SHA1_FOR_LEGACY_USE_ONLY, SHA224, SHA256, SHA384, SHA512, digest};
use str0m::RtcError;
use str0m::config::Fingerprint;

/// Hash functions in the order of preference. SHA-256 is first, because a peer must name each of its certificates with that function.
static HASH_FUNCTIONS: [(&str, &Algorithm); 5] = [
    ("sha-256", &SHA256),
    ("sha-512", &SHA512),
    ("sha-384", &SHA384),
    ("sha-224", &SHA224),
    ("sha-1", &SHA1_FOR_LEGACY_USE_ONLY),
];

/// Digests of the certificates that a peer may use, by the most preferred hash function in its SDP.
pub(crate) struct Fingerprints {
    algorithm: &'static Algorithm,
    digests: Vec<Vec<u8>>,
}

impl Fingerprints {
    /// Read the fingerprints of an SDP. Fail if none has a known hash function.
    pub(crate) fn parse(sdp: &str) -> Result<Self, RtcError> {
        let mut values: Vec<&str> = sdp.lines().filter_map(|line| line.strip_prefix("a=fingerprint:")).collect();
        values.dedup(); // most peers repeat one fingerprint in every section
        let offered: Vec<Fingerprint> = values.iter().filter_map(|value| value.trim().parse().ok()).collect();
        let preferred = HASH_FUNCTIONS.iter().find_map(|&(name, algorithm)| {
            let named = offered.iter().filter(|fingerprint| fingerprint.hash_func.eq_ignore_ascii_case(name));
            let digests: Vec<Vec<u8>> = named.map(|fingerprint| fingerprint.bytes.clone()).collect();
            (!digests.is_empty()).then_some(Self { algorithm, digests })
        });
        preferred.ok_or_else(|| RtcError::RemoteSdp("missing a=fingerprint with SHA-2 or SHA-1".into()))
    }

    /// Return whether a certificate in DER has one of the fingerprints.
    pub(crate) fn contains(&self, certificate: &[u8]) -> bool {
        let actual = digest(self.algorithm, certificate);
        self.digests.iter().any(|expected| expected == actual.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(name: &str, algorithm: &'static Algorithm, certificate: &[u8]) -> String {
        let bytes = digest(algorithm, certificate).as_ref().to_vec();
        format!("a=fingerprint:{}\r\n", Fingerprint { hash_func: name.into(), bytes })
    }

    #[test]
    fn a_certificate_may_match_any_fingerprint_of_each_hash_function() -> Result<(), RtcError> {
        for (name, algorithm) in HASH_FUNCTIONS {
            let sdp = line(name, algorithm, b"first") + &line(&name.to_uppercase(), algorithm, b"second");
            let offered = Fingerprints::parse(&sdp)?;
            assert!(offered.contains(b"first") && offered.contains(b"second") && !offered.contains(b"third"), "{name}");
        }
        Ok(())
    }

    #[test]
    fn a_sha1_fingerprint_is_ignored_beside_a_stronger_one() -> Result<(), RtcError> {
        let sdp = line("sha-1", &SHA1_FOR_LEGACY_USE_ONLY, b"weak") + &line("sha-384", &SHA384, b"strong");
        let offered = Fingerprints::parse(&sdp)?;
        assert!(offered.contains(b"strong") && !offered.contains(b"weak"));
        Ok(())
    }
}
