//! An observer of the unit's datagrams, which fails a test when an SRTP or SRTCP nonce is used twice.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;

/// Indexes seen on the wire, by receiver and SSRC. Each receiver has one key for RTP and one for RTCP, for all its SSRCs.
#[derive(Default)]
pub(crate) struct Nonces {
    pub(crate) rtp: HashMap<(SocketAddr, u32), BTreeSet<u64>>,
    /// Latest SRTCP index, and the packet type of the first report (RFC 3550 § 12.1).
    pub(crate) rtcp: HashMap<(SocketAddr, u32), (u32, u8)>,
}

impl Nonces {
    pub(crate) fn observe(&mut self, to: SocketAddr, datagram: &[u8]) {
        let word = |at: usize| u32::from_be_bytes(*datagram[at..].first_chunk().unwrap());
        match *datagram {
            [128..=191, kind @ 192..=223, ..] => {
                // str0m's clients choose AES-GCM, whose packets end with the index (RFC 7714 § 9.2).
                let (ssrc, index) = (word(4), word(datagram.len() - 4));
                assert_eq!(index >> 31, 1, "the report is encrypted");
                // An increasing index also rules out two senders that share an SSRC and have not collided yet.
                let latest = &mut self.rtcp.entry((to, ssrc)).or_insert((0, kind)).0;
                assert!(
                    std::mem::replace(latest, index) < index,
                    "SRTCP index {index:#x} of SSRC {ssrc} does not increase"
                );
            }
            [128..=191, ..] => {
                let (ssrc, number) = (word(8), word(0) as u16);
                let used = self.rtp.entry((to, ssrc)).or_default();
                // The index is the one with this sequence number that is closest to the highest so far (RFC 3711 § 3.3.1).
                let highest = used.last().copied().unwrap_or(1 << 16 | u64::from(number));
                let index = highest.wrapping_add_signed(number.wrapping_sub(highest as u16).cast_signed().into());
                assert!(used.insert(index), "SRTP sequence number {number} of SSRC {ssrc} is used twice");
            }
            _ => {}
        }
    }
}
