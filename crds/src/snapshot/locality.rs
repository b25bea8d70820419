//! The locality of a node or endpoint, and the distance between two localities.

use std::collections::BTreeMap;

/// Kubernetes' well-known labels.
const REGION: &str = "topology.kubernetes.io/region";
const ZONE: &str = "topology.kubernetes.io/zone";

/// A region and a zone. Each is empty if unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locality {
    /// The region, comparable with a node's `--region`.
    pub region: String,
    /// The zone, comparable with a node's `--zone`.
    pub zone: String,
}

/// The distance between two localities, ordered from nearest to farthest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Distance {
    /// In the same zone.
    Zone,
    /// In the same region.
    Region,
    /// In another region, or unknown.
    #[default]
    Far,
}

impl Locality {
    /// Fills empty fields from the well-known topology labels.
    pub(crate) fn or_from_labels(self, labels: &BTreeMap<String, String>) -> Self {
        let or = |own: String, label| {
            if own.is_empty() { labels.get(label).cloned().unwrap_or_default() } else { own }
        };
        Self { region: or(self.region, REGION), zone: or(self.zone, ZONE) }
    }

    /// Returns the distance to `other`. Zones with the same name in different regions are different zones.
    pub fn distance(&self, other: &Self) -> Distance {
        let are_regions_known = !self.region.is_empty() && !other.region.is_empty();
        if are_regions_known && self.region != other.region {
            return Distance::Far;
        }

        if !self.zone.is_empty() && self.zone == other.zone {
            Distance::Zone
        } else if are_regions_known {
            Distance::Region
        } else {
            Distance::Far
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Distance::{Far, Region, Zone};
    use super::*;

    #[test]
    fn distance_uses_only_fields_set_on_both_sides() {
        let at = |region: &str, zone: &str| Locality { region: region.to_owned(), zone: zone.to_owned() };
        let rows = [
            ("eu", "a", Zone),
            ("", "a", Zone),
            ("eu", "b", Region),
            ("eu", "", Region),
            ("us", "a", Far),
            ("", "", Far),
        ];
        for (region, zone, distance) in rows {
            assert_eq!(at("eu", "a").distance(&at(region, zone)), distance, "{region} {zone}");
        }
        assert_eq!(at("", "").distance(&at("", "")), Far);
    }
}
