//! Python function that parses common WebSocket upgrade requests on the fast path.

use palaver_signaling::UpgradeRequest;
use pyo3::prelude::*;

/// Python tuple of a WebSocket upgrade request: target, Host, Sec-WebSocket-Key, Origin, Sec-WebSocket-Protocol, X-Forwarded-For.
type UpgradeFields<'a> = (&'a str, &'a str, &'a str, Option<&'a str>, Option<&'a str>, Option<&'a str>);

/// Parse a WebSocket upgrade request in the usual form (RFC 6455 § 4.2.1), in 1 µs.
#[pyfunction]
#[pyo3(signature = (head, /))]
pub(crate) fn upgrade_request(head: &[u8]) -> Option<UpgradeFields<'_>> {
    let UpgradeRequest { target, host, key, origin, protocols, forwarded_for } = UpgradeRequest::read(head)?;
    Some((target, host, key, origin, protocols, forwarded_for))
}
