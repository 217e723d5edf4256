//! Settings of the engine with their valid ranges, and the rules that simulations can replace.

use super::{AdmissionPolicy, SharedSignatureCache};
use crate::Error;

/// Settings of a cluster node. Times are in seconds, from a millisecond to ten years.
#[derive(Debug, Clone)]
pub struct EngineConfig {
    /// Name of the cluster. Packets of other clusters are dropped.
    pub cluster: String,
    /// Rules for admitting members.
    pub admission: AdmissionPolicy,
    /// Interval between probes (SWIM's T). Halving it halves the detection time and doubles idle traffic. Must be at least 0.2 for the
    /// probe timeouts to fit.
    pub probe_interval: f64,
    /// Minimum timeout of a probe, whatever the measured round-trip time. Must exceed the scheduling delays of a busy machine.
    pub probe_timeout_min: f64,
    /// Maximum timeout of a probe, also used for zones without a measurement. Must exceed the round-trip time to the farthest member.
    pub probe_timeout_max: f64,
    /// Number of members asked for an indirect probe (SWIM's k).
    pub indirect_probes: usize,
    /// Maximum interval between gossip messages while there are changes to send.
    pub gossip_interval: f64,
    /// Number of members that receive each gossip message.
    pub gossip_fanout: usize,
    /// Maximum random delay before a new change is first gossiped, in seconds. With 0, the change waits for the next `gossip_interval`.
    pub quick_gossip: f64,
    /// Number of members, chosen by rendezvous hashing, that probe a member when another one suspects it.
    pub observers: usize,
    /// Number of members that must accuse a member before it counts as unreachable, so that fewer malicious members cannot evict it.
    pub quorum: usize,
    /// Factor α of Lifeguard: time from unreachable to dead, in units of log10(cluster size) × `probe_interval`.
    pub dead_factor: f64,
    /// Factor β of Lifeguard: multiplier of the time from unreachable to dead if no other member confirms the suspicion.
    pub dead_factor_unconfirmed: f64,
    /// Share of unreachable members above which a partition is assumed, so that nobody is declared dead.
    pub mass_share: f64,
    /// Maximum time for which a suspected network partition keeps unreachable members from being declared dead.
    pub partition_hold: f64,
    /// Interval at which the node contacts one dead member or seed, so that partitions heal without an operator.
    pub heal_interval: f64,
    /// Interval for re-signing this node's record so that it does not expire. A third of `record_age`, so that two renewals may be lost.
    /// Renewals cost 0.15 bytes a second for each member.
    pub resign_interval: f64,
    /// Maximum age of a signed record, and the maximum by which its signing time may be in the future. Other records are rejected, and a
    /// dead member is forgotten once its record is older.
    pub record_age: f64,
    /// Time for which a removed member's tombstone is kept to reject its old records. Must exceed twice `record_age`.
    pub tombstone_age: f64,
    /// Maximum lateness of a timer. A later timer means that this process has stalled, and the delay is not blamed on other members.
    pub pause_limit: f64,
    /// Minimum interval between two anti-entropy exchanges.
    pub sync_interval: f64,
    /// Time over which membership changes are batched into one event for the application.
    pub view_window: f64,
    /// Number of members that must acknowledge this node's leave message before the node stops.
    pub leave_acknowledgements: usize,
    /// Maximum time that a leaving node waits for other members to acknowledge its messages and its departure, unless the command sets one.
    pub leave_timeout: f64,
    /// Time for which a member that has recovered from a failure must answer before the application sees it as alive.
    pub return_hold: f64,
    /// Number of recent failures above which a member is flapping, and each further one lengthens its hold time, up to a minute.
    pub flaps_allowed: f64,
    /// Maximum number of members. A record takes about 500 bytes.
    pub max_members: usize,
    /// Maximum number of peers with an encrypted link. Each takes about 500 bytes.
    pub max_links: usize,
    /// Maximum size of a datagram in bytes: the minimum MTU of IPv6, 1,280, less headers.
    pub packet_bytes: usize,
    /// Maximum number of updates in the gossip queue.
    pub buffer_capacity: usize,
    /// Whether the application accepts TCP links from other nodes. Announced to them in this node's record.
    pub takes_links: bool,
    /// Whether large packets may use AES-256-GCM. Off by default, because the bytes of packets then depend on the processor and the build.
    pub allows_aes: bool,
    /// Whether the node asks each member where its broadcasts begin, and reports [`super::Event::Subscribed`] and
    /// [`super::Event::StreamInterrupted`]. Each start of a member then costs two datagrams.
    pub subscribes: bool,
    /// Whether broadcasts wait for every reachable reader, however slow. Otherwise, a reader that delays the others can lose broadcasts.
    pub waits_for_readers: bool,
    /// Hash of the program, for a cluster that has neither a name of its own nor admission rules. See `programs.rs`.
    pub program: Option<u64>,
    /// Protocol switches that only tests and simulations change.
    pub rules: SafetyRuleSwitches,
}

impl EngineConfig {
    /// Maximum number of seed addresses through which a node tries to join the cluster.
    pub const MAX_SEEDS: usize = 64;
    /// Maximum size of a broadcast, message, request or reply, in bytes.
    pub const MAX_MESSAGE: usize = 64 << 10;
    /// Lowest and highest supported version of the protocol. Nodes whose ranges do not overlap refuse each other. Version 5 adds topics.
    pub const VERSIONS: (u8, u8) = (4, 5);

    /// Return the default settings for the cluster with this name and admission policy.
    pub fn new(cluster: &str, admission: AdmissionPolicy) -> Self {
        Self {
            cluster: cluster.to_owned(),
            admission,
            probe_interval: 1.0,
            probe_timeout_min: 0.1,
            probe_timeout_max: 0.5,
            indirect_probes: 3,
            gossip_interval: 0.2,
            gossip_fanout: 4,
            quick_gossip: 0.02,
            observers: 8,
            quorum: 3,
            dead_factor: 4.0,
            dead_factor_unconfirmed: 6.0,
            mass_share: 0.15,
            partition_hold: 3_600.0,
            heal_interval: 15.0,
            resign_interval: 2.5 * 3_600.0,
            record_age: 7.5 * 3_600.0,
            tombstone_age: 24.0 * 3_600.0,
            pause_limit: 1.0,
            sync_interval: 0.5,
            view_window: 0.1,
            leave_acknowledgements: 8,
            leave_timeout: 5.0,
            return_hold: 3.0,
            flaps_allowed: 2.0,
            max_members: 1 << 16,
            max_links: 1 << 16,
            packet_bytes: 1_200,
            buffer_capacity: 1 << 14,
            takes_links: false,
            allows_aes: false,
            subscribes: false,
            waits_for_readers: false,
            program: None,
            rules: SafetyRuleSwitches::default(),
        }
    }

    /// Return name, value, minimum and maximum of all floating-point settings.
    fn numbers(&mut self) -> [(&'static str, &mut f64, f64, f64); 19] {
        [
            ("probe_interval", &mut self.probe_interval, MIN_SECONDS, MAX_SECONDS),
            ("probe_timeout_min", &mut self.probe_timeout_min, MIN_SECONDS, MAX_SECONDS),
            ("probe_timeout_max", &mut self.probe_timeout_max, MIN_SECONDS, MAX_SECONDS),
            ("gossip_interval", &mut self.gossip_interval, MIN_SECONDS, MAX_SECONDS),
            ("partition_hold", &mut self.partition_hold, MIN_SECONDS, MAX_SECONDS),
            ("heal_interval", &mut self.heal_interval, MIN_SECONDS, MAX_SECONDS),
            ("resign_interval", &mut self.resign_interval, MIN_SECONDS, MAX_SECONDS),
            ("record_age", &mut self.record_age, MIN_SECONDS, MAX_SECONDS),
            ("tombstone_age", &mut self.tombstone_age, MIN_SECONDS, MAX_SECONDS),
            ("pause_limit", &mut self.pause_limit, MIN_SECONDS, MAX_SECONDS),
            ("sync_interval", &mut self.sync_interval, MIN_SECONDS, MAX_SECONDS),
            ("view_window", &mut self.view_window, MIN_SECONDS, MAX_SECONDS),
            ("leave_timeout", &mut self.leave_timeout, MIN_SECONDS, MAX_SECONDS),
            ("quick_gossip", &mut self.quick_gossip, 0.0, MAX_SECONDS), // 0 waits for the interval
            ("return_hold", &mut self.return_hold, 0.0, MAX_SECONDS),   // 0 shows the member at once
            ("dead_factor", &mut self.dead_factor, 0.01, MAX_FACTOR),
            ("dead_factor_unconfirmed", &mut self.dead_factor_unconfirmed, 0.01, MAX_FACTOR),
            ("mass_share", &mut self.mass_share, 0.001, 1.0),
            ("flaps_allowed", &mut self.flaps_allowed, 0.01, f64::MAX), // a very high value never hides a member
        ]
    }

    /// Look up a floating-point setting by name, for modification.
    pub fn number(&mut self, name: &str) -> Option<&mut f64> {
        self.numbers().into_iter().find(|(known, ..)| *known == name).map(|(_, value, ..)| value)
    }

    /// Look up an integer setting by name, for modification.
    pub fn count(&mut self, name: &str) -> Option<&mut usize> {
        Some(match name {
            "indirect_probes" => &mut self.indirect_probes,
            "gossip_fanout" => &mut self.gossip_fanout,
            "observers" => &mut self.observers,
            "quorum" => &mut self.quorum,
            "leave_acknowledgements" => &mut self.leave_acknowledgements,
            "max_members" => &mut self.max_members,
            "max_links" => &mut self.max_links,
            "buffer_capacity" => &mut self.buffer_capacity,
            _ => return None,
        })
    }

    /// Check that all settings are valid. The error names the first invalid one.
    pub fn check(&self) -> Result<(), Error> {
        // On a copy, because `numbers` returns mutable references.
        for (what, &mut got, min, max) in self.clone().numbers() {
            if !(min..=max).contains(&got) {
                return Err(Error::OutOfRange { what, min, max, got });
            }
        }
        let (max, got) = (self.probe_timeout_max, self.probe_timeout_min);
        if got > max {
            return Err(Error::OutOfRange { what: "probe_timeout_min", min: MIN_SECONDS, max, got });
        }
        let positive = [
            ("tombstone_age - 2 * record_age", self.tombstone_age - 2.0 * self.record_age),
            ("record_age - 2 * resign_interval", self.record_age - 2.0 * self.resign_interval),
            ("quorum", self.quorum as f64),
            ("observers - quorum + 1", self.observers as f64 - self.quorum as f64 + 1.0),
            ("gossip_fanout", self.gossip_fanout as f64),
            ("packet_bytes - 600", self.packet_bytes as f64 - 600.0),
        ];
        positive.into_iter().try_for_each(|(what, got)| Error::check_positive(what, got))
    }
}

/// Minimum value of time settings, in seconds. A timer that expires more often than a thread can wake would block everything else.
const MIN_SECONDS: f64 = 0.001;

/// Maximum value of time settings: ten years, in seconds. No process runs longer, and clock arithmetic is still exact.
const MAX_SECONDS: f64 = 3_652.0 * 86_400.0;

const MAX_FACTOR: f64 = 10_000.0;

/// Encryption of packets between members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PacketEncryption {
    /// X25519 and ChaCha20-Poly1305, for all real networks.
    Pairwise,
    /// Stand-in for simulations of thousands of nodes: the same sizes, headers and replay windows, but a checksum instead of encryption.
    /// Provides no security.
    Simulated,
}

/// Protocol for detecting and announcing failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetectionProtocol {
    /// Palaver's protocol: several observers probe a suspected member, and a quorum of them signs a failure certificate.
    Observers,
    /// Simulation of HashiCorp memberlist's LAN settings: one member's suspicion is gossiped to all, with Lifeguard's timeouts.
    Memberlist,
    /// Simulation of plain SWIM: one member's suspicion is enough, with a fixed timeout, no local health score and no TCP fallback.
    Swim,
}

/// Safety rules of the gossip protocol as switches. Mutation tests disable them one by one, and simulations change them to model other
/// protocols. Real nodes always use the default.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "each is one rule that can be broken on its own")]
pub struct SafetyRuleSwitches {
    /// Encryption of packets.
    pub encryption: PacketEncryption,
    /// Failure detection protocol.
    pub detection: DetectionProtocol,
    /// Cache of verified signatures that simulated nodes in one process share.
    pub signature_cache: Option<SharedSignatureCache>,
    /// Verify signatures of records.
    pub check_signatures: bool,
    /// Reject repeated packets.
    pub replay_window: bool,
    /// Reject records that were signed more than [`EngineConfig::record_age`] ago.
    pub refuse_old: bool,
    /// Increment the own incarnation when other members report this node as failed.
    pub refute: bool,
    /// Let only a node itself increase its incarnation.
    pub own_incarnation_only: bool,
    /// Let only a node itself declare that it is alive again.
    pub own_revival_only: bool,
    /// Accept that a member is dead only with a failure certificate signed by a quorum.
    pub certified_deaths: bool,
    /// Count only distinct, known members towards the quorum of a failure certificate.
    pub count_accusers: bool,
    /// Treat late timers as a stall of this process, and not as the failure of other members.
    pub pause_guard: bool,
    /// Declare no member dead while so many are unreachable that a network partition is likely.
    pub partition_guard: bool,
    /// Contact dead members periodically, so that partitions heal.
    pub heal: bool,
    /// Start an anti-entropy exchange when a peer's membership hash differs.
    pub anti_entropy: bool,
    /// Reject old records of removed members, which would otherwise reappear.
    pub tombstones: bool,
    /// Write a new incarnation to the log before it is used.
    pub reserve_incarnations: bool,
    /// Supported versions of the protocol: [`EngineConfig::VERSIONS`], unless a test mixes two releases.
    pub versions: (u8, u8),
    /// Whether the node sends false failure reports and forged records, to test the other members' defences.
    pub byzantine: bool,
}

impl Default for SafetyRuleSwitches {
    fn default() -> Self {
        Self {
            encryption: PacketEncryption::Pairwise,
            detection: DetectionProtocol::Observers,
            signature_cache: None,
            check_signatures: true,
            replay_window: true,
            refuse_old: true,
            refute: true,
            own_incarnation_only: true,
            own_revival_only: true,
            certified_deaths: true,
            count_accusers: true,
            pause_guard: true,
            partition_guard: true,
            heal: true,
            anti_entropy: true,
            tombstones: true,
            reserve_incarnations: true,
            versions: EngineConfig::VERSIONS,
            byzantine: false,
        }
    }
}
