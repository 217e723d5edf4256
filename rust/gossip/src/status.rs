//! Status of a member, and the order that decides between conflicting reports about it.

use std::fmt;
use std::str::FromStr;

use crate::Error;

/// Highest incarnation number; the other three bits hold the status. A member at this number cannot be accused, as it could not refute.
pub const MAX_INCARNATION: u64 = (1 << 61) - 1;

/// Status of a member. Within one incarnation, a later variant overrides an earlier one.
///
/// Suspect, dead and left are from SWIM (2002, §4.2). An unreachable member is confirmed by a quorum, but keeps its sessions.
/// Administrators ban members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Status {
    /// The member answers probes.
    Alive = 0,
    /// A probe of the member has failed, but no quorum has confirmed the failure yet.
    Suspect = 1,
    /// A quorum of members has confirmed that the member does not answer probes, so routes avoid it.
    Unreachable = 2,
    /// The member has been unreachable for too long.
    Dead = 3,
    /// The member has left the cluster by itself.
    Left = 4,
    /// An administrator has banned the member.
    Banned = 5,
}

impl Status {
    /// All statuses in order of precedence.
    pub const ALL: [Self; 6] = [Self::Alive, Self::Suspect, Self::Unreachable, Self::Dead, Self::Left, Self::Banned];

    /// Return the name used in Python and in logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Unreachable => "unreachable",
            Self::Dead => "dead",
            Self::Left => "left",
            Self::Banned => "banned",
        }
    }
}

impl FromStr for Status {
    type Err = Error;

    #[inline]
    fn from_str(word: &str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|status| status.as_str() == word).ok_or(Error::Status)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Incarnation and status as one number, `incarnation << 3 | status`. Of two statements about a node, the greater value takes
/// precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VersionedStatus(u64);

impl VersionedStatus {
    /// Combine `status` and `incarnation`. Fails if the incarnation is too high.
    pub fn new(incarnation: u64, status: Status) -> Result<Self, Error> {
        let last = match status {
            Status::Alive | Status::Banned => MAX_INCARNATION,
            Status::Suspect | Status::Unreachable | Status::Dead | Status::Left => MAX_INCARNATION - 1,
        };
        if incarnation > last {
            return Err(Error::Incarnation);
        }
        Ok(Self(incarnation << 3 | status as u64))
    }

    /// Decode the number that [`Self::bits`] returns. Fails for an unknown status, or an incarnation that is too high.
    pub fn from_bits(bits: u64) -> Result<Self, Error> {
        let status = Status::ALL.get((bits & 7) as usize).ok_or(Error::Status)?;
        Self::new(bits >> 3, *status)
    }

    /// Return incarnation and status packed into one number, for comparison and encoding.
    pub fn bits(self) -> u64 {
        self.0
    }

    /// Return the incarnation, which increases when the node refutes an accusation.
    pub fn incarnation(self) -> u64 {
        self.0 >> 3
    }

    /// Return the status.
    pub fn status(self) -> Status {
        Status::ALL[(self.0 & 7) as usize]
    }

    /// Return the status that a running node adopts when it receives `self` as a report about itself: alive at the next incarnation if the
    /// report is suspect, unreachable, dead or left (SWIM §4.2).
    pub fn refuted(self) -> Self {
        match self.status() {
            Status::Alive | Status::Banned => self,
            // below MAX_INCARNATION, as `new` has checked
            Status::Suspect | Status::Unreachable | Status::Dead | Status::Left => Self((self.incarnation() + 1) << 3),
        }
    }

    /// Return the status that a node that has left adopts when it receives `self` as a report about itself: left at the same incarnation,
    /// unless the report is a ban.
    pub fn departed(self) -> Self {
        Self::new(self.incarnation(), Status::Left).map_or(self, |left| self.max(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_higher_incarnation_takes_precedence_over_status_rank() {
        let dead = VersionedStatus::new(4, Status::Dead).unwrap();
        let alive = VersionedStatus::new(5, Status::Alive).unwrap();
        assert!(alive > dead);
        assert!(dead > VersionedStatus::new(4, Status::Suspect).unwrap());
    }

    #[test]
    fn member_status_encoding_round_trips_and_unknown_statuses_are_rejected() {
        for status in Status::ALL {
            let precedence = VersionedStatus::new(MAX_INCARNATION - 1, status).unwrap();
            assert_eq!(VersionedStatus::from_bits(precedence.bits()), Ok(precedence));
            assert_eq!(status.as_str().parse(), Ok(status));
        }
        assert_eq!(VersionedStatus::from_bits(6), Err(Error::Status));
        assert_eq!(VersionedStatus::from_bits(7), Err(Error::Status));
        assert_eq!(VersionedStatus::new(MAX_INCARNATION + 1, Status::Alive), Err(Error::Incarnation));
    }

    #[test]
    fn failure_reports_about_a_member_at_the_maximum_incarnation_are_rejected() {
        for status in [Status::Suspect, Status::Unreachable, Status::Dead, Status::Left] {
            assert_eq!(VersionedStatus::new(MAX_INCARNATION, status), Err(Error::Incarnation));
            let last = VersionedStatus::new(MAX_INCARNATION - 1, status).unwrap();
            assert!(last.refuted() > last);
        }
        let last = VersionedStatus::new(MAX_INCARNATION, Status::Alive).unwrap();
        assert_eq!((last.refuted(), last.departed()), (last, last));
    }
}
