use palaver_signaling::UpgradeRequest;
use pyo3::prelude::*;

/// Python tuple of a WebSocket upgrade request: target, Host, Sec-WebSocket-Key, Origin, Sec-WebSocket-Protocol, X-Forwarded-For.
type Asked<'a> = (&'a str, &'a str, &'a str, Option<&'a str>, Option<&'a str>, Option<&'a str>);

/// Parse a WebSocket upgrade request (RFC 6455 § 4.2.1) on the fast path, for its usual form. See palaver/core/_native.pyi.
#[pyfunction]
#[pyo3(signature = (head, /))]
pub(crate) fn upgrade_request(head: &[u8]) -> Option<Asked<'_>> {
    let UpgradeRequest { target, host, key, origin, protocols, forwarded_for } = UpgradeRequest::read(head)?;
    Some((target, host, key, origin, protocols, forwarded_for))
}
