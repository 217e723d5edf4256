//! Views of the cluster that a program passes between nodes itself: status rows, preceded by the signed records that prove them.

use std::collections::HashSet;
use std::fmt;

use palaver_gossip::engine::{Ban, FailureCertificate, MergeRefusal};
use palaver_gossip::{Error, MemberEntry, NodeId, NodeRecord, Status, record};

/// Cluster of a node that was given no cluster name. Messages without a cluster name belong to this cluster, too.
const DEFAULT_CLUSTER: &str = "palaver";

/// Reason why a node has refused a view, a row or a message. The node is unchanged.
#[derive(Debug, Clone, PartialEq)]
pub enum ViewError {
    /// The engine has refused a record or a command.
    Engine(Error),
    /// The node cannot adopt a member's status.
    Unproven {
        /// Id of the member.
        member: NodeId,
        /// Status that was claimed.
        status: Status,
        /// Rule that the claim violates.
        reason: &'static str,
    },
    /// The view is of the cluster with this name, which is not the node's.
    OtherCluster(String),
    /// The sender of a message is not admitted, is unknown or is banned.
    Stranger(NodeId),
}

impl From<Error> for ViewError {
    fn from(error: Error) -> Self {
        Self::Engine(error)
    }
}

impl From<MergeRefusal> for ViewError {
    fn from(refusal: MergeRefusal) -> Self {
        match refusal {
            MergeRefusal::Invalid(error) => Self::Engine(error),
            MergeRefusal::Unproven { member, status, reason } => Self::Unproven { member, status, reason },
            MergeRefusal::Stranger(sender) => Self::Stranger(sender),
        }
    }
}

impl fmt::Display for ViewError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Engine(error) => return error.fmt(f),
            Self::Unproven { member, status, reason } => {
                write!(f, "{member} cannot become {}: {reason}", status.as_str())
            }
            Self::OtherCluster(name) => write!(f, "the view has the cluster name {name:?}, which is not this node's"),
            Self::Stranger(sender) => {
                write!(f, "the message is signed by {sender}, which is not a member or is banned")
            }
        }?;
        f.write_str("; nothing was changed")
    }
}

/// Return whether a view with the cluster name `name` belongs to `cluster`.
pub fn belongs_to(name: &str, cluster: &str) -> bool {
    name == cluster || (name.is_empty() && cluster == DEFAULT_CLUSTER)
}

/// Encode the signed `records` that are about the members of `rows`, followed by the rows. A receiver needs this order, because it accepts
/// a death only after the failure certificate.
pub fn encode_view(rows: &[MemberEntry], records: &[u8]) -> Result<Vec<u8>, Error> {
    let mut view = Vec::with_capacity(rows.len() * record::STATUS_RECORD_LENGTH);
    if !records.is_empty() {
        let members: HashSet<NodeId> = rows.iter().map(|row| row.id).collect();
        for part in record::split(records) {
            let part = part?;
            let subject = match part.kind {
                record::KIND_NODE => NodeRecord::peek_id(part.body())?,
                record::KIND_CERTIFICATE => FailureCertificate::decode(part.body())?.subject(),
                record::KIND_BAN => Ban::decode_for_any_cluster(part.body())?.subject(),
                _ => continue,
            };
            if members.contains(&subject) {
                view.extend_from_slice(part.whole);
            }
        }
    }
    rows.iter().for_each(|row| record::write_status(&mut view, &row.id, row.precedence));
    Ok(view)
}
