//! Support for peers with an RSA certificate, such as GStreamer, in both DTLS roles.
//!
//! dimpl, the DTLS library of str0m, negotiates only ECDSA, and has no option for RSA. This module translates between the handshake
//! messages that dimpl sees and those on the wire:
//!
//! | node's role | message | on the wire |
//! |---|---|---|
//! | server | CertificateRequest | also asks for RSA |
//! | client | ClientHello | also offers cipher suites and signatures with RSA, after those with ECDSA |
//! | client | ServerHello, ServerKeyExchange | name RSA where dimpl sees ECDSA, if the server's certificate has an RSA key |
//!
//! `rewrite_outgoing` and `rewrite_incoming` translate the datagrams. The crypto providers pass dimpl's transcript through
//! `restore_messages` wherever it is hashed (Finished, extended master secret), signed or verified (CertificateVerify).
//!
//! Both sides therefore authenticate exactly the bytes that were sent, and a translation that is missed fails the handshake. `fingerprints`
//! compares the certificate with the SDP, whatever its key.

use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, UnparsedPublicKey};
use dimpl::crypto::aws_lc_rs::default_provider;
use dimpl::crypto::{
    Buf, CryptoProvider, HashAlgorithm, HashContext, HashProvider, KeyProvider, SignatureAlgorithm, SignatureVerifier,
    SigningKey,
};
use dimpl::{CryptoError, CryptoOperation};
use str0m::RtcError;
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::der::asn1::{ObjectIdentifier, UintRef};

/// Body of the node's CertificateRequest (RFC 5246 § 7.4.4).
#[rustfmt::skip]
const REQUEST_BODY: [u8; 15] = [
    2, 64, 1, // certificate types: ECDSA and RSA
    0, 8, 4, 3, 5, 3, 4, 1, 5, 1, // signatures: ECDSA and RSA, each with SHA-256 and SHA-384
    0, 0, // any certificate authority
];
/// Extension `signature_algorithms` of dimpl's ClientHello, and its replacement (RFC 5246 § 7.4.1.4.1).
const ECDSA_SIGNATURES: [u8; 10] = [0, 13, 0, 6, 0, 4, 4, 3, 5, 3];
const ALL_SIGNATURES: [u8; 14] = [0, 13, 0, 10, 0, 8, 4, 3, 5, 3, 4, 1, 5, 1];
/// Cipher suites ECDHE_ECDSA and ECDHE_RSA that differ only in the signature: AES-128-GCM, AES-256-GCM (RFC 5289) and ChaCha20 (RFC 7905).
const SUITES: [([u8; 2], [u8; 2]); 3] =
    [([0xc0, 0x2b], [0xc0, 0x2f]), ([0xc0, 0x2c], [0xc0, 0x30]), ([0xcc, 0xa9], [0xcc, 0xa8])];
/// Maximum number of bytes that `rewrite_outgoing` adds to a datagram.
pub(crate) const MAX_GROWTH: usize = REQUEST_BODY.len();

/// Sizes of the headers of a record and of a handshake message, in bytes (RFC 6347 § 4.1, § 4.2.2).
const RECORD_HEADER: usize = 13;
const MESSAGE_HEADER: usize = 12;
/// Position of the session id in a ClientHello or ServerHello, after the version and the random bytes.
const SESSION_ID: usize = 34;
/// Content type of a record with handshake messages.
const HANDSHAKE: u8 = 22;
/// Types of handshake messages.
const CLIENT_HELLO: u8 = 1;
const SERVER_HELLO: u8 = 2;
const CERTIFICATE: u8 = 11;
const SERVER_KEY_EXCHANGE: u8 = 12;
const CERTIFICATE_REQUEST: u8 = 13;
/// Numbers of the signature algorithms.
const RSA: u8 = 1;
const ECDSA: u8 = 3;

const RSA_ENCRYPTION: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
/// Minimum size of an RSA modulus, in bytes (RFC 9325 § 4.5).
const MIN_MODULUS_BYTES: usize = 256;
/// Error of the verifier for a shorter modulus. dimpl has no error for that case, so the verifier reserves this one.
const WEAK_KEY: CryptoError = CryptoError::UnsupportedSignatureAlgorithm(SignatureAlgorithm::RSA);
pub(crate) const WEAK_KEY_REASON: &str =
    "its certificate has an RSA key of fewer than 2048 bits; the client needs ECDSA or a longer key";
/// Record with the fatal alert `insufficient_security`. Its sequence number is above those of any handshake.
pub(crate) const WEAK_KEY_ALERT: [u8; 15] = [21, 254, 253, 0, 0, 0, 0, 0, 0, 1, 0, 0, 2, 2, 71];

/// Return whether a handshake has failed because the peer's RSA key is too short.
pub(crate) fn is_weak_key_error(error: &RtcError) -> bool {
    error.to_string().ends_with(&WEAK_KEY.to_string())
}

/// Return the crypto provider for a DTLS 1.2 endpoint whose handshake datagrams pass through `rewrite_outgoing`, and those to a client
/// through `rewrite_incoming`.
pub(crate) fn provider(is_client: bool) -> CryptoProvider {
    let translator: &'static Translator = if is_client { &Translator::Client } else { &Translator::Server };
    CryptoProvider {
        hash_provider: translator,
        signature_verification: translator,
        key_provider: if is_client { &TranscriptSigner } else { default_provider().key_provider },
        ..default_provider()
    }
}

/// Fragment of a handshake message. The messages of a transcript are whole.
struct Fragment {
    kind: u8,
    /// Size of the whole message's body, and the position of the fragment in that body, in bytes.
    length: usize,
    offset: usize,
    body: Vec<u8>,
}

/// Return a datagram of dimpl as it is to be sent.
pub(crate) fn rewrite_outgoing(datagram: &[u8]) -> Vec<u8> {
    // Neither message is ever fragmented, because its whole flight fits into one datagram.
    rewrite_datagram(datagram, |message| match message.kind {
        CLIENT_HELLO => offer_rsa(&mut message.body),
        CERTIFICATE_REQUEST => message.body = REQUEST_BODY.to_vec(),
        _ => {}
    })
}

/// Return a datagram of a DTLS server with ECDSA in place of RSA.
pub(crate) fn rewrite_incoming(datagram: &[u8]) -> Vec<u8> {
    rewrite_datagram(datagram, |fragment| rename_algorithm(fragment, false))
}

fn rewrite_datagram(mut datagram: &[u8], rewrite: impl Fn(&mut Fragment)) -> Vec<u8> {
    let mut rewritten = Vec::new();
    while let Some((&[ref header @ .., high, low], rest)) = datagram.split_first_chunk::<RECORD_HEADER>()
        && let Some((content, rest)) = rest.split_at_checked(usize::from(u16::from_be_bytes([high, low])))
    {
        let is_plain_handshake = matches!(header, [HANDSHAKE, _, _, 0, 0, ..]); // epoch 0 is not encrypted
        let content = if is_plain_handshake { rewrite_messages(content, &rewrite) } else { content.to_vec() };
        rewritten.extend(header.iter().chain(&(content.len() as u16).to_be_bytes()).chain(&content));
        datagram = rest;
    }
    rewritten.extend(datagram);
    rewritten
}

/// Return a sequence of handshake fragments after `rewrite`, which may change the size only of a whole message.
fn rewrite_messages(mut messages: &[u8], mut rewrite: impl FnMut(&mut Fragment)) -> Vec<u8> {
    let read = |bytes: &[u8]| bytes.iter().fold(0, |number, &byte| number << 8 | usize::from(byte));
    let mut rewritten = Vec::new();
    while let Some((header, rest)) = messages.split_first_chunk::<MESSAGE_HEADER>()
        && let Some((body, rest)) = rest.split_at_checked(read(&header[9..]))
    {
        let (length, offset) = (read(&header[1..4]), read(&header[6..9]));
        let mut fragment = Fragment { kind: header[0], length, offset, body: body.to_vec() };
        rewrite(&mut fragment);
        let mut header = *header;
        if fragment.body.len() != body.len() {
            let size = (fragment.body.len() as u32).to_be_bytes();
            header[1..4].copy_from_slice(&size[1..]);
            header[9..].copy_from_slice(&size[1..]);
        }
        rewritten.extend(header.iter().chain(&fragment.body));
        messages = rest;
    }
    rewritten.extend(messages);
    rewritten
}

/// Add the cipher suites and signatures with RSA to the body of dimpl's ClientHello (RFC 6347 § 4.3.2).
fn offer_rsa(hello: &mut Vec<u8>) {
    let extend = || {
        let cookie = SESSION_ID + 1 + usize::from(*hello.get(SESSION_ID)?);
        let (start, rest) = hello.split_at_checked(cookie + 1 + usize::from(*hello.get(cookie)?))?;
        let (suites, rest) = rest.get(2..)?.split_at_checked(usize::from(rest[1]))?;
        let (compression, extensions) = (rest.get(..2)?, rest.get(4..)?);
        let at = extensions.windows(ECDSA_SIGNATURES.len()).position(|bytes| bytes == ECDSA_SIGNATURES)?;
        let suites = [suites, SUITES.map(|(_, rsa)| rsa).as_flattened()].concat();
        let extensions = [&extensions[..at], &ALL_SIGNATURES, &extensions[at + ECDSA_SIGNATURES.len()..]].concat();
        let size = |bytes: &[u8]| (bytes.len() as u16).to_be_bytes();
        Some([start, &size(&suites), &suites, compression, &size(&extensions), &extensions].concat())
    };
    if let Some(extended) = extend() {
        *hello = extended;
    }
}

/// Replace RSA by ECDSA in a fragment of a ServerHello or ServerKeyExchange, or ECDSA by RSA if `to_rsa`.
fn rename_algorithm(fragment: &mut Fragment, to_rsa: bool) {
    let Fragment { kind, length, offset, ref mut body } = *fragment;
    if kind == SERVER_HELLO
        && offset == 0
        && let Some(at) = body.get(SESSION_ID).map(|&size| SESSION_ID + 1 + usize::from(size))
        && let Some(suite) = body.get_mut(at..at + 2)
        && let Some((ecdsa, rsa)) = SUITES.iter().find(|(ecdsa, rsa)| suite == ecdsa || suite == rsa)
    {
        suite.copy_from_slice(if to_rsa { rsa } else { ecdsa });
    }
    // The message has 4 bytes, a public key, 4 bytes with the algorithm as the second, and the signature (RFC 8422 § 5.4). A later fragment
    // lacks the key's size, but only one size of X25519, P-256 and P-384 leaves a multiple of 512 bits for an RSA signature.
    let fits = |key: &usize| length.checked_sub(key + 8).is_some_and(|signature| signature.is_multiple_of(64));
    if kind == SERVER_KEY_EXCHANGE
        && let Some(key) = [32, 65, 97].into_iter().find(fits)
        && let Some(algorithm) = (key + 5).checked_sub(offset).and_then(|at| body.get_mut(at))
        && [RSA, ECDSA].contains(algorithm)
    {
        *algorithm = if to_rsa { RSA } else { ECDSA };
    }
}

/// Return the public key of a certificate in the format of PKCS #1, or None if it is no RSA key.
fn read_rsa_key(certificate: &[u8]) -> Option<Vec<u8>> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let key = certificate.tbs_certificate().subject_public_key_info();
    key.subject_public_key.as_bytes().filter(|_| key.algorithm.oid == RSA_ENCRYPTION).map(<[u8]>::to_vec)
}

/// Return whether the first certificate in a transcript, which is the server's, has an RSA key.
fn has_rsa_server(transcript: &[u8]) -> bool {
    let mut is_rsa = None;
    rewrite_messages(transcript, |message| {
        if message.kind == CERTIFICATE && is_rsa.is_none() {
            let first = message.body.split_first_chunk::<6>().and_then(|(&[.., high, middle, low], rest)| {
                rest.get(..u32::from_be_bytes([0, high, middle, low]) as usize)
            });
            is_rsa = Some(first.and_then(read_rsa_key).is_some());
        }
    });
    is_rsa == Some(true)
}

/// Provider of hashes and of signature verification for one DTLS role. The transcript is all that dimpl hashes in DTLS 1.2.
#[derive(Clone, Copy, Debug)]
enum Translator {
    Client,
    Server,
}

impl Translator {
    /// Return dimpl's transcript with the messages as they were on the wire.
    fn restore_messages(self, transcript: &[u8]) -> Vec<u8> {
        let is_renamed = matches!(self, Self::Client) && has_rsa_server(transcript);
        rewrite_messages(transcript, |message| match (self, message.kind) {
            (Self::Server, CERTIFICATE_REQUEST) => message.body = REQUEST_BODY.to_vec(),
            (Self::Client, CLIENT_HELLO) => offer_rsa(&mut message.body),
            _ if is_renamed => rename_algorithm(message, true),
            _ => {}
        })
    }
}

#[derive(Debug)]
struct TranscriptHash {
    translator: Translator,
    algorithm: HashAlgorithm,
    transcript: Vec<u8>,
}

impl HashProvider for Translator {
    fn create_hash(&self, algorithm: HashAlgorithm) -> Box<dyn HashContext> {
        Box::new(TranscriptHash { translator: *self, algorithm, transcript: Vec::new() })
    }
}

impl HashContext for TranscriptHash {
    fn update(&mut self, data: &[u8]) {
        self.transcript.extend(data);
    }

    fn clone_and_finalize(&self, out: &mut Buf) {
        let mut hash = default_provider().hash_provider.create_hash(self.algorithm);
        hash.update(&self.translator.restore_messages(&self.transcript));
        hash.clone_and_finalize(out);
    }
}

impl SignatureVerifier for Translator {
    /// Verify the signature by which a peer proves that it has the key of its certificate. The key determines the algorithm.
    fn verify_signature(
        &self,
        certificate: &[u8],
        signed: &[u8],
        signature: &[u8],
        hash: HashAlgorithm,
        algorithm: SignatureAlgorithm,
    ) -> Result<(), CryptoError> {
        let signed = match self {
            Self::Server => self.restore_messages(signed),
            Self::Client => signed.to_vec(), // a server signs its key exchange, not the transcript
        };
        let invalid = CryptoError::OperationFailed(CryptoOperation::VerifySignature);
        let Some(key) = read_rsa_key(certificate) else {
            let verifier = default_provider().signature_verification;
            let verified = verifier.verify_signature(certificate, &signed, signature, hash, algorithm);
            return verified.map_err(|error| if error == WEAK_KEY { invalid } else { error });
        };
        let numbers = Vec::<UintRef<'_>>::from_der(&key).map_err(|_| CryptoError::CertificateParseFailed)?;
        let modulus = numbers.first().ok_or(CryptoError::CertificateParseFailed)?;
        let parameters = match hash {
            _ if modulus.as_bytes().len() < MIN_MODULUS_BYTES => return Err(WEAK_KEY),
            HashAlgorithm::SHA256 => &RSA_PKCS1_2048_8192_SHA256,
            HashAlgorithm::SHA384 => &RSA_PKCS1_2048_8192_SHA384,
            _ => return Err(invalid),
        };
        UnparsedPublicKey::new(parameters, &key).verify(&signed, signature).map_err(|_| invalid)
    }
}

/// Key provider of a client, whose only signature is that of the transcript.
#[derive(Debug)]
struct TranscriptSigner;

#[derive(Debug)]
struct TranscriptKey(Box<dyn SigningKey>);

impl KeyProvider for TranscriptSigner {
    fn load_private_key(&self, key: &[u8]) -> Result<Box<dyn SigningKey>, CryptoError> {
        Ok(Box::new(TranscriptKey(default_provider().key_provider.load_private_key(key)?)))
    }
}

impl SigningKey for TranscriptKey {
    fn sign(&mut self, transcript: &[u8], hash: HashAlgorithm, out: &mut Buf) -> Result<(), CryptoError> {
        self.0.sign(&Translator::Client.restore_messages(transcript), hash, out)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.0.algorithm()
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        self.0.hash_algorithm()
    }

    fn supported_hash_algorithms(&self) -> &[HashAlgorithm] {
        self.0.supported_hash_algorithms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rsa_algorithm_of_a_key_exchange_is_renamed_wherever_the_message_is_fragmented() {
        for (key, signature) in [(32, 256), (65, 384), (97, 512)] {
            let message = |algorithm| [vec![RSA; 4 + key], vec![4, algorithm], vec![RSA; 2 + signature]].concat();
            let sent = message(RSA);
            for split in 0..sent.len() {
                let renamed = [(0, &sent[..split]), (split, &sent[split..])].map(|(offset, body)| {
                    let mut fragment =
                        Fragment { kind: SERVER_KEY_EXCHANGE, length: sent.len(), offset, body: body.to_vec() };
                    rename_algorithm(&mut fragment, false);
                    fragment.body
                });
                assert_eq!(renamed.concat(), message(ECDSA));
            }
        }
    }
}
