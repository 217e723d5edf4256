//! Fast path for the request that opens a WebSocket (RFC 6455 § 4.2.1), in its usual form.
//!
//! `palaver/gateway/handshake.py` (`answer_request_slow_path`) handles all other requests, and must accept the same;
//! a test in `tests/unit/gateway` passes its requests to both.

use base64ct::{Base64, Encoding};

const MAX_HEADERS: usize = 100;

/// Fields of an upgrade request. They are ASCII without control characters except tabs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UpgradeRequest<'a> {
    /// Path, with an optional query.
    pub target: &'a str,
    /// Value of the Host header, with an optional port.
    pub host: &'a str,
    /// Value of Sec-WebSocket-Key: 16 bytes in base64.
    pub key: &'a str,
    /// Value of the Origin header, which only browsers send.
    pub origin: Option<&'a str>,
    /// Value of Sec-WebSocket-Protocol: a comma-separated list.
    pub protocols: Option<&'a str>,
    /// Value of X-Forwarded-For, a comma-separated list. `palaver/gateway/policy.py` (`client_address`) parses the addresses.
    pub forwarded_for: Option<&'a str>,
}

impl<'a> UpgradeRequest<'a> {
    /// Parse a request head without the final blank line. Return None if it needs the slow path: another method, a violated rule, a body,
    /// or one of these headers twice.
    pub fn read(head: &'a [u8]) -> Option<Self> {
        let head = str::from_utf8(head).ok()?;
        let mut lines = head.split("\r\n");
        let target = lines.next()?.strip_prefix("GET ")?.strip_suffix(" HTTP/1.1")?;
        if !target.starts_with('/') || !target.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#') {
            return None;
        }
        let [mut host, mut key, mut version, mut upgrade, mut connection, mut length, mut coding] = [None; 7];
        let mut request = Self { target, ..Self::default() };
        for (number, line) in lines.enumerate() {
            let (name, value) = line.split_once(':')?;
            let is_text = |byte| matches!(byte, b'\t' | b' '..=b'~');
            if number == MAX_HEADERS || name.is_empty() || !name.bytes().all(is_token) || !value.bytes().all(is_text) {
                return None;
            }
            let known = [
                ("host", &mut host),
                ("upgrade", &mut upgrade),
                ("connection", &mut connection),
                ("sec-websocket-key", &mut key),
                ("sec-websocket-version", &mut version),
                ("origin", &mut request.origin),
                ("sec-websocket-protocol", &mut request.protocols),
                ("x-forwarded-for", &mut request.forwarded_for),
                ("content-length", &mut length),
                ("transfer-encoding", &mut coding),
            ];
            if let Some((_, field)) = known.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name))
                && field.replace(value.trim_matches([' ', '\t'])).is_some()
            {
                return None;
            }
        }
        (request.host, request.key) = (host?, key?);
        let is_plain = length.or(coding).is_none()
            && version? == "13"
            && has(upgrade?, "websocket")
            && has(connection?, "upgrade")
            && request.key.len() == 24
            && Base64::decode(request.key, &mut [0; 18]).is_ok_and(|key| key.len() == 16);
        is_plain.then_some(request)
    }
}

/// Return whether a byte is allowed in a token (RFC 9110 § 5.6.2).
const fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'!' | b'#'..=b'\'' | b'*' | b'+' | b'-' | b'.' | b'^'..=b'`' | b'|' | b'~')
}

/// Return whether a comma-separated list contains `name`, ignoring case.
fn has(list: &str, name: &str) -> bool {
    list.split(',').any(|item| item.trim_matches([' ', '\t']).eq_ignore_ascii_case(name))
}
