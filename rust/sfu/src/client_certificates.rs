//! Support for DTLS clients with an RSA certificate, such as GStreamer.
//!
//! dimpl, the DTLS library of str0m, asks clients for an ECDSA certificate only, and has no option for that. This module replaces the body
//! of dimpl's CertificateRequest in the three places where the message is used:
//!
//! | use | replaced by |
//! |---|---|
//! | the datagram to the client | `rewrite_datagram` |
//! | the transcript hash, for Finished and the extended master secret | `TranscriptHasher` |
//! | the transcript that the client signs in CertificateVerify | `CertificateVerifier`, which also verifies RSA signatures |
//!
//! Both sides therefore authenticate exactly the bytes that were sent, and a replacement that is missed fails the handshake. `fingerprints`
//! compares the certificate with the SDP, whatever its key.

use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, UnparsedPublicKey};
use dimpl::crypto::aws_lc_rs::default_provider;
use dimpl::crypto::{
    Buf, CryptoProvider, HashAlgorithm, HashContext, HashProvider, SignatureAlgorithm, SignatureVerifier,
};
use dimpl::{CryptoError, CryptoOperation};
use x509_cert::Certificate;
use x509_cert::der::Decode;

/// Body of the node's CertificateRequest (RFC 5246 § 7.4.4).
#[rustfmt::skip]
const REQUEST_BODY: [u8; 15] = [
    2, 64, 1, // certificate types: ECDSA and RSA
    0, 8, 4, 3, 5, 3, 4, 1, 5, 1, // signatures: ECDSA and RSA, each with SHA-256 and SHA-384
    0, 0, // any certificate authority
];
/// Maximum number of bytes that `rewrite_datagram` adds to a datagram.
pub(crate) const MAX_GROWTH: usize = REQUEST_BODY.len();

/// Sizes of the headers of a record and of a handshake message, in bytes (RFC 6347 § 4.1, § 4.2.2).
const RECORD_HEADER: usize = 13;
const MESSAGE_HEADER: usize = 12;
/// Content type of a record with handshake messages.
const HANDSHAKE: u8 = 22;
/// Type of the handshake message CertificateRequest.
const CERTIFICATE_REQUEST: u8 = 13;

/// Return the crypto provider for a DTLS 1.2 server whose handshake datagrams pass through `rewrite_datagram`.
pub(crate) fn server_provider() -> CryptoProvider {
    CryptoProvider {
        hash_provider: &TranscriptHasher,
        signature_verification: &CertificateVerifier,
        ..default_provider()
    }
}

/// Return a datagram of the server with the node's CertificateRequest in place of dimpl's.
pub(crate) fn rewrite_datagram(mut datagram: &[u8]) -> Vec<u8> {
    let mut rewritten = Vec::new();
    while let Some((&[ref header @ .., high, low], rest)) = datagram.split_first_chunk::<RECORD_HEADER>()
        && let Some((content, rest)) = rest.split_at_checked(usize::from(u16::from_be_bytes([high, low])))
    {
        let is_plain_handshake = matches!(header, [HANDSHAKE, _, _, 0, 0, ..]); // epoch 0 is not encrypted
        let content = if is_plain_handshake { rewrite_messages(content) } else { content.to_vec() };
        rewritten.extend(header.iter().chain(&(content.len() as u16).to_be_bytes()).chain(&content));
        datagram = rest;
    }
    rewritten.extend(datagram);
    rewritten
}

/// Return a sequence of handshake messages with `REQUEST_BODY` as the body of its CertificateRequest.
///
/// The request is never fragmented, because the server's whole flight fits into one datagram.
fn rewrite_messages(mut messages: &[u8]) -> Vec<u8> {
    let mut rewritten = Vec::new();
    while let Some((header, rest)) = messages.split_first_chunk::<MESSAGE_HEADER>()
        && let &[kind, _, _, _, seq_high, seq_low, _, _, _, high, middle, low] = header
        && let Some((body, rest)) = rest.split_at_checked(u32::from_be_bytes([0, high, middle, low]) as usize)
    {
        if kind == CERTIFICATE_REQUEST {
            let length = REQUEST_BODY.len() as u8;
            rewritten.extend([kind, 0, 0, length, seq_high, seq_low, 0, 0, 0, 0, 0, length]);
            rewritten.extend(REQUEST_BODY);
        } else {
            rewritten.extend(header.iter().chain(body));
        }
        messages = rest;
    }
    rewritten.extend(messages);
    rewritten
}

/// Hash provider for the handshake transcript, which is all that dimpl hashes in DTLS 1.2.
#[derive(Debug)]
struct TranscriptHasher;

#[derive(Debug)]
struct TranscriptHash {
    algorithm: HashAlgorithm,
    transcript: Vec<u8>,
}

impl HashProvider for TranscriptHasher {
    fn create_hash(&self, algorithm: HashAlgorithm) -> Box<dyn HashContext> {
        Box::new(TranscriptHash { algorithm, transcript: Vec::new() })
    }
}

impl HashContext for TranscriptHash {
    fn update(&mut self, data: &[u8]) {
        self.transcript.extend(data);
    }

    fn clone_and_finalize(&self, out: &mut Buf) {
        let mut hash = default_provider().hash_provider.create_hash(self.algorithm);
        hash.update(&rewrite_messages(&self.transcript));
        hash.clone_and_finalize(out);
    }
}

/// Verifier of the ECDSA or RSA signature by which a client proves that it has the key of its certificate.
#[derive(Debug)]
struct CertificateVerifier;

impl SignatureVerifier for CertificateVerifier {
    fn verify_signature(
        &self,
        certificate: &[u8],
        transcript: &[u8],
        signature: &[u8],
        hash: HashAlgorithm,
        algorithm: SignatureAlgorithm,
    ) -> Result<(), CryptoError> {
        let transcript = rewrite_messages(transcript);
        let parameters = match (algorithm, hash) {
            (SignatureAlgorithm::RSA, HashAlgorithm::SHA256) => &RSA_PKCS1_2048_8192_SHA256,
            (SignatureAlgorithm::RSA, HashAlgorithm::SHA384) => &RSA_PKCS1_2048_8192_SHA384,
            _ => {
                let verifier = default_provider().signature_verification;
                return verifier.verify_signature(certificate, &transcript, signature, hash, algorithm);
            }
        };
        let certificate = Certificate::from_der(certificate).map_err(|_| CryptoError::CertificateParseFailed)?;
        let key = certificate.tbs_certificate().subject_public_key_info().subject_public_key.as_bytes();
        let key = UnparsedPublicKey::new(parameters, key.ok_or(CryptoError::InvalidSubjectPublicKey)?);
        key.verify(&transcript, signature).map_err(|_| CryptoError::OperationFailed(CryptoOperation::VerifySignature))
    }
}
