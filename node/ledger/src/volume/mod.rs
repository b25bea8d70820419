//! A volume: rows of the ledger as one Parquet file.
//!
//! Rows are sorted by consumer and stand in small row groups, so that a query for one caller reads one group of each file. A
//! volume's *summary* has the same columns with the callers left empty, and answers all queries that name none.

mod read;
mod write;

use std::collections::HashMap;
use std::sync::Arc;

use tollgate_crds::Consumer;
use tollgate_ratelimit::ledger::rows::{Column, Entry, Texts};

pub(crate) use self::read::scan;
pub use self::write::write;
pub(crate) use self::write::{rollup, summary};
use crate::figures::Figures;

/// The text columns come first, then `start`, `until` and `prices`, then the figures.
const START: usize = Column::ALL.len();
const UNTIL: usize = START + 1;
const FIGURES: usize = START + 3;
const HOUR_MS: i64 = 3_600_000;

/// The consumers of today by their names. They give a team to rows that were booked without one.
#[derive(Debug, Default)]
pub struct Consumers(HashMap<String, Arc<Consumer>>);

/// A row as volumes have it.
#[derive(Clone, Debug)]
pub(crate) struct Flat<'a> {
    pub(crate) texts: Texts<'a>,
    /// Its first hour since 1970, and the first after it.
    pub(crate) hours: (u32, u32),
    pub(crate) figures: Figures,
}

impl Consumers {
    /// Of a configuration.
    pub fn new(all: &[Arc<Consumer>]) -> Self {
        Self(all.iter().map(|one| (one.full_name.clone(), Arc::clone(one))).collect())
    }

    pub(crate) fn flat<'a>(&'a self, entry: &'a Entry) -> Flat<'a> {
        let mut texts = entry.texts();
        // Every row with all columns has a route.
        if texts[Column::Route as usize].is_empty()
            && let Some(known) = self.0.get(texts[Column::Consumer as usize])
        {
            for (column, value) in [
                (Column::Organization, &known.organization),
                (Column::Team, &known.team),
                (Column::User, &known.user),
            ] {
                texts[column as usize] = value.as_deref().unwrap_or_default();
            }
        }
        Flat {
            texts,
            hours: (entry.term.first_hour, entry.term.end_hour()),
            figures: Figures::of(&entry.row, &entry.change),
        }
    }
}
