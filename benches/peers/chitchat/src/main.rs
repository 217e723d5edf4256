//! Member of a chitchat cluster on loopback. benches/gossip/map_member.py describes the arguments and commands.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use async_trait::async_trait;
use chitchat::transport::{RecvOutcome, SendOutcome, Socket, Transport, UdpTransport};
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, FailureDetectorConfig,
    ProtocolVersion, spawn_chitchat,
};

static SENT_BYTES: AtomicUsize = AtomicUsize::new(0);

/// UDP socket of chitchat that counts the bytes it sends.
struct CountingSocket(Box<dyn Socket>);

#[async_trait]
impl Socket for CountingSocket {
    fn local_addr(&self) -> Result<SocketAddr> {
        self.0.local_addr()
    }

    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> Result<SendOutcome> {
        let outcome = self.0.send(to, envelope).await?;
        SENT_BYTES.fetch_add(outcome.num_bytes_sent, Relaxed);
        Ok(outcome)
    }

    async fn recv(&mut self) -> Result<RecvOutcome> {
        self.0.recv().await
    }
}

/// Transport whose socket is bound already, so that the member can announce a port that the system has chosen.
struct BoundTransport(Mutex<Option<Box<dyn Socket>>>);

#[async_trait]
impl Transport for BoundTransport {
    async fn open(&self, _: SocketAddr) -> Result<Box<dyn Socket>> {
        let socket = self.0.lock().unwrap().take();
        Ok(Box::new(CountingSocket(socket.context("opened twice")?)))
    }
}

/// Start a member with the gossip interval, failure detector and protocol version of chitchat's default configuration.
async fn start(seed_nodes: Vec<String>) -> Result<ChitchatHandle> {
    let socket = UdpTransport.open("127.0.0.1:0".parse()?).await?;
    let address = socket.local_addr()?;
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(format!("node-{}", address.port()), 0, address),
        cluster_id: "bench".to_owned(),
        gossip_interval: Duration::from_secs(1),
        listen_addr: address,
        seed_nodes,
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(7_200),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V0,
    };
    let transport = BoundTransport(Mutex::new(Some(socket)));
    spawn_chitchat(config, Vec::new(), &transport).await
}

fn has(member: &Chitchat, key: &str, value: &str) -> bool {
    let mut states = member.node_states().values();
    states.any(|state| state.get(key) == Some(value))
}

fn main() -> Result<()> {
    // Like a member of Palaver, this one has a thread for gossip beside that of the program.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let handle = runtime.block_on(start(std::env::args().skip(1).collect()))?;
    println!("{}", handle.chitchat_id().gossip_advertise_addr);
    let member = handle.chitchat();
    let mut prepared: Vec<String> = Vec::new();
    for line in std::io::stdin().lines() {
        let answer = match line?.split_whitespace().collect::<Vec<_>>()[..] {
            ["prepare", ref words @ ..] => {
                prepared = words.iter().map(|word| word.to_string()).collect();
                prepared.len() / 2
            }
            ["write", size, interval] => {
                let mut due = Instant::now();
                for step in prepared.chunks(2 * size.parse::<usize>()?) {
                    due += Duration::from_secs_f64(interval.parse()?);
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    let mut member = member.blocking_lock();
                    let state = member.self_node_state();
                    for pair in step.chunks(2) {
                        state.set(&pair[0], &pair[1]);
                    }
                }
                prepared.len() / 2
            }
            ["missing", ref words @ ..] => {
                let member = member.blocking_lock();
                let pairs = words.chunks(2);
                pairs.filter(|pair| !has(&member, pair[0], pair[1])).count()
            }
            ["sent"] => SENT_BYTES.load(Relaxed),
            _ => bail!("unknown command"),
        };
        println!("{answer}");
    }
    Ok(())
}
