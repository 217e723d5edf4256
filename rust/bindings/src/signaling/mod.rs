//! Python classes of the fast path, which handles frequent client messages (offers, answers, candidates, heartbeats, room messages).
//!
//! Relaying a message takes 3 µs in total, so this code accesses connections, room logs and rate limiters directly: Python calls would cost
//! more than the relay. The parsers and rules are in the crate `palaver-signaling`.

pub(crate) mod client_frames;
pub(crate) mod client_link;
pub(crate) mod fast_path;
pub(crate) mod frame_parser;
pub(crate) mod functions;
pub(crate) mod heartbeat_cache;
pub(crate) mod histogram;
pub(crate) mod log_tail;
pub(crate) mod offer_answer;
pub(crate) mod outbox;
pub(crate) mod peer_routes;
pub(crate) mod rate_limit;
pub(crate) mod relay_replication;
pub(crate) mod request_tracker;
pub(crate) mod room_event_listener;
pub(crate) mod room_messages;
pub(crate) mod socket_reader;
pub(crate) mod stall_detector;
