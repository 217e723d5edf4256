//! Python functions without state, for what clients send: SDP, the encoding of messages, tokens and upgrade requests.

use std::collections::HashSet;

use palaver_signaling::{self as signaling, Encoding, MediaKind, MediaKindsByDirection, UpgradeRequest};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

/// Return the number, from 1, of the first SDP line that is not `<type>=<value>` (RFC 8866 § 5), or None if all are valid.
#[pyfunction]
#[pyo3(signature = (sdp, /))]
pub(crate) fn first_bad_sdp_line(sdp: &str) -> Option<usize> {
    signaling::first_bad_line(sdp.as_bytes())
}

/// Python tuple of a media section: line number, m= line, mid, direction, capabilities and other lines.
type SectionFields<'py> = (usize, String, Option<String>, Option<&'static str>, Bound<'py, PyString>, String);
/// Number of preceding sections in which `split_sdp` looks for equal capabilities. Audio and video usually alternate.
const COMPARED_SECTIONS: usize = 4;

/// Return the session-level lines and the media sections of an SDP.
#[pyfunction]
#[pyo3(signature = (sdp, /))]
pub(crate) fn split_sdp<'py>(py: Python<'py>, sdp: &str) -> (String, Vec<SectionFields<'py>>) {
    let (session, sections) = signaling::split_sections(sdp);
    // Equal capabilities share one string, which Python then hashes only once.
    let mut shared: Vec<Bound<'py, PyString>> = Vec::with_capacity(sections.len());
    for (index, section) in sections.iter().enumerate() {
        let mut recent = index.saturating_sub(COMPARED_SECTIONS)..index;
        let equal = recent.find(|&other| sections[other].capabilities == section.capabilities);
        shared.push(equal.map_or_else(|| PyString::new(py, &section.capabilities), |other| shared[other].clone()));
    }
    let fields = sections.into_iter().zip(shared).map(|(section, capabilities)| {
        (section.line, section.media_line, section.mid, section.direction, capabilities, section.body)
    });
    (session, fields.collect())
}

const KINDS: [(&str, MediaKind); 3] =
    [("audio", signaling::AUDIO), ("video", signaling::VIDEO), ("data", signaling::DATA)];

/// Return the kinds of media that the author of an SDP may send and receive.
#[pyfunction]
#[pyo3(signature = (sdp, /))]
pub(crate) fn media_of_sdp(sdp: &str) -> (HashSet<&'static str>, HashSet<&'static str>) {
    let names = |kinds: MediaKind| KINDS.iter().filter(|(_, kind)| kinds & kind != 0).map(|(name, _)| *name).collect();
    let MediaKindsByDirection { sends, receives } = signaling::media_of(sdp);
    (names(sends), names(receives))
}

/// Return an SDP without the media that its author may not send or receive, or None if nothing has to be removed.
#[pyfunction]
#[pyo3(signature = (sdp, sends, receives, /))]
pub(crate) fn narrow_sdp(sdp: &str, sends: HashSet<String>, receives: HashSet<String>) -> Option<String> {
    let kinds = |names: &HashSet<String>| {
        KINDS.iter().filter(|(name, _)| names.contains(*name)).fold(0, |kinds, (_, kind)| kinds | kind)
    };
    signaling::narrow(sdp, MediaKindsByDirection { sends: kinds(&sends), receives: kinds(&receives) })
}

const ODD: u8 = 1;
const DEEP: u8 = 2;

/// Pre-scan a JSON message. Return the flags `ODD` if its strings need validation and `DEEP` if it may nest deeper than `levels`, or 0.
#[pyfunction]
#[pyo3(signature = (message, levels, /))]
pub(crate) fn json_shape(message: &[u8], levels: usize) -> u8 {
    let shape = signaling::json_shape(message);
    (u8::from(!shape.is_plain) * ODD) | (u8::from(shape.openers > levels) * DEEP)
}

/// Replace each lone surrogate in the strings of a JSON (or `binary`: MessagePack) message by U+FFFD.
#[pyfunction]
#[pyo3(signature = (message, binary, /))]
pub(crate) fn replace_lone_surrogates<'py>(message: &Bound<'py, PyBytes>, binary: bool) -> Bound<'py, PyBytes> {
    let encoding = if binary { Encoding::MessagePack } else { Encoding::Json };
    match signaling::replace_lone_surrogates(message.as_bytes(), encoding) {
        Some(repaired) => PyBytes::new(message.py(), &repaired),
        None => message.clone(),
    }
}

/// Return the decoded header, payload and signature of a token in JWS compact form (RFC 7515 § 7.1), without verification.
#[pyfunction]
#[pyo3(signature = (token, /))]
pub(crate) fn token_parts<'py>(py: Python<'py>, token: &[u8]) -> Option<[Bound<'py, PyBytes>; 3]> {
    Some(signaling::token_parts(token)?.map(|part| PyBytes::new(py, &part)))
}

/// Return the HMAC-SHA256 signature of a token (RFC 7518 § 3.2), 32 bytes.
#[pyfunction]
#[pyo3(signature = (signed, secret, /))]
pub(crate) fn hs256<'py>(py: Python<'py>, signed: &[u8], secret: &[u8]) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &signaling::hs256(signed, secret))
}

/// Python tuple of a WebSocket upgrade request: target, Host, Sec-WebSocket-Key, Origin, Sec-WebSocket-Protocol, X-Forwarded-For.
type UpgradeFields<'a> = (&'a str, &'a str, &'a str, Option<&'a str>, Option<&'a str>, Option<&'a str>);

/// Parse a WebSocket upgrade request in the usual form (RFC 6455 § 4.2.1), in 1 µs.
#[pyfunction]
#[pyo3(signature = (head, /))]
pub(crate) fn upgrade_request(head: &[u8]) -> Option<UpgradeFields<'_>> {
    let UpgradeRequest { target, host, key, origin, protocols, forwarded_for } = UpgradeRequest::read(head)?;
    Some((target, host, key, origin, protocols, forwarded_for))
}
