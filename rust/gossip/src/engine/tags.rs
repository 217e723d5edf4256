//! Tags: pairs of texts that a member publishes about itself.
//!
//! Small tags travel in the member's signed record. Of larger ones, the record has only the hash, and members fetch the tags from the member
//! or from anybody who has them. Encoded tags are sorted by name: the length of the name (1 byte), the name, the length of the value (2
//! bytes, little-endian), the value.
//!
//! Tags may change faster than a fetch takes. Their owner therefore keeps its recent values, and a reader takes any value that a signed record
//! has named since the one that the reader holds. A reader asks again only after an answer or a timeout, so a slow link skips values.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Engine;
use super::packets::Transport;
use super::routes::Route;
use super::timers::{Alarm, ROUNDING, Timer};
use super::wire::Message;
use crate::node_record::TagsField;
use crate::{Error, NodeId, Status, Time};

/// Maximum size of a node record with tags, in bytes. With a larger record, the answer to a greeting would be longer than the greeting.
const MAX_RECORD: usize = 690;
/// Bytes of the record that stay free for an admission ticket, which a node may get later.
const TICKET_RESERVE: usize = 74;
/// Minimum interval between two records with new tags, in seconds.
const PUBLISH_INTERVAL: f64 = 0.2;
/// Interval between two requests for the same tags, in seconds.
const FETCH_INTERVAL: f64 = 0.25;
/// Maximum number of requests for tags in one interval.
const FETCHES_PER_INTERVAL: usize = 32;
/// Maximum size of tags that are sent in a datagram, in bytes.
const MAX_DATAGRAM: usize = 800;
/// Number of requests for the same tags of which the last takes TCP, in case UDP is blocked. Odd, so that both kinds of source get one.
const TCP_PERIOD: u32 = 5;
/// Number of recent values that an owner keeps and a reader waits for. At the highest rate of changes, a fetch may take six seconds.
const MAX_VERSIONS: usize = 32;
/// Maximum time between two values of tags that count as changing continually, in seconds.
const CHANGING_INTERVAL: f64 = 2.0;

type Hash = [u8; 32];

/// Validated tags of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tags(Arc<[u8]>);

impl Tags {
    /// Maximum encoded size in bytes: all names and values, and three bytes for each pair.
    pub const MAX_BYTES: usize = 16 << 10;

    /// Encode pairs of names and values. Fails if a name does not have 1 to 255 bytes, or if the tags are too large.
    pub fn new(pairs: &BTreeMap<String, String>) -> Result<Self, Error> {
        Error::check_size(
            "set of tags",
            pairs.iter().map(|(name, value)| 3 + name.len() + value.len()).sum(),
            Self::MAX_BYTES,
        )?;
        let mut bytes = Vec::new();
        for (name, value) in pairs {
            let length = u8::try_from(name.len()).ok().filter(|length| *length > 0).ok_or(Error::TagName)?;
            bytes.push(length);
            bytes.extend_from_slice(name.as_bytes());
            bytes.extend_from_slice(&(value.len() as u16).to_le_bytes());
            bytes.extend_from_slice(value.as_bytes());
        }
        Ok(Self(bytes.into()))
    }

    /// Parse encoded tags.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (mut rest, mut last) = (bytes, "");
        while !rest.is_empty() {
            let pair = split_pair(rest).filter(|(name, ..)| *name > last && bytes.len() <= Self::MAX_BYTES);
            (last, _, rest) = pair.ok_or(Error::Decode("tags must be sorted pairs of texts, of at most 16 KiB"))?;
        }
        Ok(Self(bytes.into()))
    }

    /// Iterate over names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (name, value, after) = split_pair(rest)?;
            rest = after;
            Some((name, value))
        })
    }

    /// Return whether the tags have this pair.
    #[inline]
    pub fn contains(&self, name: &str, value: &str) -> bool {
        let mut rest = &self.0[..];
        while let Some((own_name, own_value, after)) = split_raw_pair(rest) {
            if own_name == name.as_bytes() {
                return own_value == value.as_bytes();
            }
            rest = after;
        }
        false
    }

    fn hash(&self) -> [u8; 32] {
        *blake3::hash(&self.0).as_bytes()
    }
}

fn split_pair(bytes: &[u8]) -> Option<(&str, &str, &[u8])> {
    let (name, value, rest) = split_raw_pair(bytes)?;
    Some((str::from_utf8(name).ok()?, str::from_utf8(value).ok()?, rest))
}

#[inline]
fn split_raw_pair(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (length, rest) = bytes.split_first()?;
    let (name, rest) = rest.split_at_checked(usize::from(*length))?;
    let (length, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_at_checked(usize::from(u16::from_le_bytes(*length)))?;
    Some((name, value, rest))
}

/// Latest tags that this node has of a member.
#[derive(Debug, Clone)]
struct KnownTags {
    hash: Hash,
    tags: Tags,
    since: Time,
    /// Whether the previous value was at most `CHANGING_INTERVAL` older.
    follows_closely: bool,
}

/// Fetch of a member's tags.
#[derive(Debug, Clone)]
struct Fetch {
    /// Hashes that the member's records have named since the known tags, oldest first.
    hashes: VecDeque<Hash>,
    /// Number of requests since the last answer.
    attempts: u32,
    next_request: Time,
}

#[derive(Debug, Clone, Default)]
pub(super) struct TagStore {
    /// Field of this node's record.
    pub(super) published: TagsField,
    /// Tags that this node has set last, which may not be in its record yet.
    own: Tags,
    published_at: Option<Time>,
    is_publishing: bool,
    /// Latest values that this node has published, oldest first.
    recent: VecDeque<(Hash, Tags)>,
    /// Tags of each member that has any, including this node.
    known: BTreeMap<NodeId, KnownTags>,
    missing: BTreeMap<NodeId, Fetch>,
    alarm: Alarm,
}

fn push_bounded<T>(versions: &mut VecDeque<T>, newest: T) {
    if versions.len() == MAX_VERSIONS {
        versions.pop_front();
    }
    versions.push_back(newest);
}

impl Engine {
    /// Return the tags of a member. While its new tags are being fetched, these are the previous ones.
    pub fn tags(&self, id: &NodeId) -> Tags {
        if *id == self.id {
            self.tags.own.clone()
        } else {
            self.tags.known.get(id).map(|known| known.tags.clone()).unwrap_or_default()
        }
    }

    /// Replace this node's tags. Changes in quick succession are published together.
    pub(super) fn set_tags(&mut self, tags: Tags) -> Result<(), Error> {
        if self.leaving.has_begun() {
            return Err(Error::Stopped);
        }
        self.check_tags(&tags)?;
        if tags != self.tags.own {
            self.tags.own = tags;
            let wait = self.tags.published_at.map_or(0.0, |at| PUBLISH_INTERVAL - self.clock.now.since(at));
            if wait <= 0.0 && !self.tags.is_publishing {
                self.publish_tags();
            } else if !std::mem::replace(&mut self.tags.is_publishing, true) {
                self.schedule(wait, Timer::PublishTags);
            }
        }
        Ok(())
    }

    /// Check that this node's record has room for these tags or their hash.
    pub fn check_tags(&self, tags: &Tags) -> Result<(), Error> {
        let size = if tags.0.is_empty() { 0 } else { self.record_size_with(&self.field_for(tags)) };
        Error::check_size("node record with its name and tags", size, MAX_RECORD)
    }

    fn record_size_with(&self, field: &TagsField) -> usize {
        self.own.contact.bytes().len() - self.tags.published.encoded_size() + field.encoded_size()
    }

    fn field_for(&self, tags: &Tags) -> TagsField {
        let inline = TagsField::Inline(tags.0.to_vec());
        if tags.0.is_empty() {
            TagsField::None
        } else if tags.0.len() <= usize::from(u8::MAX) && self.record_size_with(&inline) + TICKET_RESERVE <= MAX_RECORD
        {
            inline
        } else {
            TagsField::Hash(tags.hash())
        }
    }

    /// Choose again between tags and hash after other fields of this node's record have changed.
    pub(super) fn refit_tags(&mut self) {
        if self.field_for(&self.tags.own) != self.tags.published && !self.tags.is_publishing {
            self.publish_tags();
        }
    }

    pub(super) fn publish_tags(&mut self) {
        (self.tags.is_publishing, self.tags.published_at) = (false, Some(self.clock.now));
        if !self.leaving.is_leaving() {
            self.tags.published = self.field_for(&self.tags.own);
            let (hash, tags) = (self.tags.own.hash(), self.tags.own.clone());
            push_bounded(&mut self.tags.recent, (hash, tags.clone()));
            self.store_tags(self.id, hash, tags);
            let _ = self.publish_record(self.incarnation(), Status::Alive); // cannot fail, because the size was checked
        }
    }

    /// Take the tags from a member's new record, or begin to fetch them. Drop the tags of a member that was forgotten.
    pub(super) fn update_tags(&mut self, id: &NodeId) {
        let fetch = self.tags.missing.remove(id);
        match self.contacts.get(id).map(|contact| &contact.tags) {
            None | Some(TagsField::None) => drop(self.tags.known.remove(id)),
            Some(TagsField::Inline(bytes)) => self.store_tags(*id, [0; 32], Tags::decode(bytes).unwrap_or_default()),
            Some(TagsField::Hash(hash)) => {
                if self.is_current_member(id) && self.tags.known.get(id).is_none_or(|known| known.hash != *hash) {
                    let mut fetch =
                        fetch.unwrap_or(Fetch { hashes: VecDeque::new(), attempts: 0, next_request: self.clock.now });
                    if fetch.hashes.back() != Some(hash) {
                        push_bounded(&mut fetch.hashes, *hash);
                    }
                    self.wake_fetch(fetch.next_request.max(self.clock.now));
                    self.tags.missing.insert(*id, fetch);
                }
            }
        }
    }

    fn store_tags(&mut self, id: NodeId, hash: Hash, tags: Tags) {
        let since = self.clock.now;
        let follows_closely =
            self.tags.known.get(&id).is_some_and(|known| since.since(known.since) < CHANGING_INTERVAL);
        self.tags.known.insert(id, KnownTags { hash, tags, since, follows_closely });
    }

    fn wake_fetch(&mut self, at: Time) {
        if self.tags.alarm.advance_to(at) {
            self.timers.set(at, Timer::FetchTags);
        }
    }

    /// Ask for missing tags: their member first, and then in turn a random member, which relieves the member in a large cluster.
    pub(super) fn fetch_tags(&mut self) {
        if !self.tags.alarm.rings(self.clock.now) {
            return;
        }
        // Without the tolerance of the timers, the alarm could ring again and again just before a request is due.
        let (now, retry_at) = (self.clock.after(ROUNDING), self.clock.after(FETCH_INTERVAL));
        let due = self.tags.missing.iter().filter(|(_, fetch)| fetch.next_request <= now);
        let mut due: Vec<_> = due.map(|(id, fetch)| (fetch.next_request, fetch.attempts, *id)).collect();
        due.sort_unstable();
        for (_, attempts, subject) in due.into_iter().take(FETCHES_PER_INTERVAL) {
            let other = if attempts % 2 == 1 || !self.is_reachable(&subject) { self.random_member(true) } else { None };
            let Some(fetch) = self.tags.missing.get_mut(&subject) else { continue };
            (fetch.attempts, fetch.next_request) = (attempts + 1, retry_at);
            if let Some(&hash) = fetch.hashes.back() {
                let source = other.unwrap_or(subject);
                let tries_tcp = attempts % TCP_PERIOD == TCP_PERIOD - 1;
                self.send_by(
                    if tries_tcp { Route::Tcp } else { Route::Direct },
                    &source,
                    &Message::TagsRequest { subject, hash },
                );
            }
        }
        if let Some(next) = self.tags.missing.values().map(|fetch| fetch.next_request).min() {
            self.wake_fetch(if next > now { next } else { retry_at });
        }
    }

    /// Send the requested tags. Of another member's changing tags, send the latest value here, because the requested one is rarely here yet.
    pub(super) fn handle_tags_request(&mut self, sender: &NodeId, subject: NodeId, hash: &Hash, route: Route) {
        let Some(known) = self.tags.known.get(&subject) else { return };
        let is_changing = known.follows_closely && self.clock.now.since(known.since) < CHANGING_INTERVAL;
        let is_own = subject == self.id;
        let tags = if is_own {
            self.tags.recent.iter().find(|recent| recent.0 == *hash).map(|recent| recent.1.clone())
        } else {
            (known.hash == *hash || is_changing).then(|| known.tags.clone())
        };
        let Some(tags) = tags else { return };
        let transport = if tags.0.len() <= MAX_DATAGRAM {
            Transport::Udp
        } else if is_own && is_changing {
            Transport::Bulk // the connection stays open for the next value
        } else {
            Transport::Tcp
        };
        let answer = Message::Tags { subject, tags: &tags.0 };
        self.send_packet_by(route, sender, answer.kind(), answer.to_packet(), transport, false);
    }

    /// Take fetched tags if a signed record of their member has named their hash since the known tags.
    pub(super) fn handle_tags(&mut self, subject: &NodeId, bytes: &[u8]) {
        let Some(fetch) = self.tags.missing.get_mut(subject) else { return };
        let hash = *blake3::hash(bytes).as_bytes();
        let Some(position) = fetch.hashes.iter().rposition(|wanted| *wanted == hash) else { return };
        fetch.hashes.drain(..=position);
        (fetch.attempts, fetch.next_request) = (0, self.clock.now);
        if fetch.hashes.is_empty() {
            self.tags.missing.remove(subject);
        } else {
            self.wake_fetch(self.clock.now);
        }
        self.store_tags(*subject, hash, Tags::decode(bytes).unwrap_or_default());
        self.record_local_change(subject);
    }
}
