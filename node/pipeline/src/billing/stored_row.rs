//! The JSON of a [`Row`] in a job's task: an object with named fields, which every release with jobs can parse.
//! `Row`'s own encoding is made for formats without names, and would be an array here.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Row, Savings, Usage};

#[derive(Serialize, Deserialize)]
#[serde(remote = "Row")]
struct NamedFields {
    requests: u64,
    estimated_requests: u64,
    usage: Usage,
    estimated_usage: Usage,
    unknown_requests: u64,
    unknown_usage: Usage,
    cost_nano_usd: Amount,
    prices: u32,
    /// The response cache answers no request of a job.
    #[serde(skip)]
    saved: Savings,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    Object(#[serde(with = "NamedFields")] Row),
    /// Early builds of data format 10 stored this.
    Array(Row),
}

pub(super) fn serialize<S: Serializer>(row: &Row, serializer: S) -> Result<S::Ok, S::Error> {
    NamedFields::serialize(row, serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Row, D::Error> {
    let (Stored::Object(row) | Stored::Array(row)) = Stored::deserialize(deserializer)?;
    Ok(row)
}
