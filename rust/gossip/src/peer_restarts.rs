//! Choice between the encrypted links to a peer's old and new process, while the peer's restart is not confirmed by a valid packet.

/// Encrypted link to a peer's latest epoch (process start). After the peer restarts, the link to its previous process is kept until a
/// packet of the new process has been decrypted.
#[derive(Debug, Clone)]
pub(crate) struct RestartAwareLinks<L> {
    pub(crate) latest: L,
    earlier: Option<Box<L>>,
    /// Whether outgoing packets use the link to the peer's previous process, from before its unconfirmed restart.
    sends_to_earlier: bool,
}

impl<L> RestartAwareLinks<L> {
    pub(crate) fn of(link: L) -> Self {
        Self { latest: link, earlier: None, sends_to_earlier: false }
    }

    /// Add the link to a restarted peer's new epoch. Keep the last link that decrypted a packet as the previous one, and drop any other.
    pub(crate) fn add_later(self, later: L) -> Self {
        let proven = self.earlier.unwrap_or_else(|| Box::new(self.latest));
        Self { latest: later, earlier: Some(proven), sends_to_earlier: false }
    }

    /// Record that a packet was decrypted with the link for which `matches` holds. If that is the link to the peer's latest
    /// process, the restart is confirmed, and the link to the previous process is dropped.
    pub(crate) fn confirm(&mut self, matches: impl Fn(&L) -> bool) {
        if matches(&self.latest) {
            (self.earlier, self.sends_to_earlier) = (None, false);
        }
    }

    /// Choose whether outgoing packets go to the peer's latest or previous process: use the link for which `matches` holds. Return
    /// false if it holds for neither.
    pub(crate) fn select(&mut self, matches: impl Fn(&L) -> bool) -> bool {
        let earlier = !matches(&self.latest);
        if earlier && !self.earlier.as_deref().is_some_and(matches) {
            return false;
        }
        self.sends_to_earlier = earlier;
        true
    }

    /// Return the link to use for outgoing packets.
    pub(crate) fn selected_mut(&mut self) -> &mut L {
        self.earlier.as_deref_mut().filter(|_| self.sends_to_earlier).unwrap_or(&mut self.latest)
    }

    /// Return the link to the peer's latest or previous process for which `matches` holds.
    pub(crate) fn find_mut(&mut self, matches: impl Fn(&L) -> bool) -> Option<&mut L> {
        if matches(&self.latest) {
            Some(&mut self.latest)
        } else {
            self.earlier.as_deref_mut().filter(|link| matches(link))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_session_key_of_a_restarted_peer_is_kept_until_a_packet_decrypts_with_the_new_one() {
        let mut epochs = RestartAwareLinks::of(1).add_later(2);
        assert_eq!((*epochs.selected_mut(), epochs.latest), (2, 2));
        assert!(epochs.select(|epoch| *epoch == 1) && *epochs.selected_mut() == 1);
        epochs.confirm(|epoch| *epoch == 1);
        assert!(epochs.find_mut(|epoch| *epoch == 1).is_some() && *epochs.selected_mut() == 1);
        epochs.confirm(|epoch| *epoch == 2);
        assert!(epochs.find_mut(|epoch| *epoch == 1).is_none() && !epochs.select(|epoch| *epoch == 1));
        assert_eq!(*epochs.selected_mut(), 2);
    }

    #[test]
    fn only_the_confirmed_and_the_latest_unconfirmed_session_key_of_a_restarting_peer_are_kept() {
        let mut epochs = RestartAwareLinks::of(1).add_later(2).add_later(3);
        assert!([1, 3].iter().all(|epoch| epochs.select(|other| other == epoch)));
        assert!(!epochs.select(|epoch| *epoch == 2));
    }
}
