//! WebRTC clients on one thread, which send synthetic video and audio through a media server, and measure what arrives.
//!
//! `palaver-callers ADDRESS`: the local address to send from.
//!
//! The parent process does the signaling. Each line on stdin is a command, and gets one line on stdout as its answer: `ok …` or `failed
//! why`. Line breaks in session descriptions are replaced with tabs.
//!
//! | command | answer | |
//! |---|---|---|
//! | `offer CALLER send\|receive KIND…` | an offer | adds a section for each kind: `audio`, `video`, `layers` (video with three simulcast layers) |
//! | `accept CALLER ANSWER` | | |
//! | `answer CALLER OFFER` | an answer | |
//! | `send BITS [FRAMES]` | | all clients start to send, with this bitrate and frame rate (default: 30) for each video; 0 bits stop them |
//! | `narrow CALLER BITS` | | limits the downlink of this client to this bitrate; 0: no limit |
//! | `deafen CALLER` | | the kernel drops all media for this client, which stays connected and uses no CPU time |
//! | `hang-up CALLER` | | removes this client without closing its connection |
//! | `report` | `name=value …` | results since the last report; see [`totals::Totals`] |
//! | `watch CALLER` | `name=value …` | video of this client since its downlink was changed; see [`decoder::Decoder`] |

mod caller;
mod callers;
mod decoder;
mod downlink;
mod packet_metadata;
mod sender;
mod totals;

use std::io;
use std::net::{IpAddr, Ipv4Addr};

fn main() -> io::Result<()> {
    let address = match std::env::args().nth(1) {
        Some(text) => text.parse().map_err(io::Error::other)?,
        None => IpAddr::V4(Ipv4Addr::LOCALHOST),
    };
    str0m::crypto::from_feature_flags().install_process_default();
    callers::Callers::new(address)?.run()
}
