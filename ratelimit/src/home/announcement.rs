//! The text in which a node gossips its demand for small limits: `BUCKET:REQUESTS:VOTE` for each, in hexadecimal and
//! separated by spaces. The vote may be empty.

use std::fmt::Write as _;

use crate::budget::BucketName;
use crate::quota_state::command::NodeId;

/// The max length of an announcement.
pub const MAX_ANNOUNCEMENT_BYTES: usize = 320;
/// The max buckets in an announcement.
pub(super) const MAX_ANNOUNCED: usize = 20;

/// Stands for a bucket, whose key may be long or personal. Two buckets with the same hash only have the same home.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BucketHash(pub(super) u32);

/// One node's demand for one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Demand {
    pub(super) bucket: BucketHash,
    /// The requests in ten seconds.
    pub(super) requests: u64,
    /// The home that the node has chosen.
    pub(super) vote: Option<NodeId>,
}

impl BucketHash {
    pub(super) fn of(bucket: &BucketName) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&bucket.budget.0.to_le_bytes());
        hasher.update(bucket.key.0.as_bytes());
        Self(hasher.finalize())
    }
}

/// Encodes the first demands, as many as fit.
pub(super) fn encode(demands: &[Demand]) -> String {
    let mut text = String::new();
    for Demand { bucket, requests, vote } in demands {
        let before = text.len();
        let vote = vote.map_or_default(|node| format!("{:x}", node.0));
        write!(text, "{:x}:{requests:x}:{vote} ", bucket.0).expect("a string takes any text");
        if text.len() > MAX_ANNOUNCEMENT_BYTES {
            text.truncate(before);
            break;
        }
    }
    text
}

/// Decodes an announcement, and skips its malformed entries.
pub(super) fn decode(text: &str) -> impl Iterator<Item = Demand> {
    text.split(' ').take(MAX_ANNOUNCED).filter_map(decode_entry)
}

fn decode_entry(entry: &str) -> Option<Demand> {
    let mut fields = entry.split(':');
    let bucket = BucketHash(u32::from_str_radix(fields.next()?, 16).ok()?);
    let requests = u64::from_str_radix(fields.next()?, 16).ok()?;
    let vote = u64::from_str_radix(fields.next()?, 16).ok().map(NodeId);
    Some(Demand { bucket, requests, vote })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_rng::TestRng;

    fn random_demand(rng: &mut TestRng) -> Demand {
        let bucket = BucketHash(u32::try_from(rng.below(1 << 32)).unwrap());
        let requests = rng.below(u64::MAX) >> rng.below(64);
        let vote = (rng.below(2) == 0).then(|| NodeId(rng.below(u64::MAX) >> rng.below(64)));
        Demand { bucket, requests, vote }
    }

    #[test]
    fn the_demands_that_fit_are_decoded_unchanged() {
        for seed in 0..500 {
            let mut rng = TestRng(seed);
            let demands: Vec<_> = (0..=rng.below(20)).map(|_| random_demand(&mut rng)).collect();
            let text = encode(&demands);
            let decoded: Vec<_> = decode(&text).collect();
            assert!(text.len() <= MAX_ANNOUNCEMENT_BYTES, "seed {seed}");
            assert!(demands.starts_with(&decoded), "seed {seed}");
            assert!(decoded.len() >= demands.len().min(7), "seed {seed}");
        }
    }

    #[test]
    fn a_malformed_entry_leaves_the_others_intact() {
        for seed in 0..500 {
            let mut rng = TestRng(seed);
            let demand = random_demand(&mut rng);
            let pieces = [":", "f", "0", "-", "é", "ffffffffffffffffff", "\n"];
            let junk: String =
                (0..rng.below(8)).map(|_| pieces[usize::try_from(rng.below(7)).unwrap()]).collect();
            assert_eq!(decode(&format!("{junk} {}", encode(&[demand]))).last(), Some(demand), "seed {seed}");
        }
    }
}
