//! Fast path for relays: messages with an SDP or candidates for another peer, in their usual form. One pass extracts what the node needs
//! and validates the rest, which is then forwarded unchanged.
//!
//! The fields and their limits are those of `palaver/protocol/methods/transport.py`, which handles all other messages;
//! a test in `tests/unit/signaling` compares the two.

use std::ops::Range;

use crate::fast_path_parser::{Encoding, FastPathParser};
use crate::json::JsonCursor;
use crate::msgpack::MsgpackCursor;
use crate::request::{JsonRpcEnvelopeFields, RequestId, name, number_up_to, set_once};

const MAX_GENERATION: u64 = i32::MAX as u64;
const MAX_CANDIDATES: usize = 32;
const MAX_CANDIDATE: usize = 1024;
const MAX_MID: usize = 128;
const MAX_LINE_INDEX: u64 = 65_535;
const MAX_FRAGMENT: usize = 256;
/// Maximum payload size in bytes, so that the length of the forwarded WebSocket frame fits into 16 bits.
const MAX_PAYLOAD: usize = 48 * 1024;

/// Signaling method of a message that is relayed to another peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayMethod {
    /// An offer: `sdpOffer`.
    Offer,
    /// An answer: `sdpAnswer`.
    Answer,
    /// ICE candidates: `iceCandidate`.
    Candidates,
}

/// Client request to relay an offer, an answer or ICE candidates to another peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayRequest<'a> {
    /// Id of the request, or None for a notification, which gets no reply.
    pub id: Option<RequestId<'a>>,
    /// Peer id of the receiver.
    pub to: &'a str,
    /// Content to forward.
    pub content: RelayContent,
}

/// Content that is forwarded exactly as in the sender's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayContent {
    /// Encoding of the message.
    pub encoding: Encoding,
    /// Whether the message is an offer, an answer or ICE candidates.
    pub method: RelayMethod,
    /// Range of the transport's name in the message.
    pub transport: Range<usize>,
    /// Generation number of the offer/answer round that the message belongs to.
    pub generation: u32,
    /// Whether these are the last candidates (RFC 8838 § 14).
    pub end: bool,
    /// Range of the encoded SDP or array of candidates in the message.
    pub payload: Range<usize>,
}

/// Parse a message in O(bytes) time. Return None if it needs the slow path: another method, an error, a repeated field, an unknown field
/// with a complex value, an escape outside of an SDP, an SDP above `max_sdp` bytes, a payload above 48 KiB, or a name that is not printable
/// ASCII.
pub fn read_relay(message: &[u8], encoding: Encoding, max_sdp: usize) -> Option<RelayRequest<'_>> {
    match encoding {
        Encoding::Json => read(JsonCursor::new(message), max_sdp),
        Encoding::MessagePack => read(MsgpackCursor::new(message), max_sdp),
    }
}

fn read<'a, P: FastPathParser<'a>>(mut cursor: P, max_sdp: usize) -> Option<RelayRequest<'a>> {
    let mut fields = RelayRequestFields::default();
    cursor.object(|cursor, key| match key {
        b"method" => {
            let method = match cursor.string()?.0 {
                b"sdpOffer" => RelayMethod::Offer,
                b"sdpAnswer" => RelayMethod::Answer,
                b"iceCandidate" => RelayMethod::Candidates,
                _ => return None,
            };
            set_once(&mut fields.method, method)
        }
        b"params" => cursor.object(|cursor, key| fields.param(cursor, key, max_sdp)),
        _ => fields.envelope.field(cursor, key),
    })?;
    cursor.finish()?;
    fields.relay(P::ENCODING)
}

#[derive(Default)]
struct RelayRequestFields<'a> {
    envelope: JsonRpcEnvelopeFields<'a>,
    method: Option<RelayMethod>,
    transport: Option<Range<usize>>,
    to: Option<&'a str>,
    generation: Option<u32>,
    direction: Option<()>,
    sdp: Option<Range<usize>>,
    candidates: Option<Range<usize>>,
    end: Option<bool>,
}

impl<'a> RelayRequestFields<'a> {
    /// Parse the value of the request parameter `key`, and store it. Return None if the message needs the slow path.
    fn param<P: FastPathParser<'a>>(&mut self, cursor: &mut P, key: &[u8], max_sdp: usize) -> Option<()> {
        match key {
            b"transport" => set_once(&mut self.transport, name(cursor)?.1),
            b"to" => set_once(&mut self.to, str::from_utf8(name(cursor)?.0).ok()?),
            b"generation" => set_once(&mut self.generation, u32::try_from(number_up_to(cursor, MAX_GENERATION)?).ok()?),
            b"direction" => set_once(&mut self.direction, (cursor.string()?.0 == b"p2p").then_some(())?),
            b"sdp" => set_once(&mut self.sdp, cursor.sdp(max_sdp)?),
            b"candidates" => {
                let mut count = 0;
                let all = cursor.array(|cursor| {
                    count += 1;
                    (count <= MAX_CANDIDATES).then_some(())?;
                    candidate(cursor)
                })?;
                set_once(&mut self.candidates, all)
            }
            b"end" => set_once(&mut self.end, cursor.boolean()?),
            _ => cursor.scalar(),
        }
    }

    /// Build the request from the parsed fields. Return None if a field is missing, or does not belong to the method.
    fn relay(self, encoding: Encoding) -> Option<RelayRequest<'a>> {
        let id = self.envelope.finish()?;
        let method = self.method?;
        let payload = match (method, self.direction, self.sdp, self.candidates, self.end) {
            (RelayMethod::Offer, Some(()), Some(sdp), None, None) => sdp,
            (RelayMethod::Answer, None, Some(sdp), None, None) => sdp,
            (RelayMethod::Candidates, None, None, Some(candidates), _) => candidates,
            _ => return None,
        };
        if payload.len() > MAX_PAYLOAD {
            return None;
        }
        let (transport, generation, end) = (self.transport?, self.generation?, self.end.unwrap_or(false));
        Some(RelayRequest {
            id,
            to: self.to?,
            content: RelayContent { encoding, method, transport, generation, end, payload },
        })
    }
}

/// Validate a candidate: a text, or an RTCIceCandidateInit (webrtc-pc § 4.8.1.1). `protocol/methods/transport.py` handles the other forms
/// that clients use.
fn candidate<'a, P: FastPathParser<'a>>(cursor: &mut P) -> Option<()> {
    let text = |cursor: &mut P, limit| (cursor.string()?.0.len() <= limit).then_some(());
    if cursor.is_string()? {
        return text(cursor, MAX_CANDIDATE);
    }
    let [mut line, mut mid, mut index, mut fragment] = [None; 4];
    cursor.object(|cursor, key| match key {
        b"candidate" => set_once(&mut line, text(cursor, MAX_CANDIDATE)?),
        b"sdpMid" => set_once(&mut mid, cursor.null_or(|cursor| text(cursor, MAX_MID))?),
        b"sdpMLineIndex" => {
            set_once(&mut index, cursor.null_or(|cursor| number_up_to(cursor, MAX_LINE_INDEX).map(|_| ()))?)
        }
        b"usernameFragment" => set_once(&mut fragment, cursor.null_or(|cursor| text(cursor, MAX_FRAGMENT))?),
        _ => None,
    })?;
    line
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Encoding, RelayMethod, RelayRequest, RequestId, read_relay};
    use crate::relay_frames::EventPosition;

    const OFFER: &str = r#"{"jsonrpc":"2.0","id":7,"method":"sdpOffer","params":{"transport":"p","direction":"p2p","sdp":"v=0\r\n","generation":3,"to":"b"}}"#;
    const ICE: &str = r#"{"jsonrpc":"2.0","method":"iceCandidate","params":{"transport":"p","to":"b","generation":3,"candidates":["c"],"end":true}}"#;
    const PLACE: EventPosition = EventPosition { epoch: 4, seq: 18_446_744_073_709_551_615, prev: 0 };

    fn json(message: &str, max_sdp: usize) -> Option<RelayRequest<'_>> {
        read_relay(message.as_bytes(), Encoding::Json, max_sdp)
    }

    fn event_text(message: &str) -> String {
        let relay = json(message, 100).unwrap();
        let notification = relay.content.notification(message.as_bytes(), "a", PLACE).unwrap();
        let [header, body @ ..] = notification.parts();
        let body = body.concat();
        assert_eq!(header, [0x81, 126, 0, u8::try_from(body.len()).unwrap()]);
        String::from_utf8(body).unwrap()
    }

    #[test]
    fn fast_path_parses_and_forwards_a_peer_to_peer_signaling_message_in_json() {
        let relay = json(OFFER, 100).unwrap();
        assert_eq!((relay.id, relay.to), (Some(RequestId::Number(7)), "b"));
        assert_eq!((relay.content.method, relay.content.generation), (RelayMethod::Offer, 3));
        assert_eq!(
            event_text(OFFER),
            r#"{"jsonrpc":"2.0","method":"transportOffer","params":{"epoch":4,"seq":18446744073709551615,"prev":0,"from":"a","transport":"p","sdp":"v=0\r\n","generation":3}}"#
        );
        assert_eq!(
            event_text(ICE),
            r#"{"jsonrpc":"2.0","method":"transportIce","params":{"epoch":4,"seq":18446744073709551615,"prev":0,"from":"a","transport":"p","generation":3,"candidates":["c"],"end":true}}"#
        );
    }

    /// Return a MessagePack map whose values are encoded already.
    fn map(fields: &[(&str, &[u8])]) -> Vec<u8> {
        let mut map = vec![0x80 | u8::try_from(fields.len()).unwrap()];
        for (key, value) in fields {
            map.extend_from_slice(&text(key));
            map.extend_from_slice(value);
        }
        map
    }

    fn text(text: &str) -> Vec<u8> {
        [&[0xa0 | u8::try_from(text.len()).unwrap()], text.as_bytes()].concat()
    }

    #[test]
    fn fast_path_parses_and_forwards_a_peer_to_peer_signaling_message_in_messagepack() {
        let (transport, to, sdp) = (text("p"), text("b"), text("v=0\r\n"));
        let params = map(&[
            ("transport", &transport),
            ("direction", &text("p2p")),
            ("sdp", &sdp),
            ("generation", &[3]),
            ("to", &to),
        ]);
        let envelope: [(&str, &[u8]); 4] =
            [("jsonrpc", &text("2.0")), ("id", &[7]), ("method", &text("sdpOffer")), ("params", &params)];
        let offer = map(&envelope);
        let relay = read_relay(&offer, Encoding::MessagePack, 100).unwrap();
        assert_eq!((relay.id, relay.to, relay.content.generation), (Some(RequestId::Number(7)), "b", 3));
        let reply = relay.reply().unwrap();
        let result = map(&[("delivered", &[0xc3])]);
        assert_eq!(reply[2..], map(&[("jsonrpc", &text("2.0")), ("id", &[7]), ("result", &result)]));
        assert_eq!((reply[0], usize::from(reply[1])), (0x82, reply.len() - 2));
        let notification = relay.content.notification(&offer, "a", EventPosition { epoch: 300, seq: 1 << 32, prev: 0 });
        let event_text = map(&[
            ("epoch", &[0xcd, 1, 44]),
            ("seq", &[0xcf, 0, 0, 0, 1, 0, 0, 0, 0]),
            ("prev", &[0]),
            ("from", &text("a")),
            ("transport", &transport),
            ("sdp", &sdp),
            ("generation", &[3]),
        ]);
        let event = [("jsonrpc", &text("2.0")[..]), ("method", &text("transportOffer")), ("params", &event_text)];
        assert_eq!(notification.unwrap().parts()[1..].concat(), map(&event));
        for cut in 0..offer.len() {
            assert_eq!(read_relay(&offer[..cut], Encoding::MessagePack, 100), None);
        }
    }

    proptest! {
        #[test]
        fn signaling_relay_parser_never_panics_on_arbitrary_bytes(
            place in 0..100_usize, strange in prop::collection::vec(any::<u8>(), 0..9),
        ) {
            for encoding in [Encoding::Json, Encoding::MessagePack] {
                let mut message = OFFER.as_bytes().to_vec();
                message.splice(place..place + strange.len(), strange.iter().copied());
                for bytes in [&message, &strange] {
                    if let Some(relay) = read_relay(bytes, encoding, 100) {
                        prop_assert!(relay.content.notification(bytes, "a", PLACE).is_some());
                    }
                }
            }
        }
    }

    #[test]
    fn signaling_relay_answers_a_json_rpc_request_but_not_a_notification() {
        let id = "i".repeat(64);
        for id in ["7", r#""""#, &format!("\"{id}\"")] {
            let offer = OFFER.replace(r#""id":7"#, &format!(r#""id":{id}"#));
            let relay = json(&offer, 100).unwrap();
            let reply = relay.reply().unwrap();
            assert_eq!((reply[0], usize::from(reply[1])), (0x81, reply.len() - 2));
            let expected = format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{{"delivered":true}}}}"#);
            assert_eq!(&reply[2..], expected.as_bytes());
        }
        assert_eq!(json(ICE, 100).unwrap().reply(), None);
    }

    #[test]
    fn json_whitespace_does_not_change_a_relayed_signaling_message() {
        let spaced = OFFER.replace([','], " ,\n ").replace(':', "\t: ").replace("}}", "}\r} ");
        assert_eq!(event_text(&spaced), event_text(OFFER));
    }

    #[test]
    fn unknown_json_fields_do_not_change_a_relayed_signaling_message() {
        for more in [r#""type":"offer""#, r#""more":7"#, r#""more":null"#, r#""more":true,"more":"twice""#] {
            for before in [r#""id":7"#, r#""to":"b""#] {
                assert_eq!(
                    event_text(&OFFER.replace(before, &format!("{before},{more}"))),
                    event_text(OFFER),
                    "{more}"
                );
            }
        }
    }

    #[test]
    fn relayed_signaling_messages_of_non_standard_form_need_the_slow_path() {
        let changes = [
            (r#""id":7"#, r#""id":7.0"#),
            (r#""id":7"#, r#""id":-7"#),
            (r#""id":7"#, r#""id":07"#),
            (r#""id":7"#, r#""id":9223372036854775808"#),
            (r#""id":7"#, r#""id":99999999999999999999"#),
            (r#""id":7"#, r#""id":null"#),
            (r#""id":7"#, r#""id":7,"id":7"#),
            (r#""id":7"#, r#""traceparent":"00""#),
            (r#""id":7"#, r#""more":[]"#),
            (r#""id":7"#, r#""more":1.5"#),
            (r#""id":7"#, r#""more":nul"#),
            (r#""to":"b""#, r#""to":"b","more":{}"#),
            (
                r#""to":"b""#,
                r#""to":"b","more":"
""#,
            ),
            ("2.0", "1.0"),
            ("p2p", "send"),
            (r#""direction":"p2p","#, ""),
            (r#""to":"b""#, r#""to":"""#),
            (r#""to":"b""#, r#""to":"\u0062""#),
            (r#""to":"b""#, "\"to\":\"\u{e9}\""),
            (r#""to":"b""#, r#""to":"b","end":true"#),
            (r#""to":"b""#, r#""to":"b","#),
            (r#""generation":3"#, r#""generation":2147483648"#),
            (r#""generation":3"#, r#""generation":3e0"#),
            ("v=0", "v=1"),
            ("}}", "}"),
            ("}}", "}}}"),
        ];
        for (old, new) in changes {
            let changed = OFFER.replace(old, new);
            assert_ne!(changed, OFFER);
            assert_eq!(json(&changed, 100), None, "{changed}");
        }
        assert_eq!(json(OFFER, 6), None);
        let wide = ICE.replace(r#"["c""#, &format!(r#"[{}"c""#, " ".repeat(50_000)));
        assert_eq!(json(&wide, 100), None);
        let long = OFFER.replace("v=0", &format!("v=0{}", r"\na=x".repeat(10_000)));
        assert_eq!(json(&long, 100_000), None);
        for item in [
            r#"{"candidate":"c","candidate":"c"}"#,
            r#"{"sdpMid":"0"}"#,
            r#"{"candidate":"c","sdpMLineIndex":65536}"#,
            "7",
        ] {
            let changed = ICE.replace(r#""c""#, item);
            assert_eq!(json(&changed, 100), None, "{changed}");
        }
        let many = ["\"c\""; 33].join(",");
        assert!(json(&ICE.replace(r#""c""#, &many[4..]), 100).is_some());
        assert_eq!(json(&ICE.replace(r#""c""#, &many), 100), None);
    }
}
