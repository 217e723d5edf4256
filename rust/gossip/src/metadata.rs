//! The region and the zone of a node.

use crate::Error;
use crate::record::read_u64;

/// Region and availability zone of a node. An empty name stands for an unknown region or zone.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct NodeMetadata {
    region: String,
    zone: String,
}

impl NodeMetadata {
    /// Maximum length of a region or zone name in bytes. Cloud providers stay below 32.
    pub const MAX_NAME: usize = 64;

    /// Create a node's location from its region and zone. Fails if a name is too long or contains control characters.
    pub fn new(region: impl Into<String>, zone: impl Into<String>) -> Result<Self, Error> {
        let (region, zone) = (region.into(), zone.into());
        for (what, name) in [("region", &region), ("zone", &zone)] {
            if name.len() > Self::MAX_NAME || name.chars().any(char::is_control) {
                return Err(Error::Text { what, max: Self::MAX_NAME });
            }
        }
        Ok(Self { region, zone })
    }

    /// Return the region, for example `eu-west`.
    pub fn region(&self) -> &str {
        &self.region
    }

    /// Return the zone within the region. Nodes in one zone tend to fail together.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// Return a hash of region and zone, or zero if both are unknown.
    pub(crate) fn zone_hash(&self) -> u64 {
        if self.zone.is_empty() && self.region.is_empty() {
            return 0;
        }
        let mut hasher = blake3::Hasher::new();
        hasher.update(self.region.as_bytes()).update(&[0]).update(self.zone.as_bytes());
        read_u64(hasher.finalize().as_bytes(), 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlong_or_malformed_region_and_zone_names_are_rejected() {
        assert!(NodeMetadata::new("r".repeat(64), "").is_ok());
        assert!(NodeMetadata::new("r".repeat(65), "").is_err());
        assert!(NodeMetadata::new("eu", "a\n").is_err());
    }

    #[test]
    fn the_zone_hash_depends_on_region_and_zone() {
        let zone_hash = |region: &str, zone: &str| NodeMetadata::new(region, zone).expect("short names").zone_hash();
        assert_eq!(zone_hash("", ""), 0);
        assert_ne!(zone_hash("eu", "a"), zone_hash("eu", "b"));
        assert_ne!(zone_hash("eu", "a"), zone_hash("us", "a"));
        assert_ne!(zone_hash("eu", ""), zone_hash("", "eu"));
    }
}
