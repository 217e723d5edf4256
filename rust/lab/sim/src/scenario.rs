//! Scenarios as TOML files, which describe a cluster, its faults and the required results.
//!
//! ```toml
//! title = "one crash"
//! nodes = 1000
//! seconds = 40
//!
//! [[faults]]
//! at = 10
//! kind = "crash"
//! nodes = 1          # or "10%"
//!
//! [[bars]]
//! measure = "unreachable_99"
//! of = "median"      # or "p99", "max", "sum"
//! at_most = 2.5
//! ```

use serde::Deserialize;

use crate::network::LinkQuality;

/// A cluster, its faults and the required results.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Title in the table of results.
    pub title: String,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of zones, among which the nodes are divided evenly.
    #[serde(default = "one")]
    pub zones: u32,
    /// Length of the run, in seconds.
    pub seconds: f64,
    /// Initial state of the cluster.
    #[serde(default)]
    pub start: Start,
    /// Quality of the network in the absence of faults.
    #[serde(default)]
    pub quality: LinkQuality,
    /// Faults to inject.
    #[serde(default)]
    pub faults: Vec<Fault>,
    /// Start and end of the traffic measurement, in seconds.
    pub traffic: Option<[f64; 2]>,
    /// Time from which `one_view` is measured, in seconds. The default is the end of the faults.
    pub settle_from: Option<f64>,
    /// Whether the run ends as soon as all views are equal after `settle_from`.
    #[serde(default)]
    pub until_one_view: bool,
    /// Upper limits of measurements.
    #[serde(default)]
    pub bars: Vec<Bar>,
    /// Required advantages over rivals.
    #[serde(default)]
    pub compared: Vec<Compared>,
    /// Rival protocols to run for comparison.
    #[serde(default)]
    pub rivals: Vec<Rival>,
}

fn one() -> u32 {
    1
}

fn certain() -> f64 {
    1.0
}

/// Return the default of REORDER_MS of `chaosInject`.
fn reorder_ms() -> f64 {
    200.0
}

/// Initial state of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Default, Deserialize)]
#[serde(tag = "how", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Start {
    /// Every node knows all others, as in a cluster that has been running for long.
    #[default]
    Settled,
    /// All nodes start at random times and know only the addresses of the seeds.
    Bootstrap {
        /// Number of seeds: the first nodes.
        seeds: usize,
        /// Time within which all nodes start, in seconds.
        within: f64,
    },
}

/// Number of nodes, or their share in percent.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(try_from = "Amount")]
pub struct Share {
    share: f64,
    count: usize,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Amount {
    Count(usize),
    Share(String),
}

impl TryFrom<Amount> for Share {
    type Error = String;

    fn try_from(amount: Amount) -> Result<Self, String> {
        match amount {
            Amount::Count(count) => Ok(Self { share: 0.0, count }),
            Amount::Share(text) => {
                let percent: Option<f64> = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
                let percent = percent.filter(|percent| (0.0..=100.0).contains(percent));
                let percent = percent.ok_or_else(|| format!("\"{text}\" is no share: write \"10%\""))?;
                Ok(Self { share: percent / 100.0, count: 0 })
            }
        }
    }
}

impl Share {
    /// Create an absolute number of nodes.
    pub fn count(count: usize) -> Self {
        Self { share: 0.0, count }
    }

    /// Return the number of nodes in a cluster of `nodes`.
    pub fn of(&self, nodes: usize) -> usize {
        (self.count + (self.share * nodes as f64).round() as usize).min(nodes)
    }
}

/// A fault.
///
/// `drop`, `delay`, `duplicate`, `reorder` and `partition` are named as in `chaosInject`, with its `p` and `ms`. The other kinds exist only
/// for clusters; docs/internals/gossip.md compares both.
///
/// `at` and `until` are the start and end in seconds of the run, `nodes` is the number of affected nodes.
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[allow(missing_docs)] // for `at`, `nodes` and `until`
pub enum Fault {
    /// Processes are killed.
    Crash {
        at: f64,
        nodes: Share,
        /// Time until the processes restart, in seconds. Without it they stay down.
        restart_after: Option<f64>,
        /// Whether the nodes lose their disks, too, and return with a new identity.
        #[serde(default)]
        lose_disk: bool,
    },
    /// Processes are killed repeatedly, and each time restart at once with a new identity.
    CrashLoop {
        at: f64,
        nodes: Share,
        /// Lifetime of each process, in seconds.
        every: f64,
        /// Whether each process binds a new port.
        #[serde(default)]
        new_port: bool,
        until: f64,
    },
    /// Processes stall repeatedly, while incoming packets wait.
    Block {
        /// Whether timers continue and only messages are delayed.
        #[serde(default)]
        timers_run: bool,
        at: f64,
        nodes: Share,
        /// Minimum and maximum length of a stall, in seconds.
        seconds: [f64; 2],
        /// Minimum and maximum time between stalls, in seconds.
        pause: [f64; 2],
        until: f64,
    },
    /// Links of some nodes lose packets.
    Links {
        at: f64,
        nodes: Share,
        /// Share of incoming packets that are lost.
        #[serde(default)]
        inbound_loss: f64,
        /// Share of outgoing packets that are lost.
        #[serde(default)]
        outbound_loss: f64,
        /// Interval at which the fault turns on and off, in seconds. Without it the fault is permanent.
        flip: Option<f64>,
        until: Option<f64>,
    },
    /// All packets of some nodes are delayed.
    Slow {
        at: f64,
        nodes: Share,
        /// Extra delay in seconds.
        by: f64,
        until: f64,
    },
    /// Incoming packets are lost.
    Drop {
        at: f64,
        /// Number of nodes, which count as affected. Without it all nodes lose packets and none counts.
        nodes: Option<Share>,
        /// Share of packets.
        #[serde(default = "certain")]
        p: f64,
        until: f64,
    },
    /// Incoming packets are delayed.
    Delay {
        at: f64,
        /// Number of nodes, which count as affected. Without it packets of all nodes are delayed and none counts.
        nodes: Option<Share>,
        /// Share of packets.
        #[serde(default = "certain")]
        p: f64,
        /// Extra delay in milliseconds.
        ms: f64,
        until: f64,
    },
    /// Incoming packets arrive twice.
    Duplicate {
        at: f64,
        /// Number of nodes; all by default.
        nodes: Option<Share>,
        /// Share of packets.
        #[serde(default = "certain")]
        p: f64,
        until: f64,
    },
    /// Incoming datagrams are overtaken by the next ones.
    Reorder {
        at: f64,
        /// Number of nodes; all by default.
        nodes: Option<Share>,
        /// Share of datagrams.
        #[serde(default = "certain")]
        p: f64,
        /// Maximum time that a datagram waits to be overtaken, in milliseconds.
        #[serde(default = "reorder_ms")]
        ms: f64,
        until: f64,
    },
    /// A partition divides the cluster.
    Partition {
        at: f64,
        /// Number of nodes on the smaller side.
        nodes: Share,
        until: f64,
    },
    /// The whole network loses and duplicates packets.
    Weather {
        at: f64,
        /// Share of packets that are lost.
        loss: f64,
        /// Share of packets that arrive twice.
        #[serde(default)]
        duplicate: f64,
        until: f64,
    },
    /// Wall clocks jump.
    Clock {
        at: f64,
        nodes: Share,
        /// Size of the jump in seconds.
        by: f64,
    },
    /// Nodes leave the cluster.
    Leave { at: f64, nodes: Share },
    /// One node changes its name, which gossip spreads.
    Rumour { at: f64 },
}

/// Upper limit of a measurement.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bar {
    /// Name of the measurement: see [`crate::Report::measures`].
    pub measure: String,
    /// Aggregation over the seeds.
    pub of: Aggregation,
    /// Maximum value that passes.
    pub at_most: f64,
}

/// Required advantage over a rival.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Compared {
    /// Name of the measurement: see [`crate::Report::measures`].
    pub measure: String,
    /// Aggregation over the seeds that both protocols have run.
    pub of: Aggregation,
    /// Rival to compare with.
    pub rival: Rival,
    /// Minimum ratio of the rival's result to palaver's.
    pub times: f64,
}

/// Aggregation of a measurement over many seeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Aggregation {
    /// Median.
    Median,
    /// 99th percentile; the maximum of fewer than 100 seeds.
    P99,
    /// Maximum.
    Max,
    /// Sum.
    Sum,
}

impl Aggregation {
    /// Return the aggregate of `values`, or NaN if there are none.
    pub fn over(self, values: &[f64]) -> f64 {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let Some(last) = sorted.len().checked_sub(1) else { return f64::NAN };
        match self {
            Self::Median if sorted.len().is_multiple_of(2) => (sorted[last / 2] + sorted[last / 2 + 1]) / 2.0,
            Self::Median => sorted[last / 2],
            Self::P99 => sorted[(sorted.len() * 99).div_ceil(100) - 1],
            Self::Max => sorted[last],
            Self::Sum => sorted.iter().sum(),
        }
    }
}

/// Rival membership protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Rival {
    /// Model of memberlist with its LAN settings.
    Memberlist,
    /// Model of plain SWIM.
    Swim,
}

impl Scenario {
    /// Parse and check a scenario. The error names the line or the invalid number.
    pub fn from_toml(text: &str) -> Result<Self, String> {
        let scenario: Self = toml::from_str(text).map_err(|error| error.to_string())?;
        scenario.check()?;
        Ok(scenario)
    }
}
