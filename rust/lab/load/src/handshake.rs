//! WebSocket handshake (RFC 6455 § 4.1), as far as a load test needs it.

use crate::addresses::ServerAddress;
use crate::plan::Client;

/// Key and expected response from the RFC's own example (§ 1.3). Random keys only prevent cached responses. A fixed one saves computing a
/// hash for each of thousands of connections.
const KEY: &str = "dGhlIHNhbXBsZSBub25jZQ==";
const ACCEPT: &[u8] = b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo=";
/// Maximum size of a response head in bytes. A larger one counts as an error.
const MAX_HEAD: usize = 64 << 10;

/// Append the request to `out`.
pub(crate) fn request(out: &mut Vec<u8>, server: &ServerAddress, client: &Client) {
    let target = server.target.as_deref().unwrap_or(&client.target);
    let text = format!(
        "GET {target} HTTP/1.1\r\nHost: {}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: {KEY}\r\n\
         Sec-WebSocket-Version: 13\r\n{}\r\n",
        server.authority, client.headers
    );
    out.extend_from_slice(text.as_bytes());
}

/// Parse the response. Return its size in bytes, or None while it is incomplete.
///
/// # Errors
/// The status that the server returned instead, such as `http 401`.
pub(crate) fn answer(bytes: &[u8]) -> Result<Option<usize>, String> {
    let Some(end) = memchr::memmem::find(bytes, b"\r\n\r\n") else {
        return if bytes.len() > MAX_HEAD { Err("http head too long".into()) } else { Ok(None) };
    };
    let head = &bytes[..end];
    let status = head.split(|&byte| byte == b' ').nth(1).unwrap_or_default();
    if status != b"101" {
        return Err(format!("http {}", String::from_utf8_lossy(&status[..status.len().min(16)])));
    }
    if memchr::memmem::find(head, ACCEPT).is_none() {
        return Err("http 101 without the right Sec-WebSocket-Accept".into());
    }
    Ok(Some(end + 4))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_generator_accepts_only_a_valid_websocket_upgrade_response() {
        let good =
            b"HTTP/1.1 101 Switching Protocols\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\nrest";
        assert_eq!(answer(good), Ok(Some(good.len() - 4)));
        assert_eq!(answer(&good[..40]), Ok(None));
        assert_eq!(answer(b"HTTP/1.1 401 Unauthorized\r\n\r\n"), Err("http 401".into()));
        assert!(answer(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").is_err());
    }
}
