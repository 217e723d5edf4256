//! Queueing of membership changes for gossip.

use palaver_gossip::record::{self, TlvRecord};
use palaver_gossip::{BroadcastBuffer, ChangeKey, Error, NodeId, Priority, Status};

/// Queue each membership record of `news` for gossip as a separate change. `news` has the encoded records that `merge_bytes` returned for
/// the table of the local node `own`. Records of unknown kinds are skipped. If a record is malformed, nothing is queued.
pub fn queue_news(buffer: &mut BroadcastBuffer, news: &[u8], own: &NodeId) -> Result<(), Error> {
    let mut changes = Vec::with_capacity(news.len() / record::STATUS_RECORD_LENGTH);
    for part in record::split(news) {
        let part = part?;
        let (subject, status) = match part.parse()? {
            TlvRecord::Status(id, precedence) => (id, precedence.status()),
            TlvRecord::Node(record) => (record.node_id(), record.precedence().status()),
            TlvRecord::SignedVitals(report) => {
                let key = ChangeKey { kind: part.kind, subject: report.node_id() };
                changes.push((key, Priority::Application, part.whole));
                continue;
            }
            TlvRecord::Unknown => continue,
        };
        let refutes = subject == *own && status == Status::Alive;
        let priority = if refutes { Priority::Refutation } else { Priority::of(status) };
        changes.push((ChangeKey { kind: part.kind, subject }, priority, part.whole));
    }
    for (key, priority, bytes) in changes {
        buffer.add_change(key, priority, bytes)?;
    }
    Ok(())
}
