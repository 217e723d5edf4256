//! The message path of clients without I/O, clocks, threads or Python: parsing, answering and relaying.
//!
//! | modules | content |
//! |---|---|
//! | `upgrade`, `frame_parser`, `client_frames`, `routine`, `frame_queue` | a client's WebSocket: handshake, incoming frames, outgoing queue |
//! | `fast_path_parser`, `json`, `msgpack`, `shape`, `lone_surrogates`, `request`, `value` | parsing of messages in both encodings |
//! | `fast_path`, `heartbeat`, `audio_level`, `relay`, `relay_frames`, `room_message`, `frame_writer` | messages of the fast path |
//! | `sdp`, `sdp_media`, `sdp_sections`, `offer_answer` | session descriptions, and the negotiation of two peers |
//! | `jws`, `rate_limit`, `histogram` | tokens, rate limits, and request durations |
//! | `log_tail` | the log of a room |
//! | `node_message`, `message_kind`, `heartbeat_cache`, `relay_replication`, `chat_replication`, `connection_replication` | clients whose room is on another node, and replicas |
//!
//! The fast path handles messages in the usual form. Its parsers return None for everything else, valid or not, which the slow path in
//! Python then handles. This file only re-exports.
#![forbid(unsafe_code)]

mod audio_level;
mod chat_replication;
mod client_frames;
mod connection_replication;
mod fast_path;
mod fast_path_parser;
mod frame_parser;
mod frame_queue;
mod frame_writer;
mod heartbeat;
mod heartbeat_cache;
mod histogram;
mod json;
mod jws;
mod log_tail;
mod lone_surrogates;
mod message_kind;
mod msgpack;
mod node_message;
mod offer_answer;
mod rate_limit;
mod relay;
mod relay_frames;
mod relay_replication;
mod request;
mod room_message;
mod routine;
mod sdp;
mod sdp_media;
mod sdp_sections;
mod shape;
mod upgrade;
mod value;

pub use audio_level::AudioLevel;
pub use chat_replication::ReplicatedEvent;
pub use client_frames::{ClientFrame, ProcessedFrameTotals, is_plain, process_frames, starts_with_partial_message};
pub use connection_replication::ReplicatedConnection;
pub use fast_path::{AcknowledgedPosition, FastPathOutcome, PeerNegotiationState, negotiation_key};
pub use fast_path_parser::Encoding;
pub use frame_parser::{BINARY, ControlFrame, FrameFailure, FrameParser, MessageLimits, TEXT};
pub use frame_queue::FrameQueue;
pub use heartbeat::Heartbeat;
pub use heartbeat_cache::{HeartbeatIntervals, HeartbeatReplyCache};
pub use histogram::Histogram;
pub use jws::{hs256, token_parts};
pub use log_tail::{EventLogTail, LogEntryView};
pub use lone_surrogates::replace_lone_surrogates;
pub use message_kind::{ClientMessageKind, ServerMessageKind, classify_frames, next_frame};
pub use node_message::NodeMessage;
pub use offer_answer::{GlareRole, OfferAnswer, SdpAnswerOutcome, SdpOfferOutcome};
pub use palaver_base::Error;
pub use rate_limit::{BucketStates, RateLimit};
pub use relay::{RelayContent, RelayMethod, RelayRequest, read_relay};
pub use relay_frames::{EventPosition, RelayEventFrame};
pub use relay_replication::{RelayBatcher, ReplicatedRelayMessage};
pub use request::RequestId;
pub use room_message::{MessageBody, MessageStamp, RoomMessage};
pub use routine::RoutineFrames;
pub use sdp::first_bad_line;
pub use sdp_media::{AUDIO, DATA, MediaKind, MediaKindsByDirection, VIDEO, media_of, narrow};
pub use sdp_sections::{SdpSection, split_sections};
pub use shape::{JsonDecodeHints, json_shape};
pub use upgrade::UpgradeRequest;
