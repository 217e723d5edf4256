//! Server addresses: those in the plan, and those that the server redirects to.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use crate::plan::Plan;
use crate::stream::Trust;

/// Maximum number of redirects of one client, which detects loops.
pub(crate) const MAX_HOPS: u8 = 4;
/// Maximum number of different redirect targets of one address. A node has at most 64 workers.
const MAX_SERVERS: usize = 256;

/// Address of a server.
pub(crate) struct ServerAddress {
    pub(crate) address: SocketAddr,
    /// Host header.
    pub(crate) authority: String,
    /// Request target, or None to use each client's own.
    pub(crate) target: Option<String>,
    pub(crate) trust: Option<Trust>,
    /// URL of the redirect, or empty for the address in the plan.
    pub(crate) url: String,
}

/// The addresses in the plan, and all redirect targets. Each host name is resolved once for each address in the plan.
pub(crate) struct ServerAddresses {
    pub(crate) homes: Vec<Arc<ServerAddress>>,
    /// Redirect targets, by URL and by the index of the home that has redirected there.
    others: BTreeMap<(String, usize), Redirect>,
}

struct Redirect {
    server: Result<Arc<ServerAddress>, String>,
    /// Number of clients redirected there.
    visits: u64,
}

impl ServerAddresses {
    pub(crate) fn new(plan: &Plan) -> Result<Self, String> {
        let mut homes = Vec::new();
        for &host in [plan.address.ip()].iter().chain(&plan.other_hosts) {
            homes.push(Arc::new(ServerAddress {
                address: (host, plan.address.port()).into(),
                authority: plan.host.clone(),
                target: None,
                trust: plan.tls.as_ref().map(Trust::new).transpose()?,
                url: String::new(),
            }));
        }
        Ok(Self { homes, others: BTreeMap::new() })
    }

    /// Return the index of the home at which a client begins. The order rotates, or the senders of all pairs would share one of two homes.
    pub(crate) fn home_of(&self, client: usize) -> usize {
        (client + client / self.homes.len()) % self.homes.len()
    }

    /// Return the first usable URL in the reason of a close frame, if any. An encrypted server may only redirect to encrypted ones, so that
    /// tokens are not sent in plain text.
    pub(crate) fn named<'a>(&self, reason: &'a str) -> Option<&'a str> {
        let encrypted = self.homes[0].trust.is_some();
        reason.split(' ').find(|word| word.starts_with("wss://") || (!encrypted && word.starts_with("ws://")))
    }

    /// Return the server for a URL that a client of this home was redirected to, and count a visit.
    ///
    /// # Errors
    /// The reason why no client can connect there.
    pub(crate) fn visit(&mut self, url: &str, home: usize) -> Result<Arc<ServerAddress>, String> {
        let key = (url.to_owned(), home);
        if !self.others.contains_key(&key) {
            if self.others.len() >= MAX_SERVERS * self.homes.len() {
                return Err(format!("sent to more than {MAX_SERVERS} places"));
            }
            let server = parse_server(url, &self.homes[home]).map(Arc::new);
            self.others.insert(key.clone(), Redirect { server, visits: 0 });
        }
        let known = self.others.get_mut(&key).expect("it was there, or has just been put there");
        let server = known.server.clone()?;
        known.visits += 1;
        Ok(server)
    }

    /// Return the redirect targets with their number of visits.
    pub(crate) fn visits(&self) -> Vec<(String, u64)> {
        let mut visits = BTreeMap::new();
        for ((url, _), redirect) in self.others.iter().filter(|(_, redirect)| redirect.visits > 0) {
            *visits.entry(url.clone()).or_default() += redirect.visits;
        }
        visits.into_iter().collect()
    }
}

fn parse_server(url: &str, home: &ServerAddress) -> Result<ServerAddress, String> {
    let broken = |why: &str| format!("sent to {url}: {why}");
    let (scheme, rest) = url.split_once("://").ok_or_else(|| broken("that is no URL"))?;
    let (authority, target) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().map_err(|_| broken("its port is no port"))?),
        _ => (authority, if scheme == "wss" { 443 } else { 80 }),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let trust = match (scheme, &home.trust) {
        ("wss", Some(trust)) => Some(trust.named(host).map_err(|error| broken(&error))?),
        ("wss", None) => return Err(broken("the plan trusts no certificate, so that nobody can go there")),
        _ => None,
    };
    let ip = if is_host_of(host, &home.authority) {
        home.address.ip()
    } else {
        resolve(host, port).ok_or_else(|| broken("its host cannot be found"))?
    };
    let target = Some(if target.is_empty() { "/".into() } else { target.into() });
    Ok(ServerAddress { address: (ip, port).into(), authority: authority.into(), target, trust, url: url.into() })
}

/// Return whether an authority contains this host, with any port.
fn is_host_of(host: &str, authority: &str) -> bool {
    let port = authority.rfind(':').filter(|&server| server > authority.rfind(']').unwrap_or(0));
    let name = &authority[..port.unwrap_or(authority.len())];
    name.trim_start_matches('[').trim_end_matches(']').eq_ignore_ascii_case(host)
}

/// Resolve a host name. This blocks unless the name is in a local file, but happens only once for each.
fn resolve(host: &str, port: u16) -> Option<IpAddr> {
    (host, port).to_socket_addrs().ok()?.next().map(|address| address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn home(authority: &str) -> ServerAddress {
        let address = "127.0.0.9:7880".parse().expect("it is an address");
        ServerAddress { address, authority: authority.into(), target: None, trust: None, url: String::new() }
    }

    fn read(url: &str, home: &ServerAddress) -> (String, String, Option<String>) {
        let server = parse_server(url, home).expect("it is a place");
        (server.address.to_string(), server.authority, server.target)
    }

    #[test]
    fn load_generator_parses_a_server_url_into_address_host_and_path() {
        let home = home("node.example:7880");
        let local = read("ws://127.0.0.1:7890/v1?a=b", &home);
        assert_eq!(local, ("127.0.0.1:7890".into(), "127.0.0.1:7890".into(), Some("/v1?a=b".into())));
        assert_eq!(read("ws://[::1]:7890", &home), ("[::1]:7890".into(), "[::1]:7890".into(), Some("/".into())));
        assert_eq!(read("ws://127.0.0.1/v1", &home).0, "127.0.0.1:80");
    }

    #[test]
    fn load_generator_reuses_the_resolved_address_on_a_redirect_to_the_original_host() {
        assert_eq!(read("ws://Node.example:7890/v1", &home("node.example")).0, "127.0.0.9:7890");
        assert_eq!(read("ws://[::2]:7890/v1", &home("[::2]:7880")).0, "127.0.0.9:7890");
    }

    #[test]
    fn load_generator_rejects_unusable_server_urls_with_a_reason() {
        let refused = |url: &str| parse_server(url, &home("node.example")).err().expect("nobody can go there");
        assert!(refused("ws://127.0.0.1:x/v1").contains("no port"));
        assert!(refused("wss://127.0.0.1/v1").contains("trusts no certificate"));
        assert!(refused("ws://:1/v1").contains("cannot be found"));
    }
}
