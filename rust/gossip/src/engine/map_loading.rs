//! Loading of the shared map: deciding when a new holder has the whole map.
//!
//! A *source* is a loaded holder whose map the new holder may take for the whole. Once a source has answered, only a complete copy from a
//! source ends the loading, or the application's decision to continue with a part.

use std::collections::BTreeSet;

use super::Engine;
use super::map_wire::MapMessage;
use super::packets::Transport;
use crate::map_entry::{MapFormat, Writer};
use crate::{NodeId, Time};

/// Time after which a loading replica that has a copy stops waiting for silent members, in seconds.
const SILENCE_TIMEOUT: f64 = 1.0;
/// Time after the opening for which unreachable members keep the map from beginning empty, in seconds.
const UNREACHABLE_WAIT: f64 = 5.0;
/// Time without a reachable source after which the application is notified, in seconds. A copy can congest a narrow line for seconds.
const SOURCE_TIMEOUT: f64 = 20.0;

/// State of a replica that is not loaded yet.
#[derive(Debug, Clone)]
pub(super) struct Loading {
    /// Time of the opening, or of the join if that is later.
    since: Time,
    sources: BTreeSet<Writer>,
    /// Latest time at which a source was reachable.
    source_seen_at: Time,
    /// Whether the replica has had all entries of a source.
    has_copy: bool,
}

impl Loading {
    pub(super) fn new(now: Time) -> Self {
        Self { since: now, sources: BTreeSet::new(), source_seen_at: now, has_copy: false }
    }

    /// Return whether further repairs would only prolong the loading, because the roots of a busy map can differ at any time.
    pub(super) fn is_overdue(&self, now: Time) -> bool {
        self.has_copy && now.since(self.since) >= SILENCE_TIMEOUT
    }
}

impl Engine {
    /// Iterate over the reachable sources of a replica that is loading.
    pub(super) fn map_sources(&self) -> impl Iterator<Item = NodeId> {
        let sources = self.map.loading.iter().flat_map(|loading| &loading.sources);
        sources.filter(|source| self.is_living_writer(**source)).map(|(id, _)| *id)
    }

    /// Decide whether the sender of a loaded header is a source. `is_new`: the sender has sent no earlier header.
    ///
    /// A holder that has loaded later may have begun empty after the loss of the sources, unless a source is heard from afterwards.
    pub(super) fn record_map_source(&mut self, sender: Writer, is_new: bool) {
        let Some(loading) = self.map.loading.as_ref().filter(|loading| !loading.has_copy) else { return };
        let sources = if loading.sources.contains(&sender) {
            self.map.peers.iter().filter(|(_, peer)| peer.is_loaded).map(|(id, peer)| (*id, peer.epoch)).collect()
        } else if loading.sources.is_empty() || (is_new && self.map_sources().next().is_some()) {
            vec![sender]
        } else {
            return;
        };
        if let Some(loading) = &mut self.map.loading {
            loading.sources.extend(sources);
            loading.source_seen_at = self.clock.now;
        }
    }

    /// Record that the replica has had all entries of a loaded holder.
    pub(super) fn record_map_copy(&mut self, holder: &NodeId) {
        let Some(epoch) = self.map_peer(holder).map(|peer| peer.epoch) else { return };
        let knows_leases = |id: &NodeId| self.map_format(id) == MapFormat::Leases;
        let is_whole = knows_leases(holder) || !self.map_sources().any(|id| knows_leases(&id));
        if let Some(loading) = &mut self.map.loading {
            loading.has_copy |= is_whole && loading.sources.contains(&(*holder, epoch));
        }
    }

    /// End the loading once the replica has a copy, or no member can have one. Notify the application if the sources are lost.
    pub(super) fn check_map_loaded(&mut self) {
        let (now, has_source, awaits_join) = (self.clock.now, self.map_sources().next().is_some(), self.awaits_join());
        let Some(loading) = &mut self.map.loading else { return };
        if awaits_join {
            loading.since = now;
        }
        if has_source {
            loading.source_seen_at = now;
        }
        let (has_copy, has_met_source) = (loading.has_copy, !loading.sources.is_empty());
        let (waited, absence) = (now.since(loading.since), now.since(loading.source_seen_at));
        // A copy can precede the join, and then lacks the ephemeral entries of the members that this node does not know yet.
        let have_all_answered = !awaits_join && self.possible_holders().next().is_none();
        let is_loaded = if has_copy {
            self.map.repairs.is_idle() && (have_all_answered || waited >= SILENCE_TIMEOUT)
        } else if has_met_source {
            let mut replica = self.replica();
            let is_accepted = replica.is_loaded();
            replica.set_lost_source(!is_accepted && absence >= SOURCE_TIMEOUT);
            is_accepted
        } else {
            let has_joined = !self.is_shut_out() && !self.awaits_former_cluster();
            let is_waiting = waited < UNREACHABLE_WAIT && self.peers.ids().iter().any(|id| self.map_peer(id).is_none());
            has_joined && have_all_answered && !is_waiting
        };
        if is_loaded {
            self.map.loading = None;
            self.replica().finish_loading();
            for id in self.living_holders() {
                self.send_map(&id, &MapMessage::Receipt, Transport::Udp); // a flush waits for a holder that is loading
            }
        }
    }
}
