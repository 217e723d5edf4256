//! Attributes of STUN messages, read without str0m: for finding the peer of a connectivity check, and for checks that str0m refuses.

use std::net::{Ipv6Addr, SocketAddr};

use aws_lc_rs::constant_time::verify_slices_are_equal;

use crate::keys::hmac;
use crate::sfu::is_stun;

/// Size of the STUN header in bytes (RFC 8489 § 5).
const HEADER: usize = 20;
/// Message type of a connectivity check.
const BINDING_REQUEST: [u8; 2] = [0, 1];
/// Message type of the response to a successful connectivity check.
const BINDING_SUCCESS: [u8; 2] = [1, 1];
/// Types of attributes (RFC 8489 § 18.3, RFC 8445 § 16.1).
const USERNAME: [u8; 2] = [0, 6];
const MESSAGE_INTEGRITY: [u8; 2] = [0, 8];
const PRIORITY: [u8; 2] = [0, 0x24];
/// Type of the attribute with which a node's TURN server marks the connectivity checks that it relays to an engine.
const RELAYED: [u8; 2] = [0xc1, 0xa7];
/// Size of the attribute MESSAGE-INTEGRITY with its type and length, in bytes.
const INTEGRITY_SIZE: usize = 24;
/// Priority of a peer-reflexive candidate with the highest local preference (RFC 8445 § 5.1.2.1).
pub(crate) const DEFAULT_PRIORITY: u32 = 110 << 24 | 0xff_ffff;
/// Maximum number of attributes that are searched. A connectivity check has fewer than ten.
const MAX_ATTRIBUTES: usize = 16;

/// Return the position of the first attribute of this type in a STUN message, and its value.
fn find_attribute(message: &[u8], wanted: [u8; 2]) -> Option<(usize, &[u8])> {
    let mut attributes = message.get(HEADER..).filter(|_| is_stun(message))?;
    for _ in 0..MAX_ATTRIBUTES {
        let (&[kind @ .., high, low], rest) = attributes.split_first_chunk::<4>()?;
        let length = usize::from(u16::from_be_bytes([high, low]));
        if kind == wanted {
            return Some((message.len() - attributes.len(), rest.get(..length)?));
        }
        attributes = rest.get(length.next_multiple_of(4)..)?;
    }
    None
}

/// Return the node's username fragment from a STUN message (RFC 8445 § 7.2.2).
///
/// Anybody can send these messages, so they are not parsed or verified further until they name a peer.
pub(crate) fn local_ufrag(message: &[u8]) -> Option<&[u8]> {
    find_attribute(message, USERNAME)?.1.split(|&byte| byte == b':').next()
}

pub(crate) fn is_relayed(check: &[u8]) -> bool {
    find_attribute(check, RELAYED).is_some()
}

/// Return the address of the TURN allocation that has sent a check.
pub(crate) fn relayed_address(check: &[u8]) -> Option<SocketAddr> {
    let &[ip @ .., _, _, high, low] = find_attribute(check, RELAYED)?.1.first_chunk::<20>()?;
    Some((Ipv6Addr::from(ip).to_canonical(), u16::from_be_bytes([high, low])).into())
}

pub(crate) fn is_success_response(message: &[u8]) -> bool {
    message.starts_with(&BINDING_SUCCESS)
}

/// Return whether a datagram is a connectivity check without the attribute PRIORITY. RFC 8445 § 7.1.1 and str0m require the attribute,
/// but FFmpeg 8.0 omits it.
pub(crate) fn lacks_priority(message: &[u8]) -> bool {
    message.starts_with(&BINDING_REQUEST) && find_attribute(message, PRIORITY).is_none()
}

/// Return a connectivity check with PRIORITY added and signed again, or None if the check was not signed with `password`.
pub(crate) fn add_priority(check: &[u8], password: &str) -> Option<Vec<u8>> {
    let (position, integrity) = find_attribute(check, MESSAGE_INTEGRITY)?;
    let mut message = check[..position].to_vec();
    verify_slices_are_equal(&sign(&mut message, password)?, integrity).ok()?;
    message.extend(PRIORITY.into_iter().chain([0, 4]).chain(DEFAULT_PRIORITY.to_be_bytes()));
    let integrity = sign(&mut message, password)?;
    message.extend(MESSAGE_INTEGRITY.into_iter().chain([0, integrity.len() as u8]).chain(integrity));
    Some(message)
}

/// Set the length of a message as if MESSAGE-INTEGRITY followed, and return the value of that attribute (RFC 8489 § 14.5).
fn sign(message: &mut [u8], password: &str) -> Option<[u8; 20]> {
    let length = u16::try_from(message.len() - HEADER + INTEGRITY_SIZE).ok()?;
    message[2..4].copy_from_slice(&length.to_be_bytes());
    Some(hmac(password.as_bytes(), &[message]))
}

#[cfg(test)]
mod tests {
    use str0m::ice::StunMessage;

    use super::*;

    #[test]
    fn stun_parser_finds_the_username_after_other_attributes_unless_truncated() {
        let message = [&[0; HEADER][..], b"\x80\x22\0\x01x\0\0\0", b"\0\x06\0\x09node:peer"].concat();
        assert_eq!(local_ufrag(&message), Some(&b"node"[..]));
        assert!((0..message.len()).all(|length| local_ufrag(&message[..length]).is_none()));
    }

    #[test]
    fn a_missing_stun_priority_attribute_is_added_only_to_an_authenticated_ice_check() {
        let mut check = b"\0\x01\0\0\x21\x12\xa4\x42transaction!\0\x06\0\x09node:peer\0\0\0\0\x25\0\0".to_vec();
        let integrity = sign(&mut check, "secret").unwrap();
        check.extend([0, 8, 0, 20].into_iter().chain(integrity));
        assert!(lacks_priority(&check) && StunMessage::parse(&check).is_err());

        let completed = add_priority(&check, "secret").unwrap();
        let parsed = StunMessage::parse(&completed).unwrap();
        assert!(parsed.verify(b"secret", hmac) && parsed.use_candidate() && !lacks_priority(&completed));
        assert_eq!(completed[4..HEADER], check[4..HEADER], "the response must match the peer's transaction");

        assert_eq!(add_priority(&check, "another"), None);
        assert!((0..check.len()).all(|length| add_priority(&check[..length], "secret").is_none()));
    }
}
