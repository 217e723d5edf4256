//! A selective forwarding unit (SFU): publishers send each video and audio track once, and the SFU forwards the packets to all
//! subscribers.
//!
//! The SFU has no sockets, no clock and no threads. The caller passes in datagrams and the time, sends what is in `outbox`, and handles
//! `events`:
//!
//! ```text
//! let mut sfu = Sfu::new(candidates, Shard::default())?;
//! let answer = sfu.answer(peer, &offer, now)?;    // the first offer creates the peer
//! sfu.subscribe(source, subscriber, now);         // forward the source to this section
//! sfu.receive(&Datagram { … }, now);              // for each datagram that has arrived
//! sfu.wake(now);                                  // while `deadline` has passed; then send `outbox` and handle `events`
//! sfu.record_load(sample, now);                   // ten times a second, so that video yields when the thread falls behind
//! ```
//!
//! str0m does ICE, DTLS and SDP, and decrypts what publishers send. This crate rewrites, encrypts and paces the packets for subscribers:
//! `ingress` repairs what one peer sends, `tracks` knows which section receives which track, and `egress` queues all media towards one
//! peer. `pipe` carries tracks between nodes.
//!
//! A node runs one SFU on each media thread, as a `Shard`. The caller then passes each datagram to the shard that `Routes` names, each
//! request to the shard of its peer, and the result of `take_messages` to the other shards.

mod applied_sections;
mod audio_history;
mod bandwidth;
mod bitrate_allocator;
mod bitrate_meter;
mod capabilities;
mod catch_up;
mod data;
mod dependencies;
mod descriptor;
mod downtrack;
mod egress;
mod fingerprints;
mod frames;
#[cfg(test)]
#[path = "../../lab/fuzz/checks/srtp.rs"]
mod fuzz;
mod handover;
mod ingress;
mod ingress_limit;
mod inherited_gaps;
mod keyframe_cache;
mod keyframes;
mod keys;
mod leaky_bucket;
mod loss_control;
mod loss_meter;
mod outbox;
mod overload;
mod pacer;
mod packet;
mod parameter_sets;
mod peer;
mod peer_demux;
mod peers;
mod pipe;
mod pipe_channel;
mod pipe_format;
#[cfg(test)]
#[path = "../../lab/fuzz/checks/pipe.rs"]
mod pipe_fuzz;
mod pipe_receiver;
mod pipe_sender;
mod publisher_clock;
mod quality;
mod rsa_certificates;
mod rtcp;
mod rtp_rewriter;
mod section_terms;
mod sfu;
mod shard;
mod shard_pipes;
mod speakers;
mod splicer;
mod srtp;
mod standing_queue;
mod stream;
mod stun;
mod tracks;
mod working_set;

pub use data::DataMessage;
pub use downtrack::{LayerPreference, LayerSelectionReason, LayerStatus};
pub use outbox::{Outbox, TransportTuple};
pub use overload::{LOAD_SAMPLE_INTERVAL, LoadSample};
pub use peer::{NetworkPath, PeerId, State};
pub use pipe::{PipeTraffic, piped_source};
pub use pipe_channel::PipeEnd;
pub use pipe_format::{FIRST_BYTE as PIPE_FIRST_BYTE, PipeId};
pub use quality::Quality;
pub use sfu::{Datagram, Event, NegotiationError, OverloadStatus, Sfu};
pub use shard::{RouteKey, Routes, Shard};
pub use shard_pipes::ShardMessage;
pub use str0m::media::{MediaKind, Mid};
pub use str0m::net::{Protocol, TcpType};
pub use str0m::{Candidate, RtcError};
pub use tracks::Section;
