//! Local addresses at which a peer reaches the SFU: the advertised candidates, and the addresses that a NAT translates them to.
//!
//! str0m answers only STUN requests to its own candidates, and replies from the same address. A private address behind NAT therefore
//! becomes a candidate when the first datagram arrives at that address. SDP omits such candidates, because peers cannot reach them.

use std::net::SocketAddr;

use str0m::{Candidate, Rtc};

/// Maximum number of unadvertised local addresses that become candidates. The limit is needed because a host may own a whole IPv6 prefix.
const MAX_TRANSLATED: usize = 8;

pub(crate) struct LocalAddresses {
    advertised: Vec<SocketAddr>,
    translated: Vec<SocketAddr>,
}

impl LocalAddresses {
    pub(crate) fn new(candidates: &[Candidate]) -> Self {
        Self { advertised: candidates.iter().map(Candidate::addr).collect(), translated: Vec::new() }
    }

    /// Return the local ICE candidate to report to str0m for a datagram that arrived at `local`. An unknown address (behind NAT) becomes a
    /// new candidate. Beyond `MAX_TRANSLATED` such addresses, an advertised candidate is used instead.
    pub(crate) fn candidate_for(&mut self, local: SocketAddr, rtc: &mut Rtc) -> SocketAddr {
        if self.advertised.contains(&local) || self.translated.contains(&local) {
            return local;
        }
        if self.translated.len() < MAX_TRANSLATED
            && let Ok(candidate) = Candidate::host(local, "udp")
        {
            rtc.add_local_candidate(candidate);
            self.translated.push(local);
            return local;
        }
        let same_family = |address: &&SocketAddr| address.is_ipv4() == local.is_ipv4();
        self.advertised.iter().find(same_family).copied().unwrap_or(local)
    }

    /// Remove the candidates with the node's private addresses (behind NAT) from an offer or answer, because peers cannot reach them.
    pub(crate) fn hide_translated(&self, description: String) -> String {
        if self.translated.is_empty() {
            return description;
        }
        let is_public = |line: &&str| {
            let Some(candidate) = line.strip_prefix("a=candidate:") else { return true };
            let mut fields = candidate.split_ascii_whitespace().skip(4); // RFC 8839 § 5.1
            let address = fields.next().and_then(|ip| ip.parse().ok());
            let port = fields.next().and_then(|port| port.parse().ok());
            let address = address.zip(port).map(|(ip, port)| SocketAddr::new(ip, port));
            address.is_none_or(|address| !self.translated.contains(&address))
        };
        description.split_inclusive('\n').filter(is_public).collect()
    }
}
