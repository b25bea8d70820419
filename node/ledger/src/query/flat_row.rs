//! Converts a row of the live table to the column layout that segments and queries share.

use tollgate_crds::ConsumerTable;
use tollgate_ratelimit::quota_state::rows::{Column, ColumnValues, Entry};

use super::is_provisional;
use crate::counters::{Counters, PROVISIONAL, REQUESTS};

/// The current consumers by name. They supply the organization, team and user of rows recorded without them.
#[derive(Debug, Default)]
pub struct Consumers(ConsumerTable);

/// A row in the column layout of a segment.
#[derive(Clone, Debug)]
pub(crate) struct FlatRow<'a> {
    pub(crate) texts: ColumnValues<'a>,
    /// The start (inclusive) and end (exclusive), in hours since the Unix epoch.
    pub(crate) hours: (u32, u32),
    pub(crate) counters: Counters,
}

impl Consumers {
    /// Indexes the consumers of a configuration.
    pub fn new(all: &ConsumerTable) -> Self {
        Self(all.clone())
    }

    pub(crate) fn flatten<'a>(&'a self, entry: &'a Entry) -> FlatRow<'a> {
        let mut texts = entry.values();
        // Only rows recorded without the detailed columns have no route.
        if texts[Column::Route as usize].is_empty()
            && let Some(known) = self.0.by_name(texts[Column::Consumer as usize])
        {
            for (column, value) in [
                (Column::Organization, &known.organization),
                (Column::Team, &known.team),
                (Column::User, &known.user),
            ] {
                texts[column as usize] = value.as_deref().unwrap_or_default();
            }
        }
        let mut counters = Counters::from_row(&entry.row, &entry.change);
        if is_provisional(texts[Column::Tags as usize]) {
            counters.0[PROVISIONAL] = counters.0[REQUESTS];
        }
        FlatRow { texts, hours: (entry.term.first_hour, entry.term.end_hour()), counters }
    }
}
