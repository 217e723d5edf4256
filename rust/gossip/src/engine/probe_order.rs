//! Order in which members are probed.
//!
//! In plain SWIM, each node goes through a shuffled list of its own. The time until somebody probes a crashed member is then exponentially
//! distributed: one period on average, but five periods in one of a hundred cases. Here, all nodes follow a common order: members sorted by
//! id form a ring, and in period p each node probes the one `offset(p)` places further on. So every member is probed once in each period,
//! each time by a different node, and all pairs occur within n − 1 periods. The number of the period follows from the wall clock. If clocks
//! or membership tables differ, the order merely becomes random.

use crate::NodeId;
use crate::rng::Rng;

/// Members to probe in ascending order of id, and this node's id.
#[derive(Debug, Clone)]
pub(super) struct ProbeOrder {
    own: NodeId,
    ring: Vec<NodeId>,
    shuffled: Option<Vec<NodeId>>,
}

impl ProbeOrder {
    /// Create an empty probe order. With `common`, all nodes follow the same rotation; otherwise each shuffles its own list, as in SWIM.
    pub(super) fn new(own: NodeId, common: bool) -> Self {
        Self { own, ring: Vec::new(), shuffled: (!common).then(Vec::new) }
    }

    pub(super) fn add(&mut self, id: NodeId) {
        if id != self.own
            && let Err(at) = self.ring.binary_search(&id)
        {
            self.ring.insert(at, id);
        }
    }

    pub(super) fn remove(&mut self, id: &NodeId) {
        if let Ok(at) = self.ring.binary_search(id) {
            self.ring.remove(at);
        }
    }

    /// Return all members to probe, in ascending order of id.
    pub(super) fn ids(&self) -> &[NodeId] {
        &self.ring
    }

    /// Return the member to probe in period `number`.
    pub(super) fn next_target(&mut self, number: u64, rng: &mut Rng) -> Option<NodeId> {
        if self.ring.is_empty() {
            return None;
        }
        let Some(shuffled) = &mut self.shuffled else {
            let own = self.ring.partition_point(|id| *id < self.own);
            // The ring does not contain this node, so the index of later members is one less than their place.
            return Some(self.ring[(own + offset(number, self.ring.len())) % self.ring.len()]);
        };
        loop {
            let Some(id) = shuffled.pop() else {
                shuffled.clone_from(&self.ring);
                rng.shuffle(shuffled);
                continue;
            };
            if self.ring.binary_search(&id).is_ok() {
                return Some(id);
            }
        }
    }
}

/// Return the distance on the ring of members from this node to its probe target in period `number`. Each distance occurs once in every
/// `others` periods (the number of other members), in an order that changes with each round.
fn offset(number: u64, others: usize) -> usize {
    let others = others as u64;
    let (round, step) = (number / others, number % others);
    let mix = round.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ (round >> 7);
    let mut factor = mix % others;
    while gcd(factor.max(1), others) != 1 || factor == 0 {
        factor = (factor + 1) % others.max(2);
    }
    ((u128::from(step) * u128::from(factor) + u128::from(mix >> 32)) % u128::from(others)) as usize
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(n: u8) -> Vec<NodeId> {
        (0..n).map(|i| NodeId::of_public_key(&[i; 32])).collect()
    }

    #[test]
    fn each_cluster_member_is_probed_by_one_node_per_period_and_by_every_other_node_per_round() {
        for n in [2_u8, 3, 4, 5, 12, 31] {
            let all = ids(n);
            let mut orders: Vec<ProbeOrder> = all.iter().map(|id| ProbeOrder::new(*id, true)).collect();
            for order in &mut orders {
                all.iter().for_each(|id| order.add(*id));
            }
            let mut rng = Rng::new(1);
            let others = u64::from(n) - 1;
            let mut pairs = std::collections::BTreeSet::new();
            for number in others * 40..others * 41 {
                let mut probed: Vec<_> =
                    orders.iter_mut().filter_map(|order| order.next_target(number, &mut rng)).collect();
                pairs.extend(all.iter().copied().zip(probed.iter().copied()));
                probed.sort_unstable();
                probed.dedup();
                assert_eq!(probed.len(), usize::from(n), "{n} nodes, period {number}");
            }
            assert_eq!(pairs.len(), usize::from(n) * (usize::from(n) - 1));
        }
    }

    #[test]
    fn a_shuffled_probe_order_visits_all_members_before_repeating() {
        let all = ids(20);
        let mut order = ProbeOrder::new(all[0], false);
        all.iter().for_each(|id| order.add(*id));
        let mut rng = Rng::new(1);
        let mut round: Vec<_> = (0..19).filter_map(|_| order.next_target(0, &mut rng)).collect();
        round.sort_unstable();
        round.dedup();
        assert_eq!(round.len(), 19);
        order.remove(&all[7]);
        assert!((0..40).all(|_| order.next_target(0, &mut rng) != Some(all[7])));
    }
}
