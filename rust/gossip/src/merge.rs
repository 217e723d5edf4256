//! Binary encoding and merging of the membership table, for packets and snapshots.
//!
//! The order of checks is: form, precedence (outdated records are dropped before their signatures are verified), signatures in one batch,
//! and room in the table. If any check fails, nothing is merged: honest nodes forward only what they have verified, so the sender is at
//! fault.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::membership::StoredRecord;
use crate::record;
use crate::signed_body::SignedBody;
use crate::{
    Error, MemberEntry, MembershipTable, NodeId, NodeRecord, RecordSortKey, SignedVitals, Status, Time, VersionedStatus,
};

/// Result of merging encoded records.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct MergeResult {
    /// Encoded records that were new to the membership table, to be gossiped to other members.
    pub news: Vec<u8>,
    /// Entries of the membership table that the merge has changed, with their new values.
    pub changed: Vec<MemberEntry>,
    /// Pairs of different records that a node has signed with the same incarnation and timestamp, which proves misbehaviour.
    pub equivocations: Vec<(NodeRecord, NodeRecord)>,
}

#[derive(Debug)]
struct IncomingNodeRecord {
    id: NodeId,
    sort_key: RecordSortKey,
    record: Box<NodeRecord>,
}

/// Records that are new to a table, with unverified signatures.
#[derive(Debug)]
pub struct UnverifiedRecords {
    entries: Vec<MemberEntry>,
    node_records: Vec<IncomingNodeRecord>,
    vitals: Vec<(NodeId, Box<SignedVitals>)>,
}

/// Records that are new to a table, with verified signatures.
#[derive(Debug)]
pub struct VerifiedRecords(UnverifiedRecords);

impl VerifiedRecords {
    /// Return the members whose entries a merge of these records can change, also by a mere heartbeat.
    pub fn ids(&self) -> Vec<NodeId> {
        self.0.entries.iter().map(|entry| entry.id).collect()
    }
}

impl UnverifiedRecords {
    /// Verify all signatures in one batch. This needs no access to the table, which others can use in the meantime.
    pub fn verify(self) -> Result<VerifiedRecords, Error> {
        let records = self.node_records.iter().map(|incoming| &incoming.record.body);
        let signed: Vec<_> = records.chain(self.vitals.iter().map(|(_, report)| &report.body)).collect();
        if SignedBody::verify_all(&signed) { Ok(VerifiedRecords(self)) } else { Err(Error::Signature) }
    }
}

impl MembershipTable {
    /// Merge the records in `bytes` by the same rules as `merge`. Of two records or load reports of a node, the later one wins.
    pub fn merge_bytes(&mut self, bytes: &[u8], now: Time) -> Result<MergeResult, Error> {
        self.merge_verified(self.parse_new_records(bytes)?.verify()?, now)
    }

    /// Parse `bytes`, and return the records that are new to the table. This is the first step of [`merge_bytes`](Self::merge_bytes), for
    /// callers that must not lock the table while signatures are verified. Concurrent changes of the table are harmless.
    pub fn parse_new_records(&self, bytes: &[u8]) -> Result<UnverifiedRecords, Error> {
        let (mut entries, mut node_records, mut reports) = (Vec::new(), Vec::new(), Vec::new());
        for part in record::split(bytes) {
            let part = part?;
            match part.kind {
                record::KIND_STATUS => {
                    let (id, bits) = part.status_bits()?;
                    if self.has_exactly(&id, bits) {
                        continue; // the usual case between nodes with equal views
                    }
                    let precedence = VersionedStatus::from_bits(bits)?;
                    if self.is_news(&id, precedence) {
                        if entries.is_empty() {
                            entries.reserve(bytes.len() / record::STATUS_RECORD_LENGTH); // at most one allocation
                        }
                        entries.push(MemberEntry { id, precedence, last_heartbeat: Time::ZERO });
                    }
                }
                record::KIND_NODE => {
                    let id = SignedBody::signer_of(part.body())?;
                    let stored = self.stored_record(&id);
                    if stored.is_some_and(|stored| *stored.bytes == *part.body()) {
                        continue;
                    }
                    let record = Box::new(NodeRecord::decode(part.body())?);
                    let (sort_key, precedence) = (record.sort_key(), record.precedence());
                    // An older record can still have a newer status, and is verified like any other.
                    if stored.is_none_or(|stored| sort_key > stored.sort_key || sort_key.equivocates(&stored.sort_key))
                        || self.is_news(&id, precedence)
                    {
                        entries.push(MemberEntry { id, precedence, last_heartbeat: Time::ZERO });
                        node_records.push(IncomingNodeRecord { id, sort_key, record });
                    }
                }
                record::KIND_VITALS => {
                    let report = Box::new(SignedVitals::decode(part.body())?);
                    let id = report.node_id();
                    if self.vitals(&id).is_none_or(|stored| report.is_later_than(stored)) {
                        let precedence = VersionedStatus::new(report.incarnation(), Status::Alive)?;
                        entries.push(MemberEntry { id, precedence, last_heartbeat: Time::ZERO });
                        reports.push((id, report));
                    }
                }
                _ => drop(part.parse()?), // skipped, unless it is marked as critical
            }
        }
        Ok(UnverifiedRecords { entries, node_records, vitals: reports })
    }

    /// Merge verified records. If the new members would exceed the table's limit, nothing is merged.
    pub fn merge_verified(&mut self, verified: VerifiedRecords, now: Time) -> Result<MergeResult, Error> {
        let VerifiedRecords(UnverifiedRecords { entries, node_records, vitals }) = verified;
        self.check_capacity(&entries)?;
        let mut merged = MergeResult::default();
        let mut advanced_rows: Vec<usize> = entries.iter().filter_map(|entry| self.merge_entry(entry, now)).collect();
        advanced_rows.sort_unstable();
        advanced_rows.dedup();
        merged.news.reserve(advanced_rows.len() * record::STATUS_RECORD_LENGTH);
        let mut recorded = BTreeSet::new();
        for IncomingNodeRecord { id, sort_key, record } in &node_records {
            if self.stored_record(id).is_some_and(|stored| stored.sort_key.equivocates(sort_key)) {
                let stored = self.record(id).expect("its order was just compared");
                merged.equivocations.push((stored, (**record).clone()));
            }
            if self.store_record(id, Arc::new(StoredRecord::of(record))) {
                recorded.extend(self.find(id).map(|row| (row, record.precedence())));
                record::write(&mut merged.news, record::KIND_NODE, record.as_bytes());
            }
        }
        for (id, report) in vitals {
            let framed = report.framed();
            if self.merge_vitals(&id, report, now) {
                merged.news.extend_from_slice(&framed);
            }
        }
        for &row in &advanced_rows {
            let entry = self.entry(row);
            if !recorded.contains(&(row, entry.precedence)) {
                record::write_status(&mut merged.news, &entry.id, entry.precedence);
            }
        }
        let mut changed = advanced_rows;
        if !recorded.is_empty() {
            changed.extend(recorded.into_iter().map(|(row, _)| row));
            changed.sort_unstable();
            changed.dedup();
        }
        merged.changed.extend(changed.into_iter().map(|row| self.entry(row)));
        Ok(merged)
    }

    /// Encode the whole view as records, in ascending order of id and without load reports. Equal views give equal bytes.
    pub fn snapshot_bytes(&self) -> Vec<u8> {
        self.write_rows(self.sorted_entries(|_| true))
    }

    /// Encode the members in all hash buckets that differ from a peer's (`theirs`). These are the records that the peer may lack.
    pub fn difference(&self, theirs: &[u128; 256]) -> Vec<u8> {
        self.write_rows(self.differing_entries(theirs))
    }

    /// Return the members in all hash buckets that differ from a peer's (`theirs`), in ascending order of id.
    pub fn differing_entries(&self, theirs: &[u128; 256]) -> Vec<MemberEntry> {
        let own = self.buckets();
        let differs: [bool; 256] = std::array::from_fn(|bucket| own[bucket] != theirs[bucket]);
        if !differs.contains(&true) {
            return Vec::new();
        }
        self.sorted_entries(|id| differs[usize::from(id.as_bytes()[0])])
    }

    /// Return the members with the `wanted` ids, in ascending order of id.
    pub fn sorted_entries(&self, wanted: impl Fn(&NodeId) -> bool) -> Vec<MemberEntry> {
        let mut entries: Vec<MemberEntry> = self.iter().filter(|entry| wanted(&entry.id)).collect();
        entries.sort_unstable_by_key(|entry| entry.id);
        entries
    }

    fn write_rows(&self, entries: Vec<MemberEntry>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(entries.len() * record::STATUS_RECORD_LENGTH);
        for entry in entries {
            record::write_status(&mut bytes, &entry.id, entry.precedence);
            if let Some(stored) = self.stored_record(&entry.id) {
                record::write(&mut bytes, record::KIND_NODE, &stored.bytes);
            }
        }
        bytes
    }
}

/// Encode the 256 bucket hashes of a membership table for anti-entropy, as little-endian numbers of 16 bytes.
pub fn write_buckets(buckets: &[u128; 256]) -> Vec<u8> {
    buckets.iter().flat_map(|bucket| bucket.to_le_bytes()).collect()
}

/// Parse the bucket hashes of a membership table in the format of [`write_buckets`].
pub fn read_buckets(bytes: &[u8]) -> Result<[u128; 256], Error> {
    let bytes: &[u8; 256 * 16] = Error::check_length("list of bucket sums", bytes)?;
    let (sums, _) = bytes.as_chunks();
    Ok(std::array::from_fn(|bucket| u128::from_le_bytes(sums[bucket])))
}
