//! Diagnosis of a join that no seed answers.
//!
//! A seed answers a greeting only at the announced address of an admitted node, so a firewall, a refusal and a wrong address all look like
//! silence. A node that hears nothing therefore sends an *inquiry* to each seed, over UDP and over TCP. The seed replies with a *notice* on
//! each path, and the notices that arrive show the cause:
//!
//! | UDP to the inquiry's source | UDP to the announced address | TCP to the announced address | cause |
//! |---|---|---|---|
//! | a refusal | – | – | [`JoinCause::Refused`] |
//! | any | arrives | any | none: the next greeting is answered |
//! | any | lost | arrives | [`JoinCause::Udp`] |
//! | arrives | lost | lost | [`JoinCause::Address`] |
//!
//! A seed that answers a greeting but announces another address than the greeted one gets a ping at that address in each round. If no
//! ping is answered, the cause is [`JoinCause::SeedAddress`].
//!
//! | packet | fields |
//! |---|---|
//! | inquiry | `PI`, version (1), token (8), cluster tag (8), length of the record (2), the sender's node record, padding |
//! | notice | `PN`, version (1), the inquiry's token (8), kind (1), text |
//!
//! Neither packet is encrypted, and neither changes the membership or the course of a join. A notice reveals no record, and the notices for
//! an inquiry are together shorter than the inquiry.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use super::budget::SignatureBudgetKey;
use super::contact::VerifiedNodeRecord;
use super::packets::Transport;
use super::probe::NO_PROBE;
use super::timers::{Alarm, Timer};
use super::{Engine, Event, JoinCause};
use crate::{Error, Gcra, NodeId};

/// Magic and version of an inquiry.
pub(super) const INQUIRY: &[u8] = b"PI\x01";
/// Magic and version of a notice.
pub(super) const NOTICE: &[u8] = b"PN\x01";
/// Minimum size of an inquiry, in bytes. Two notices are shorter.
const INQUIRY_BYTES: usize = 256;
/// Maximum size of the text of a notice, in bytes.
const MAX_TEXT: usize = 100;
/// Pauses before the rounds of inquiries, in seconds. The last pause repeats. Three rounds end before a node founds a cluster.
const PAUSES: [f64; 7] = [0.24, 0.24, 0.24, 1.0, 2.0, 4.0, 10.0];
/// Number of rounds that a node which may found the cluster sends to silent seeds. Silent seeds are normal for such a node.
const FOUNDER_ROUNDS: usize = 3;
/// Number of notices on one path after which the silence of another path is not taken for packet loss.
const ENOUGH_NOTICES: u32 = 2;
/// Number of unanswered pings after which the address that a seed announces counts as wrong.
const ENOUGH_PINGS: u32 = 3;
/// Number of rounds without a notice after which a seed counts as gone.
const SILENT_ROUNDS: u32 = 3;
/// Rate limits on answered inquiries over UDP and over TCP, as (per second, burst). A notice over TCP can hold a connection for seconds.
const ANSWER_LIMITS: [(f64, f64); 2] = [(200.0, 200.0), (2.0, 16.0)];
const FORM: Error = Error::Decode("an inquiry or a notice is malformed");
const OTHER_CLUSTER: &str = "it has another cluster name";

/// Kind of a notice: a refusal, to the source of the inquiry. The text is the reason.
const REFUSED: u8 = 0;
/// Kind of a notice: a refusal by a member of another cluster, to the source of the inquiry.
const FOREIGN: u8 = 1;
/// Kind of a notice: an admission, to the source of the inquiry. The text is that source address.
const AT_SOURCE: u8 = 2;
/// Kind of a notice: an admission, to the announced address, over the protocol of the inquiry.
const AT_ANNOUNCED: u8 = 3;

/// Address that a seed announces instead of the one at which it was greeted. The address can be right, as behind a port mapping.
#[derive(Debug, Clone)]
struct AnnouncedAddress {
    id: NodeId,
    address: SocketAddr,
    pings: u32,
    is_confirmed: bool,
}

/// Summary of the notices from one seed.
#[derive(Debug, Clone, Default)]
struct SeedNotices {
    refusal: Option<String>,
    /// Address from which the seed receives this node's datagrams.
    source: Option<SocketAddr>,
    announced: Option<AnnouncedAddress>,
    at_source: u32,
    over_tcp: u32,
    is_udp_open: bool,
    silent_rounds: u32,
    reported: Option<JoinCause>,
}

impl SeedNotices {
    /// Return the address that the seed announces, if no ping to that address has been answered.
    fn silent_address(&self) -> Option<SocketAddr> {
        let announced = self.announced.as_ref()?;
        (!announced.is_confirmed && announced.pings >= ENOUGH_PINGS).then_some(announced.address)
    }

    /// Return the cause that the notices show, by the table at the top of this file.
    fn diagnose(&self) -> Option<JoinCause> {
        if self.silent_rounds >= SILENT_ROUNDS {
            None
        } else if let Some(reason) = &self.refusal {
            Some(JoinCause::Refused(reason.clone()))
        } else if let Some(announced) = self.silent_address() {
            Some(JoinCause::SeedAddress { announced })
        } else if self.is_udp_open || self.at_source.max(self.over_tcp) < ENOUGH_NOTICES {
            None
        } else if self.over_tcp > 0 {
            Some(JoinCause::Udp { source: self.source })
        } else {
            self.source.map(|source| JoinCause::Address { source })
        }
    }
}

/// State of this node's inquiries, and of its answers to those of other nodes.
#[derive(Debug, Clone, Default)]
pub(super) struct JoinDiagnosis {
    /// Notices by the seed that has sent them, for at most [`super::EngineConfig::MAX_SEEDS`] seeds.
    notices: BTreeMap<SocketAddr, SeedNotices>,
    /// Seeds for which [`JoinCause::OtherCluster`] has been reported.
    foreign: BTreeSet<SocketAddr>,
    rounds: usize,
    alarm: Alarm,
    /// States of the rate limiters for [`ANSWER_LIMITS`].
    answers_due: [f64; 2],
}

impl Engine {
    /// Schedule the inquiries to new seeds. A join that is answered at once sends none.
    pub(super) fn begin_diagnosis(&mut self) {
        self.diagnosis.rounds = 0;
        self.diagnosis.foreign.retain(|seed| self.seeds.configured.contains(seed));
        if self.needs_diagnosis() {
            self.schedule_inquiries();
        } else {
            self.diagnosis.notices.clear();
        }
    }

    fn needs_diagnosis(&self) -> bool {
        self.seeds.is_joining && !self.seeds.has_met_cluster && !self.leaving.is_leaving()
    }

    /// Return whether the node has met no member although a seed is running, so that its broadcasts miss the cluster.
    pub(super) fn is_shut_out(&self) -> bool {
        !self.seeds.has_met_cluster && self.diagnosis.notices.values().any(|notices| notices.reported.is_some())
    }

    /// Return whether a seed has sent notices whose cause has not been reported yet.
    pub(super) fn is_diagnosis_pending(&self) -> bool {
        self.diagnosis.notices.values().any(|notices| notices.reported.is_none())
    }

    fn schedule_inquiries(&mut self) {
        let at = self.clock.after(PAUSES[self.diagnosis.rounds.min(PAUSES.len() - 1)]);
        if self.diagnosis.alarm.advance_to(at) {
            self.timers.set(at, Timer::Inquiries);
        }
    }

    /// Report what the notices so far show, and send the next round of inquiries.
    pub(super) fn continue_diagnosis(&mut self) {
        if !self.diagnosis.alarm.rings(self.clock.now) || !self.needs_diagnosis() {
            return;
        }
        self.report_causes();
        let asks_all = !self.seeds.may_found || self.diagnosis.rounds < FOUNDER_ROUNDS;
        let mut seeds = self.seeds.configured.clone();
        seeds.retain(|seed| !seed.ip().is_unspecified() && (asks_all || self.diagnosis.notices.contains_key(seed)));
        if seeds.is_empty() && self.diagnosis.notices.is_empty() {
            return;
        }
        for seed in seeds {
            let has_pinged = self.ping_announced_address(seed);
            if has_pinged || !self.syncs.is_running() {
                let inquiry = self.encode_inquiry(seed);
                self.transmit(seed, inquiry.clone(), Transport::Udp);
                self.transmit(seed, inquiry, Transport::Tcp);
            }
        }
        self.diagnosis.rounds += 1;
        self.schedule_inquiries();
    }

    /// Record the address that a seed announces, from an authenticated datagram whose source is `from`.
    pub(super) fn record_seed_address(&mut self, from: SocketAddr, contact: &VerifiedNodeRecord) {
        if !self.needs_diagnosis() || !self.seeds.configured.contains(&from) {
            return;
        }
        let Some(address) = contact.address.filter(|address| *address != from) else {
            self.diagnosis.notices.entry(from).and_modify(|notices| notices.announced = None);
            return;
        };
        let notices = self.diagnosis.notices.entry(from).or_default();
        (notices.silent_rounds, notices.is_udp_open) = (0, true);
        if notices.announced.as_ref().is_none_or(|known| (known.id, known.address) != (contact.id, address)) {
            notices.announced = Some(AnnouncedAddress { id: contact.id, address, pings: 0, is_confirmed: false });
            self.begin_diagnosis();
        }
    }

    /// Record that a node has answered a ping, which shows that its announced address is right.
    pub(super) fn confirm_seed_address(&mut self, id: &NodeId) {
        if self.needs_diagnosis() {
            let all = self.diagnosis.notices.values_mut().filter_map(|notices| notices.announced.as_mut());
            all.filter(|announced| announced.id == *id).for_each(|announced| announced.is_confirmed = true);
        }
    }

    /// Ping a seed at its announced address, if that address is in doubt. Return whether a ping was sent.
    fn ping_announced_address(&mut self, seed: SocketAddr) -> bool {
        let announced = self.diagnosis.notices.get_mut(&seed).and_then(|notices| notices.announced.as_mut());
        let Some(announced) = announced.filter(|announced| !announced.is_confirmed) else { return false };
        announced.pings = announced.pings.saturating_add(1);
        let id = announced.id;
        self.ping_with_own_record(&id, NO_PROBE, Transport::Udp);
        true
    }

    /// Report each seed whose cause has changed, and forget the seeds that have fallen silent.
    fn report_causes(&mut self) {
        let (address, events) = (self.identity.address, &mut self.output.events);
        self.diagnosis.notices.retain(|seed, notices| {
            let cause = notices.diagnose();
            if cause != notices.reported {
                notices.reported.clone_from(&cause);
                events.push(Event::JoinProblem { seed: *seed, address, cause: cause.unwrap_or(JoinCause::Ended) });
            }
            notices.silent_rounds += 1;
            notices.silent_rounds <= SILENT_ROUNDS
        });
    }

    /// Return the number that ties a notice to this process and to a seed, which may answer from another address.
    fn inquiry_token(&self, seed: SocketAddr) -> [u8; 8] {
        let key = self.own.contact.exchange_key.unwrap_or_default();
        let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01B3); // FNV-1a
        key.into_iter().chain(seed.to_string().bytes()).fold(0, mix).to_le_bytes()
    }

    fn encode_inquiry(&self, seed: SocketAddr) -> Vec<u8> {
        let record = self.own.contact.bytes();
        let length = (record.len() as u16).to_le_bytes(); // at most NodeRecord::MAX_LENGTH
        let mut inquiry = [INQUIRY, &self.inquiry_token(seed), self.cluster.as_bytes(), &length, record].concat();
        inquiry.resize(inquiry.len().max(INQUIRY_BYTES), 0);
        inquiry
    }

    /// Send the notices for an inquiry. The source of a TCP connection is no address to answer at.
    pub(super) fn handle_inquiry(&mut self, from: SocketAddr, bytes: &[u8], transport: Transport) -> Result<(), Error> {
        if bytes.len() < INQUIRY_BYTES {
            return Err(FORM);
        }
        let (token, rest) = bytes[INQUIRY.len()..].split_at(8);
        let (cluster, rest) = rest.split_at(8);
        let record = rest[2..].get(..usize::from(u16::from_le_bytes([rest[0], rest[1]]))).ok_or(FORM)?;
        let is_udp = transport == Transport::Udp;
        if self.leaving.is_leaving() || !self.may_answer_inquiry(is_udp) {
            return Ok(());
        }
        let notice =
            |kind: u8, text: &str| [NOTICE, token, &[kind], &text.as_bytes()[..text.len().min(MAX_TEXT)]].concat();
        let (to_source, announced) = if cluster == self.cluster.as_bytes() {
            let stranger = SignatureBudgetKey::Stranger(from);
            let contact = self.with_budget(stranger, |engine| engine.signatures.verify_node_record(record))?;
            if contact.id == self.id || self.bans.contains_key(&contact.id) {
                return Ok(()); // the answer to a greeting reports an identity conflict or a ban
            }
            match self.refusal_of(&contact) {
                Some((reason, _)) => (notice(REFUSED, reason), None),
                None => (notice(AT_SOURCE, &from.to_string()), contact.address),
            }
        } else {
            (notice(FOREIGN, ""), None)
        };
        if let Some(address) = announced {
            self.transmit(address, notice(AT_ANNOUNCED, ""), transport);
        }
        if is_udp {
            self.transmit(from, to_source, Transport::Udp);
        }
        Ok(())
    }

    fn may_answer_inquiry(&mut self, is_udp: bool) -> bool {
        let index = usize::from(!is_udp);
        let ((rate, burst), due) = (ANSWER_LIMITS[index], &mut self.diagnosis.answers_due[index]);
        let next = Gcra::new(rate, burst).expect("constants above one").admit(*due, self.clock.now.seconds(), 1);
        *due = next.unwrap_or(*due);
        next.is_some()
    }

    /// Record a notice for the next round. Anybody on the path can forge one, so its text is limited to printable ASCII.
    pub(super) fn handle_notice(&mut self, bytes: &[u8], transport: Transport) -> Result<(), Error> {
        let (&[token @ .., kind], text) = bytes[NOTICE.len()..].split_first_chunk::<9>().ok_or(FORM)?;
        if text.len() > MAX_TEXT || !text.iter().all(|byte| (b' '..=b'~').contains(byte)) {
            return Err(FORM);
        }
        if !self.needs_diagnosis() {
            return Ok(());
        }
        let seed = self.seeds.configured.iter().find(|seed| self.inquiry_token(**seed) == token).ok_or(FORM)?;
        // Programs with different cluster names may share a range of ports, and each founds its own cluster.
        if kind == FOREIGN && self.seeds.may_found {
            if self.diagnosis.foreign.insert(*seed) {
                let (address, cause) = (self.identity.address, JoinCause::OtherCluster);
                self.output.events.push(Event::JoinProblem { seed: *seed, address, cause });
            }
            return Ok(());
        }
        let (notices, text) = (self.diagnosis.notices.entry(*seed).or_default(), String::from_utf8_lossy(text));
        notices.silent_rounds = 0;
        notices.refusal = None;
        match kind {
            REFUSED => notices.refusal = Some(text.into_owned()),
            FOREIGN => notices.refusal = Some(OTHER_CLUSTER.to_owned()),
            AT_SOURCE => {
                notices.source = notices.source.or(text.parse().ok());
                notices.at_source = notices.at_source.saturating_add(1);
            }
            AT_ANNOUNCED if transport == Transport::Udp => notices.is_udp_open = true,
            AT_ANNOUNCED => notices.over_tcp = notices.over_tcp.saturating_add(1),
            _ => {}
        }
        Ok(())
    }
}
