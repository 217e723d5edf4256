//! Description of a run as data.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::script::Script;

/// Plan of a run. All indices into `clients` and `stages` are checked before the first connection.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Address of the server.
    pub address: SocketAddr,
    /// Further IP addresses of the server's name, with the same port. The clients are spread evenly over all addresses.
    pub other_hosts: Vec<IpAddr>,
    /// Host header.
    pub host: String,
    /// TLS settings, or None for unencrypted connections.
    pub tls: Option<Tls>,
    /// All clients.
    pub clients: Vec<Client>,
    /// Stages, each of which has its own results.
    pub stages: Vec<Stage>,
    /// Messages between clients.
    pub flows: Vec<Flow>,
    /// Behaviour of clients in calls.
    pub scripts: Vec<Script>,
    /// Maximum number of clients that join at once before the stages begin.
    pub connecting: usize,
    /// Indices of the clients that join before all others, for example to configure a room.
    pub first_clients: Vec<usize>,
    /// Text that identifies an error response.
    pub error: Vec<u8>,
    /// Text before the reason in an error response. Such a word ends before the next `"`, `,`, `}` or `<`, so it can also be a JSON number
    /// or XML text.
    pub reason: Vec<u8>,
    /// Text before the number of the refused request, or empty if errors do not contain it.
    pub refused: Vec<u8>,
    /// Text before the time after which to retry, in milliseconds.
    pub after: Vec<u8>,
    /// Close code with which a server redirects a client that is joining. The reason contains URLs with `ws://` or `wss://`, best first.
    /// None if every close is a refusal.
    pub moved: Option<u16>,
    /// Text before the number of an event, for [`Part::Seen`].
    pub numbered: Option<Vec<u8>>,
    /// Settings for reconnecting, or None if disconnected clients stay away.
    pub returns: Option<Returns>,
    /// Duration of each phase.
    pub timing: Timing,
}

/// TLS settings.
#[derive(Clone, Debug)]
pub struct Tls {
    /// Expected name in the certificate.
    pub name: String,
    /// Trusted certificates in DER format.
    pub roots: Vec<Vec<u8>>,
    /// Server certificate in DER format, if the caller has verified it for `name`. With None, only `roots` decide.
    pub verified: Option<Vec<u8>>,
    /// Whether clients resume earlier TLS sessions of the run. If not, every connection has a full handshake.
    pub resumes: bool,
}

/// Reconnection of clients to their sessions.
#[derive(Clone, Debug)]
pub struct Returns {
    /// Close codes after which clients reconnect. 1006 is the end of a connection without a close frame.
    pub codes: Vec<u16>,
    /// Text before the ticket in the last message of joining, for [`Part::Ticket`].
    pub ticket: Vec<u8>,
    /// Text in a refusal after which the client must start a new session.
    pub never: Vec<u8>,
}

/// Duration of each phase.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Time limit for all clients to join.
    pub connect: Duration,
    /// Time without incoming data after which the run has settled. The phase takes at most ten times as long.
    pub settle: Duration,
    /// Duration of the warm-up, which is not measured.
    pub warm_up: Duration,
    /// Duration of the measurement.
    pub measure: Duration,
    /// Time limit for messages and joins in transit after the measurement.
    pub drain: Duration,
    /// Whether warm-up, measurement and draining wait for [`crate::Run::go`], and can be repeated.
    pub rounds: bool,
}

/// One client.
#[derive(Clone, Debug)]
pub struct Client {
    /// Request target of the upgrade.
    pub target: Arc<str>,
    /// Additional header lines of the upgrade, each with CRLF.
    pub headers: Arc<str>,
    /// Steps for joining.
    pub opening: Vec<Step>,
    /// Step for reconnecting if the plan has [`Returns`], or None if the client stays away.
    pub back: Option<Step>,
    /// Message before closing.
    pub goodbye: Option<Message>,
    /// Local address to connect from.
    pub source: Option<IpAddr>,
    /// Whether the client reads all the time. If not, it stops after joining, with a small receive buffer, as a slow reader.
    pub reads: bool,
    /// Values for [`Part::Word`] in the steps for joining. Each attempt uses the next one.
    pub words: Vec<Arc<[u8]>>,
    /// Stage in which the client connects and disconnects repeatedly ([`Pace::Churn`]), or None if it stays connected.
    pub churns: Option<usize>,
}

/// Step of joining: an optional message, and the expected response.
#[derive(Clone, Debug)]
pub struct Step {
    /// Message to send, or None to only wait.
    pub send: Option<Message>,
    /// Text in a message that completes the step.
    pub expect: Arc<[u8]>,
    /// Text before the word in that message to store for [`Part::Captured`].
    pub capture: Option<Arc<[u8]>>,
}

/// Message with placeholders.
#[derive(Clone, Debug)]
pub struct Message {
    /// Parts in order.
    pub parts: Vec<Part>,
    /// Whether to send a binary frame instead of a text frame.
    pub binary: bool,
}

/// Part of a message.
#[derive(Clone, Debug)]
pub enum Part {
    /// Literal bytes.
    Bytes(Arc<[u8]>),
    /// Number of the message within its flow, as decimal text, from 1.
    Number,
    /// Word that this client captured while joining.
    Captured(usize),
    /// Latest event number that the sender has received ([`Plan::numbered`]).
    Seen,
    /// One of the client's own words ([`Client::words`]).
    Word,
    /// Latest ticket that the sender has received ([`Returns`]).
    Ticket,
}

/// Group of flows that are measured together.
#[derive(Clone, Debug)]
pub struct Stage {
    /// Name in the report.
    pub name: String,
    /// Schedule of its messages.
    pub pace: Pace,
}

impl Pace {
    /// Create the pace of a stage.
    ///
    /// # Errors
    /// There is both a window and a rate, neither of them, or a window for churning clients.
    pub fn new(window: Option<u32>, rate: Option<f64>, churns: bool) -> Result<Self, String> {
        match (churns, window, rate) {
            (true, None, rate) => Ok(Self::Churn { rate }),
            (false, Some(window), None) => Ok(Self::Closed { window }),
            (false, None, Some(rate)) => Ok(Self::Open { rate }),
            _ => Err("a stage has either a window or a rate; one that churns has no window".into()),
        }
    }
}

/// Schedule of messages.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// Closed loop: each flow always has this number of messages (or bursts) in transit.
    Closed {
        /// Number of messages, at least 1.
        window: u32,
    },
    /// Open loop: all flows take turns to send this number of messages (or bursts) a second, whatever the server does. Latency is measured
    /// from the scheduled time.
    Open {
        /// Messages a second, above 0.
        rate: f64,
    },
    /// The clients of this stage join, leave and join again. One cycle counts as one message.
    Churn {
        /// Clients a second, whose latency is measured from the scheduled time. With None, each client reconnects at once.
        rate: Option<f64>,
    },
}

/// Messages of one sender.
#[derive(Clone, Debug)]
pub struct Flow {
    /// Index of the stage.
    pub stage: usize,
    /// Index of the sending client.
    pub sender: usize,
    /// Indices of the clients that each message must reach.
    pub receivers: Vec<usize>,
    /// Messages to send in turn.
    pub messages: Vec<Message>,
    /// Message sent once before the first one, and not counted.
    pub prologue: Option<Message>,
    /// Message that sender and receivers send once after the last burst of `limit` has arrived, and that is not counted.
    pub epilogue: Option<Message>,
    /// Text near the start of a delivered message.
    pub arrival: Arc<[u8]>,
    /// Text near the start of the reply to the sender, or None if there is no reply.
    pub reply: Option<Arc<[u8]>>,
    /// Number of messages sent at once.
    pub burst: u32,
    /// Maximum number of bursts.
    pub limit: Option<u64>,
    /// Method for detecting lost messages, or None to wait for all of them.
    pub inquiry: Option<Inquiry>,
}

/// Method for detecting lost messages, if the server drops notifications silently.
#[derive(Clone, Debug)]
pub struct Inquiry {
    /// Request that the server answers after all previous messages. Sent when a message is overdue.
    pub fence: Message,
    /// Text near the start of any answer to the fence.
    pub fenced: Arc<[u8]>,
    /// The flow's messages as requests, which are sent after the first loss because their refusals are reported. Empty if the messages are
    /// already requests.
    pub requests: Vec<Message>,
}

/// Phase of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Clients join.
    #[default]
    Connecting,
    /// Traffic caused by joining comes to an end.
    Settling,
    /// A run with rounds waits for the next one.
    Waiting,
    /// Messages flow, but are not measured.
    Warming,
    /// Messages are measured.
    Measuring,
    /// No new messages are sent.
    Draining,
    /// Clients disconnect.
    Closing,
    /// The report is complete.
    Done,
}

impl Phase {
    /// Return the name in lower case.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

impl Plan {
    /// Check all indices and numbers.
    ///
    /// # Errors
    /// The violated rule, and the part of the plan.
    pub fn check(&self) -> Result<(), String> {
        let clients = self.clients.len();
        if clients == 0 || self.connecting == 0 {
            return Err("a plan needs clients, and at least one that connects at a time".into());
        }
        if !self.first_clients.iter().all(|&index| self.clients.get(index).is_some_and(|c| c.churns.is_none())) {
            return Err("first_clients names a client that does not exist, or that churns".into());
        }
        for stage in &self.stages {
            let fits = match stage.pace {
                Pace::Closed { window } => window >= 1,
                Pace::Open { rate } | Pace::Churn { rate: Some(rate) } => rate.is_finite() && rate > 0.0 && rate <= 1e7,
                Pace::Churn { rate: None } => true,
            };
            if !fits {
                return Err(format!("stage {}: a window is at least 1, a rate above 0 and at most 1e7", stage.name));
            }
        }
        for (index, client) in self.clients.iter().enumerate() {
            if let Some(stage) = client.churns
                && self.stages.get(stage).is_none_or(|stage| !matches!(stage.pace, Pace::Churn { .. }))
            {
                return Err(format!("client {index} churns in stage {stage}, which is not of that pace"));
            }
            for message in client.opening.iter().filter_map(|step| step.send.as_ref()) {
                if !message.fits(clients) {
                    return Err(format!("client {index} says something captured by a client that is not there"));
                }
                if client.words.is_empty() && message.parts.iter().any(|part| matches!(part, Part::Word)) {
                    return Err(format!("client {index} says a word and has none"));
                }
            }
        }
        for (index, flow) in self.flows.iter().enumerate() {
            let stays = |client: usize| self.clients.get(client).is_some_and(|client| client.churns.is_none());
            if flow.stage >= self.stages.len() || matches!(self.stages[flow.stage].pace, Pace::Churn { .. }) {
                return Err(format!("flow {index} is in stage {}, which has no flows", flow.stage));
            }
            if !stays(flow.sender) || !flow.receivers.iter().all(|&receiver| stays(receiver)) {
                return Err(format!("flow {index} names clients that are not there all the time"));
            }
            if flow.messages.is_empty() || flow.burst == 0 || (flow.receivers.is_empty() && flow.reply.is_none()) {
                return Err(format!("flow {index} needs messages, a burst from 1, and receivers or replies"));
            }
            if !flow
                .messages
                .iter()
                .chain(&flow.prologue)
                .chain(&flow.epilogue)
                .chain(flow.inquiry.iter().flat_map(|inquiry| inquiry.requests.iter().chain([&inquiry.fence])))
                .all(|message| message.fits(clients))
            {
                return Err(format!("flow {index} sends something captured by a client that is not there"));
            }
        }
        let mut scripts = self.scripts.iter().enumerate();
        scripts.try_for_each(|(index, script)| script.check(self).map_err(|rule| format!("script {index} {rule}")))
    }
}

impl Message {
    /// Return the clients whose captured word the message contains.
    pub(crate) fn named(&self) -> impl Iterator<Item = usize> {
        self.parts.iter().filter_map(|part| if let Part::Captured(client) = part { Some(*client) } else { None })
    }

    pub(crate) fn fits(&self, clients: usize) -> bool {
        self.named().all(|client| client < clients)
    }
}

#[cfg(test)]
mod tests {
    use super::Pace;

    #[test]
    fn a_load_test_stage_is_paced_by_exactly_one_of_message_window_send_rate_and_connection_churn() {
        assert_eq!(Pace::new(Some(3), None, false), Ok(Pace::Closed { window: 3 }));
        assert_eq!(Pace::new(None, Some(2.0), false), Ok(Pace::Open { rate: 2.0 }));
        assert_eq!(Pace::new(None, None, true), Ok(Pace::Churn { rate: None }));
        for (window, rate, churns) in [(None, None, false), (Some(1), Some(1.0), false), (Some(1), None, true)] {
            assert!(Pace::new(window, rate, churns).is_err());
        }
    }
}
