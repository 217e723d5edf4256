//! Both directions of an established connection: application data, KeyUpdate and alerts.

use crate::traffic_keys::{APPLICATION_DATA, HEADER_BYTES, Suite, TrafficKeys};

/// Maximum size of the content of one record, in bytes (RFC 8446 § 5.1).
const MAX_CONTENT_BYTES: usize = 1 << 14;
/// Maximum size of an encrypted record without its header, in bytes (§ 5.2).
const MAX_CIPHERTEXT_BYTES: usize = MAX_CONTENT_BYTES + 256;
/// Number of records after which this side updates its keys. Below the limit of AES-GCM, 2^24.5 records (§ 5.5).
pub(crate) const RECORDS_PER_KEY: u64 = 1 << 23;
/// Maximum number of consecutive records without application data. They cost time, and no limit of a higher layer counts them.
pub(crate) const MAX_IDLE_RECORDS: u8 = 32;

pub(crate) const ALERT: u8 = 21;
pub(crate) const HANDSHAKE: u8 = 22;
/// Type and length of the message KeyUpdate, which one more byte completes: whether the receiver must update its keys, too (§ 4.6.3).
const KEY_UPDATE_HEADER: [u8; 4] = [24, 0, 0, 1];
const WARNING: u8 = 1;
const FATAL: u8 = 2;
const CLOSE_NOTIFY: u8 = 0;
const USER_CANCELED: u8 = 90;

/// Reason why a connection cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordError {
    /// The record was damaged, repeated or forged.
    BadRecordMac,
    /// The record is longer than TLS allows.
    RecordOverflow,
    /// The record is malformed, or must not follow the handshake.
    UnexpectedMessage,
    /// The peer has sent the fatal alert with this number.
    AlertReceived(u8),
}

/// State of an established connection. After an error, only [`Self::close`] may be called.
///
/// A connection must continue in only one place after [`Self::export`]: two copies would encrypt with the same nonces.
pub struct RecordLayer {
    receiving: TrafficKeys,
    pub(crate) sending: TrafficKeys,
    /// Number of received bytes of a KeyUpdate, which may span records.
    key_update_bytes: u8,
    idle_records: u8,
    /// Whether the peer has requested a KeyUpdate. One answers all requests, and precedes the next record.
    owes_key_update: bool,
    has_peer_closed: bool,
}

impl RecordLayer {
    /// Continue a connection from the traffic secret and the next sequence number of each direction.
    ///
    /// Return None for an unknown cipher suite, a secret of the wrong size, or a sequence number that is about to overflow.
    pub fn new(suite: u16, receiving: (&[u8], u64), sending: (&[u8], u64)) -> Option<Self> {
        let suite = Suite::with_id(suite)?;
        let keys = |(secret, sequence): (&[u8], u64)| {
            (secret.len() == suite.secret_bytes() && sequence < 1 << 63)
                .then(|| TrafficKeys::new(suite, secret, sequence))
        };
        Some(Self {
            receiving: keys(receiving)?,
            sending: keys(sending)?,
            key_update_bytes: 0,
            idle_records: 0,
            owes_key_update: false,
            has_peer_closed: false,
        })
    }

    /// Append the state, which contains the secrets of the connection, to `output`.
    pub fn export(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(&self.sending.suite.id.to_be_bytes());
        output.extend([self.key_update_bytes, self.idle_records]);
        output.extend([self.owes_key_update, self.has_peer_closed].map(u8::from));
        for keys in [&self.receiving, &self.sending] {
            output.extend_from_slice(&keys.secret);
            output.extend_from_slice(&keys.sequence.to_be_bytes());
        }
    }

    /// Remove what [`Self::export`] has written from the start of `state`, and return the connection. Return None if it is malformed.
    pub fn import(state: &mut &[u8]) -> Option<Self> {
        let &[high, low, key_update_bytes @ 0..=4, idle_records @ 0..=MAX_IDLE_RECORDS, owes, closed] =
            state.split_off(..6)?
        else {
            return None;
        };
        let suite = Suite::with_id(u16::from_be_bytes([high, low]))?;
        let mut direction = || {
            let secret = state.split_off(..suite.secret_bytes())?;
            Some((secret, u64::from_be_bytes(state.split_off(..8)?.try_into().ok()?)))
        };
        let layer = Self::new(suite.id, direction()?, direction()?)?;
        Some(Self { key_update_bytes, idle_records, owes_key_update: owes != 0, has_peer_closed: closed != 0, ..layer })
    }

    /// Return whether the peer has sent `close_notify`.
    pub fn has_peer_closed(&self) -> bool {
        self.has_peer_closed
    }

    /// Decrypt the complete records at the start of `received`, append their data to `plaintext`, and return their size.
    ///
    /// # Errors
    /// A record is invalid, or a fatal alert. `plaintext` has the data of the records before that one.
    pub fn open(&mut self, received: &mut [u8], plaintext: &mut Vec<u8>) -> Result<usize, RecordError> {
        let mut consumed = 0;
        while !self.has_peer_closed
            && let Some((&mut header, rest)) = received[consumed..].split_first_chunk_mut::<HEADER_BYTES>()
        {
            let size = usize::from(u16::from_be_bytes([header[3], header[4]]));
            if header[0] != APPLICATION_DATA {
                return Err(RecordError::UnexpectedMessage);
            } else if size > MAX_CIPHERTEXT_BYTES {
                return Err(RecordError::RecordOverflow);
            }
            let Some(ciphertext) = rest.get_mut(..size) else { break };
            let inner = self.receiving.open(header, ciphertext).ok_or(RecordError::BadRecordMac)?;
            self.handle_record(inner, plaintext)?;
            consumed += HEADER_BYTES + size;
        }
        Ok(consumed)
    }

    /// Append the records for `plaintext` to `output`.
    pub fn seal(&mut self, plaintext: &[u8], output: &mut Vec<u8>) {
        for content in plaintext.chunks(MAX_CONTENT_BYTES) {
            if self.owes_key_update || self.sending.sequence >= RECORDS_PER_KEY {
                self.sending.seal(HANDSHAKE, &[&KEY_UPDATE_HEADER[..], &[0]].concat(), output);
                self.sending.update();
                self.owes_key_update = false;
            }
            self.sending.seal(APPLICATION_DATA, content, output);
        }
    }

    /// Append the alert for `error` to `output`, or `close_notify` without an error.
    pub fn close(&mut self, error: Option<RecordError>, output: &mut Vec<u8>) {
        let alert = match error {
            None => [WARNING, CLOSE_NOTIFY],
            Some(RecordError::UnexpectedMessage) => [FATAL, 10],
            Some(RecordError::BadRecordMac) => [FATAL, 20],
            Some(RecordError::RecordOverflow) => [FATAL, 22],
            Some(RecordError::AlertReceived(_)) => return,
        };
        self.sending.seal(ALERT, &alert, output);
    }

    /// Handle a decrypted record, whose last byte that is not zero is the content type (§ 5.4).
    fn handle_record(&mut self, inner: &[u8], plaintext: &mut Vec<u8>) -> Result<(), RecordError> {
        if inner.len() > MAX_CONTENT_BYTES + 1 {
            return Err(RecordError::RecordOverflow);
        }
        let end = inner.iter().rposition(|&byte| byte != 0).ok_or(RecordError::UnexpectedMessage)?;
        let (content, content_type) = (&inner[..end], inner[end]);
        self.idle_records = if content_type == APPLICATION_DATA && end > 0 { 0 } else { self.idle_records + 1 };
        // No other record may come between the parts of a handshake message (§ 5.1).
        if self.idle_records > MAX_IDLE_RECORDS || (self.key_update_bytes > 0 && content_type != HANDSHAKE) {
            return Err(RecordError::UnexpectedMessage);
        }
        match (content_type, content) {
            (APPLICATION_DATA, _) => plaintext.extend_from_slice(content),
            (HANDSHAKE, [_, ..]) => return self.handle_key_update(content),
            (ALERT, [_, CLOSE_NOTIFY]) => self.has_peer_closed = true,
            (ALERT, [WARNING, USER_CANCELED]) => {} // Java sends this before close_notify
            (ALERT, &[_, alert]) => return Err(RecordError::AlertReceived(alert)),
            _ => return Err(RecordError::UnexpectedMessage),
        }
        Ok(())
    }

    /// Handle a part of a KeyUpdate, the only handshake message that a client without a certificate sends after the handshake.
    fn handle_key_update(&mut self, content: &[u8]) -> Result<(), RecordError> {
        let missing = &KEY_UPDATE_HEADER[self.key_update_bytes.into()..];
        if missing.starts_with(content) {
            self.key_update_bytes += content.len() as u8;
            return Ok(());
        }
        // The message must end with its record, because the keys change.
        let Some(&[request @ (0 | 1)]) = content.strip_prefix(missing) else {
            return Err(RecordError::UnexpectedMessage);
        };
        self.key_update_bytes = 0;
        self.owes_key_update |= request == 1;
        self.receiving.update();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz_checks::pair;

    const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 1];

    /// Return the plaintext or the error of a server that receives these records. A content may end with its type and padding.
    fn receive(records: &[(u8, &[u8])]) -> Result<Vec<u8>, RecordError> {
        let (mut client, mut server) = pair(0);
        let (mut sent, mut plaintext) = (Vec::new(), Vec::new());
        for &(content_type, content) in records {
            client.sending.seal(content_type, content, &mut sent);
            if content_type == HANDSHAKE && content.len() != 4 && content.ends_with(&[1]) {
                client.sending.update();
            }
        }
        server.open(&mut sent, &mut plaintext).map(|_| plaintext)
    }

    #[test]
    fn padding_empty_records_and_a_key_update_in_two_records_are_accepted() {
        let records: [(u8, &[u8]); 6] = [
            (0, b"a\0\x17\0\0"),
            (APPLICATION_DATA, b""),
            (HANDSHAKE, &KEY_UPDATE[..4]),
            (HANDSHAKE, &KEY_UPDATE[4..]),
            (ALERT, &[WARNING, USER_CANCELED]),
            (APPLICATION_DATA, b"b"),
        ];
        assert_eq!(receive(&records), Ok(b"a\0b".to_vec()));
    }

    #[test]
    fn records_that_tls_forbids_end_the_connection() {
        let idle = [(APPLICATION_DATA, &[][..]); MAX_IDLE_RECORDS as usize + 1];
        let unexpected: [&[(u8, &[u8])]; 9] = [
            &[(0, &[0, 0])],
            &[(20, &[1])],
            &[(HANDSHAKE, &[])],
            &[(HANDSHAKE, &[4, 0, 0, 0])],
            &[(HANDSHAKE, &[24, 0, 0, 1, 2])],
            &[(HANDSHAKE, &[24, 0, 0, 1, 0, 24])],
            &[(HANDSHAKE, &KEY_UPDATE[..2]), (APPLICATION_DATA, b"a")],
            &[(ALERT, &[WARNING])],
            &idle,
        ];
        for records in unexpected {
            assert_eq!(receive(records), Err(RecordError::UnexpectedMessage), "{records:?}");
        }
        assert_eq!(receive(&idle[1..]), Ok(Vec::new()));
        for excess in [1, 300] {
            let content = vec![1; MAX_CONTENT_BYTES + excess];
            assert_eq!(receive(&[(APPLICATION_DATA, &content)]), Err(RecordError::RecordOverflow));
        }
        assert_eq!(receive(&[(ALERT, &[FATAL, 80])]), Err(RecordError::AlertReceived(80)));
    }

    #[test]
    fn data_after_close_notify_is_ignored() {
        let records: [(u8, &[u8]); 3] = [(APPLICATION_DATA, b"a"), (ALERT, &[WARNING, 0]), (APPLICATION_DATA, b"b")];
        assert_eq!(receive(&records), Ok(b"a".to_vec()));
    }

    #[test]
    fn keys_are_updated_once_for_all_requests_and_at_the_limit_of_the_cipher() {
        let (mut client, mut server) = pair(0);
        let (mut requests, mut sent, mut plaintext) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..3 {
            client.sending.seal(HANDSHAKE, &KEY_UPDATE, &mut requests);
            client.sending.update();
        }
        assert_eq!(server.open(&mut requests, &mut plaintext), Ok(requests.len()));
        let mut expected = TrafficKeys::new(server.sending.suite, &server.sending.secret, 0);
        for (sequence, updates) in [(0, 1), (RECORDS_PER_KEY - 1, 0), (RECORDS_PER_KEY, 1)] {
            (server.sending.sequence, client.receiving.sequence) = (sequence, sequence);
            server.seal(b"a", &mut sent);
            assert_eq!(client.open(&mut sent, &mut plaintext), Ok(sent.len()));
            (0..updates).for_each(|_| expected.update());
            assert_eq!(server.sending.secret, expected.secret);
            sent.clear();
        }
        assert_eq!(plaintext, b"aaa");
    }
}
