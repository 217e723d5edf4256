//! Seeds of a node, and the resolution of their host names.
//!
//! Each lookup has a thread that nothing waits for, because `getaddrinfo` cannot be cancelled and a name server may be silent for minutes.

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::thread;

use palaver_gossip::engine::EngineConfig;

use crate::waker::Waker;

/// Interval between lookups of a name after the node has joined, in seconds.
const REFRESH_INTERVAL: f64 = 30.0;
/// Maximum interval between lookups while no seed has answered, in seconds. As for the engine's join attempts, it starts at one second.
const MAX_BACKOFF: f64 = 10.0;
/// Maximum number of running lookups, including those of names that have been replaced.
const MAX_LOOKUPS: usize = 2 * EngineConfig::MAX_SEEDS;
/// Maximum length of a host name in bytes, without a final dot (RFC 1035 § 2.3.4).
const MAX_HOST: usize = 253;

/// Address that stands in for names without addresses, and to which nothing is sent. Without a seed, the engine would consider itself the
/// first member of a new cluster, and never report that it is alone.
pub(crate) const UNRESOLVED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Member to join a cluster through.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seed {
    /// IP address and port.
    Address(SocketAddr),
    /// `host:port`, which stands for all addresses of the host.
    Name(String),
}

/// Error for a seed that is neither `IP:PORT`, `[IPv6]:PORT` nor `HOST:PORT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvalidSeed;

impl FromStr for Seed {
    type Err = InvalidSeed;

    fn from_str(text: &str) -> Result<Self, InvalidSeed> {
        if let Ok(address) = text.parse() {
            return Ok(Self::Address(address));
        }
        let (host, port) = text.rsplit_once(':').ok_or(InvalidSeed)?;
        let host = host.strip_suffix('.').unwrap_or(host);
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        let is_mistyped_address = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let is_host = host.len() <= MAX_HOST && host.split('.').all(is_label) && !is_mistyped_address;
        let is_port = port.parse::<u16>().is_ok_and(|port| port != 0);
        if is_host && is_port { Ok(Self::Name(text.to_owned())) } else { Err(InvalidSeed) }
    }
}

type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// Blocking function that returns the addresses of `host:port`. The default is the resolver of the operating system.
#[derive(Clone)]
pub struct Resolver(Arc<Lookup>);

impl Resolver {
    /// Create a resolver that calls `lookup`.
    pub fn new(lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Self {
        Self(Arc::new(lookup))
    }
}

impl Default for Resolver {
    fn default() -> Self {
        Self::new(|name| Ok(name.to_socket_addrs()?.collect()))
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}

/// Current seeds with the latest addresses of their names. The node's thread calls `poll` at each wake-up, and at least once a second.
pub(crate) struct SeedList {
    resolver: Resolver,
    waker: Arc<Waker>,
    bound: SocketAddr,
    advertised: SocketAddr,
    seeds: Vec<Seed>,
    /// Sorted addresses of each name at its latest successful lookup, so that an outage of the name server removes no seed.
    resolved: HashMap<String, Vec<SocketAddr>>,
    /// Receiver for the result of each running lookup, by name.
    running: HashMap<String, Receiver<io::Result<Vec<SocketAddr>>>>,
    /// Whether a seed has turned out to be this node, which may then found the cluster.
    includes_self: bool,
    /// Number of rounds of lookups since the seeds were set.
    rounds: u32,
    last_round: f64,
}

impl SeedList {
    pub(crate) fn new(resolver: Resolver, waker: Arc<Waker>, bound: SocketAddr, advertised: SocketAddr) -> Self {
        let (seeds, resolved, running) = Default::default();
        let (rounds, last_round) = (0, f64::NEG_INFINITY);
        Self { resolver, waker, bound, advertised, seeds, resolved, running, includes_self: false, rounds, last_round }
    }

    /// Replace the seeds. The next `poll` starts to resolve the names.
    pub(crate) fn replace(&mut self, mut seeds: Vec<Seed>) {
        let is_own = |seed: &Seed| [self.bound, self.advertised].map(Seed::Address).contains(seed);
        self.includes_self = seeds.iter().any(is_own);
        seeds.retain(|seed| *seed != Seed::Address(self.advertised));
        seeds.truncate(EngineConfig::MAX_SEEDS);
        self.resolved.retain(|name, _| names(&seeds).any(|other| other == name));
        (self.seeds, self.rounds, self.last_round) = (seeds, 0, f64::NEG_INFINITY);
    }

    /// Return the addresses for the engine: those of the other seeds, and the node's own if it is a seed.
    pub(crate) fn for_engine(&self, has_joined: bool) -> Vec<SocketAddr> {
        self.addresses(has_joined).into_iter().chain(self.includes_self.then_some(self.advertised)).collect()
    }

    /// Return the addresses of the other seeds. The seeds take turns, so that a name with many addresses does not displace the others.
    fn addresses(&self, has_joined: bool) -> Vec<SocketAddr> {
        let address_at = |seed: &Seed, index: usize| match seed {
            Seed::Address(address) => (index == 0).then_some(*address),
            Seed::Name(name) => self.resolved.get(name)?.get(index).copied(),
        };
        let turn = |index| self.seeds.iter().filter_map(move |seed| address_at(seed, index));
        let mut addresses = Vec::new();
        for address in (0..EngineConfig::MAX_SEEDS).flat_map(turn) {
            if addresses.len() < EngineConfig::MAX_SEEDS && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        if addresses.is_empty() && !self.seeds.is_empty() && !has_joined {
            addresses.push(UNRESOLVED);
        }
        addresses
    }

    /// Collect finished lookups and start those that are due. Return whether the addresses of a name have changed.
    pub(crate) fn poll(&mut self, now: f64, has_joined: bool) -> bool {
        let has_changed = !self.running.is_empty() && self.collect();
        let interval = if has_joined { REFRESH_INTERVAL } else { f64::from(self.rounds).min(MAX_BACKOFF) };
        if now - self.last_round >= interval {
            (self.rounds, self.last_round) = (self.rounds.saturating_add(1), now);
            self.start_lookups();
        }
        has_changed
    }

    fn start_lookups(&mut self) {
        for name in names(&self.seeds) {
            if self.running.contains_key(name) || self.running.len() >= MAX_LOOKUPS {
                continue;
            }
            let (sender, receiver) = sync_channel(1);
            // A weak reference, because a slow lookup must not keep a descriptor of a closed node open.
            let (host, Resolver(lookup), waker) = (name.clone(), self.resolver.clone(), Arc::downgrade(&self.waker));
            let resolve = move || {
                let _ = sender.send(lookup(&host)); // fails if the node has ended
                if let Some(waker) = waker.upgrade() {
                    waker.wake();
                }
            };
            // Without a thread, the next round tries again.
            if thread::Builder::new().name("palaver-resolve".to_owned()).spawn(resolve).is_ok() {
                self.running.insert(name.clone(), receiver);
            }
        }
    }

    fn collect(&mut self) -> bool {
        let mut answers = Vec::new();
        self.running.retain(|name, receiver| match receiver.try_recv() {
            Err(TryRecvError::Empty) => true,
            Ok(Err(_)) | Err(TryRecvError::Disconnected) => false,
            Ok(Ok(addresses)) => {
                answers.push((name.clone(), addresses));
                false
            }
        });
        let mut has_changed = false;
        for (name, mut addresses) in answers {
            if names(&self.seeds).any(|other| *other == name) {
                let is_own = |address| [self.bound, self.advertised].contains(address);
                if !self.includes_self && addresses.iter().any(is_own) {
                    (self.includes_self, has_changed) = (true, true);
                }
                addresses.retain(|address| self.is_usable(address));
                addresses.sort_unstable(); // name servers rotate their answers
                addresses.dedup();
                let known = self.resolved.entry(name).or_default();
                has_changed |= *known != addresses;
                *known = addresses;
            }
        }
        has_changed
    }

    /// Return whether an address is that of another node, and of the socket's family. A socket at `[::]` also serves IPv4, if the node
    /// advertises that.
    fn is_usable(&self, address: &SocketAddr) -> bool {
        let is_dual_stack = self.bound.is_ipv6() && self.bound.ip().is_unspecified() && self.advertised.is_ipv4();
        (is_dual_stack || address.is_ipv4() == self.bound.is_ipv4()) && ![self.bound, self.advertised].contains(address)
    }
}

fn names(seeds: &[Seed]) -> impl Iterator<Item = &String> {
    seeds.iter().filter_map(|seed| match seed {
        Seed::Name(name) => Some(name),
        Seed::Address(_) => None,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Mutex;
    use std::sync::mpsc::{Sender, channel};
    use std::time::Duration;

    use mio::unix::SourceFd;
    use mio::{Events, Interest, Poll, Token};
    use palaver_gossip::engine::{AdmissionPolicy, Event};
    use palaver_gossip::{KeyManager, NodeMetadata};

    use super::*;
    use crate::{Driver, DriverEvent, Settings};

    type Answer = io::Result<Vec<SocketAddr>>;

    fn parse<T: FromStr<Err: fmt::Debug>>(texts: &[&str]) -> Vec<T> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    /// Return a resolver whose lookups block until the test sends their answer.
    fn scripted() -> (Resolver, Sender<Answer>) {
        let (sender, answers) = channel::<Answer>();
        let answers = Mutex::new(answers);
        (Resolver::new(move |_| answers.lock().unwrap().recv().map_err(io::Error::other)?), sender)
    }

    fn list(resolver: Resolver, seeds: &[&str]) -> SeedList {
        let waker = Waker::new(Poll::new().unwrap().registry(), Token(0)).unwrap();
        let own = "127.0.0.1:7".parse().unwrap();
        let mut list = SeedList::new(resolver, Arc::new(waker), own, own);
        list.replace(parse(seeds));
        list
    }

    /// Poll at `now` and wait for the lookups. Return whether addresses have changed, or None if no lookup was due.
    fn round(list: &mut SeedList, now: f64, has_joined: bool) -> Option<bool> {
        let mut has_changed = list.poll(now, has_joined);
        let was_due = !list.running.is_empty();
        while !list.running.is_empty() {
            thread::yield_now();
            has_changed |= list.poll(now, has_joined);
        }
        was_due.then_some(has_changed)
    }

    fn start(key: u8, seeds: &[&str], resolver: Resolver) -> Driver {
        let admission = AdmissionPolicy::of(None, None, Default::default()).unwrap();
        let settings = Settings {
            config: EngineConfig::new("test", admission),
            keys: KeyManager::from_seed(&[key; 32]),
            name: String::new(),
            metadata: NodeMetadata::default(),
            ticket: None,
            state_dir: None,
            bind: "127.0.0.1:0".parse().unwrap(),
            advertise: None,
            seeds: parse(seeds),
            resolver,
            tags: palaver_gossip::engine::Tags::default(),
            queue: 16,
            blocked_after: f64::INFINITY,
            leave_after: f64::INFINITY,
        };
        Driver::start(settings).unwrap()
    }

    fn wait_for(driver: &Driver, event: Event) {
        let event = DriverEvent::Engine(event);
        let (mut poll, mut ready) = (Poll::new().unwrap(), Events::with_capacity(1));
        poll.registry().register(&mut SourceFd(&driver.fd()), Token(0), Interest::READABLE).unwrap();
        let deadline = crate::clock::monotonic() + 60.0;
        while !driver.drain(false).contains(&event) {
            assert!(crate::clock::monotonic() < deadline, "{event:?} has not come");
            poll.poll(&mut ready, Some(Duration::from_secs(1))).unwrap();
        }
    }

    #[test]
    fn a_seed_node_is_parsed_as_an_ip_address_or_a_host_name_with_a_port() {
        for text in ["localhost:1", "a-b.c_d.example.:65535", "3com:7", "127.0.0.1:7", "[::1]:7"] {
            assert!(text.parse::<Seed>().is_ok(), "{text}");
        }
        let long = format!("{}:7", "a".repeat(254));
        for text in ["a", ":7", "a:", "a:0", "a:65536", "a..b:7", "a b:7", "::1:7", "1.2.3:7", "udp://a:7", &long] {
            assert_eq!(text.parse::<Seed>(), Err(InvalidSeed), "{text}");
        }
    }

    #[test]
    fn a_seed_host_name_resolves_to_all_remote_addresses_of_the_sockets_ip_family() {
        let (resolver, answers) = scripted();
        let mut list = list(resolver, &["seeds:7", "127.0.0.9:7"]);
        assert_eq!(list.addresses(false), parse(&["127.0.0.9:7"]));
        answers.send(Ok(parse(&["127.0.0.3:7", "[::1]:7", "127.0.0.1:7", "127.0.0.2:7"]))).unwrap();
        assert_eq!(round(&mut list, 0.0, false), Some(true));
        assert_eq!(list.addresses(false), parse(&["127.0.0.2:7", "127.0.0.9:7", "127.0.0.3:7"]));
    }

    #[test]
    fn seed_host_names_are_resolved_on_each_join_attempt_and_then_every_30_seconds() {
        let mut list = list(Resolver::new(|_| Ok(Vec::new())), &["seeds:7"]);
        let due: Vec<u8> = (0..80).filter(|&now| round(&mut list, now.into(), now > 10).is_some()).collect();
        assert_eq!(due, [0, 1, 3, 6, 10, 40, 70]);
    }

    #[test]
    fn reordered_dns_answers_and_failed_lookups_keep_the_seed_addresses() {
        let (resolver, answers) = scripted();
        let mut list = list(resolver, &["seeds:7"]);
        for (now, answer, has_changed) in [
            (0.0, Ok(parse(&["127.0.0.2:7", "127.0.0.3:7"])), true),
            (30.0, Ok(parse(&["127.0.0.3:7", "127.0.0.2:7"])), false),
            (60.0, Err(io::ErrorKind::TimedOut.into()), false),
            (90.0, Ok(parse(&["127.0.0.2:7", "127.0.0.3:7"])), false),
            (120.0, Ok(parse(&["127.0.0.4:7"])), true),
        ] {
            answers.send(answer).unwrap();
            assert_eq!(round(&mut list, now, true), Some(has_changed), "at {now}");
        }
    }

    #[test]
    fn a_node_joins_the_cluster_only_once_its_seed_host_name_resolves() {
        let seed = start(1, &[], Resolver::default());
        let (resolver, answers) = scripted();
        answers.send(Err(io::ErrorKind::NotFound.into())).unwrap();
        let node = start(2, &["seeds:7"], resolver);
        wait_for(&node, Event::Alone);
        assert_eq!(node.counters().unsent, 0);
        answers.send(Ok(vec![seed.bound()])).unwrap();
        wait_for(&node, Event::Joined);
    }

    #[test]
    fn a_hanging_seed_dns_lookup_delays_neither_other_lookups_nor_shutdown() {
        let seed = start(1, &[], Resolver::default());
        let (address, (Resolver(silent), _answers)) = (seed.bound(), scripted());
        let resolver = Resolver::new(move |name| if name == "slow:7" { silent(name) } else { Ok(vec![address]) });
        let node = start(2, &["slow:7", "fast:7"], resolver);
        wait_for(&node, Event::Joined);
        node.close();
    }
}
