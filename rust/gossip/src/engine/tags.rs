//! Tags: pairs of texts that a member publishes about itself.
//!
//! Small tags travel in the member's signed record. Of larger ones, the record has only the hash, and members fetch the tags from the member
//! or from anybody who has them. Encoded tags are sorted by name: the length of the name (1 byte), the name, the length of the value (2
//! bytes, little-endian), the value.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Engine;
use super::packets::Transport;
use super::timers::{Alarm, Timer};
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

    fn hash(&self) -> [u8; 32] {
        *blake3::hash(&self.0).as_bytes()
    }
}

fn split_pair(bytes: &[u8]) -> Option<(&str, &str, &[u8])> {
    let (length, rest) = bytes.split_first()?;
    let (name, rest) = rest.split_at_checked(usize::from(*length))?;
    let (length, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_at_checked(usize::from(u16::from_le_bytes(*length)))?;
    Some((str::from_utf8(name).ok()?, str::from_utf8(value).ok()?, rest))
}

#[derive(Debug, Clone, Default)]
pub(super) struct TagStore {
    /// Field of this node's record.
    pub(super) published: TagsField,
    /// Tags that this node has set last, which may not be in its record yet.
    own: Tags,
    published_at: Option<Time>,
    is_publishing: bool,
    /// Latest known tags of each member that has any, including this node, with their hash.
    known: BTreeMap<NodeId, ([u8; 32], Tags)>,
    /// Hash of the tags that are missing for a member, and the number of requests so far.
    missing: BTreeMap<NodeId, ([u8; 32], u32)>,
    alarm: Alarm,
}

impl Engine {
    /// Return the tags of a member. While its new tags are being fetched, these are the previous ones.
    pub fn tags(&self, id: &NodeId) -> Tags {
        if *id == self.id {
            self.tags.own.clone()
        } else {
            self.tags.known.get(id).map(|known| known.1.clone()).unwrap_or_default()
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
            self.tags.known.insert(self.id, (self.tags.own.hash(), self.tags.own.clone()));
            let _ = self.publish_record(self.incarnation(), Status::Alive); // cannot fail, because the size was checked
        }
    }

    /// Take the tags from a member's new record, or begin to fetch them. Drop the tags of a member that was forgotten.
    pub(super) fn update_tags(&mut self, id: &NodeId) {
        let attempts = self.tags.missing.remove(id).map_or(0, |(_, attempts)| attempts);
        match self.contacts.get(id).map(|contact| &contact.tags) {
            None | Some(TagsField::None) => drop(self.tags.known.remove(id)),
            Some(TagsField::Inline(bytes)) => {
                drop(self.tags.known.insert(*id, ([0; 32], Tags::decode(bytes).unwrap_or_default())))
            }
            Some(TagsField::Hash(hash)) => {
                if self.is_current_member(id) && self.tags.known.get(id).is_none_or(|known| known.0 != *hash) {
                    self.tags.missing.insert(*id, (*hash, attempts));
                    self.wake_fetch(0.0);
                }
            }
        }
    }

    fn wake_fetch(&mut self, seconds: f64) {
        let at = self.clock.after(seconds);
        if self.tags.alarm.advance_to(at) {
            self.timers.set(at, Timer::FetchTags);
        }
    }

    /// Ask for missing tags: their member first, and then in turn a random member, which relieves the member in a large cluster.
    pub(super) fn fetch_tags(&mut self) {
        if !self.tags.alarm.rings(self.clock.now) {
            return;
        }
        let mut missing: Vec<(u32, NodeId)> =
            self.tags.missing.iter().map(|(id, (_, attempts))| (*attempts, *id)).collect();
        missing.sort_unstable();
        for (attempts, subject) in missing.into_iter().take(FETCHES_PER_INTERVAL) {
            let other = if attempts % 2 == 1 || !self.is_reachable(&subject) { self.random_member(true) } else { None };
            let Some((hash, attempts)) = self.tags.missing.get_mut(&subject) else { continue };
            *attempts += 1;
            let request = Message::TagsRequest { subject, hash: *hash };
            self.send(&other.unwrap_or(subject), &request);
        }
        if !self.tags.missing.is_empty() {
            self.wake_fetch(FETCH_INTERVAL);
        }
    }

    pub(super) fn handle_tags_request(&mut self, sender: &NodeId, subject: NodeId, hash: &[u8; 32]) {
        if let Some((_, tags)) = self.tags.known.get(&subject).filter(|known| known.0 == *hash).cloned() {
            let transport = if tags.0.len() <= MAX_DATAGRAM { Transport::Udp } else { Transport::Tcp };
            self.send_as(sender, &Message::Tags { subject, tags: &tags.0 }, transport, false);
        }
    }

    /// Take fetched tags if they have the hash in their member's signed record.
    pub(super) fn handle_tags(&mut self, subject: &NodeId, bytes: &[u8]) {
        let hash = *blake3::hash(bytes).as_bytes();
        if self.tags.missing.get(subject).is_some_and(|missing| missing.0 == hash) {
            self.tags.missing.remove(subject);
            self.tags.known.insert(*subject, (hash, Tags::decode(bytes).unwrap_or_default()));
            self.record_local_change(subject);
        }
    }
}
