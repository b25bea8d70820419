//! The columns of a row. Batches, journals and snapshots store three strings per row. Additional columns are appended
//! to the first and third, so that rows without them stay readable.
//!
//! ```text
//! consumer ␟ key ␟ user ␟ end user ␟ organization ␟ team  |  model  |  backend ␟ served model ␟ route ␟ region ␟ tags
//! ```

use super::{RowKey, Rows};

/// Separates columns that share a string. No value may contain it.
pub(super) const SEPARATOR: char = '\u{1f}';
/// A longer value is recorded as [`Rows::OTHER`].
const MAX_VALUE_BYTES: usize = 256;
/// The same limit for all tags of a row together.
const MAX_TAGS_BYTES: usize = 1_000;

/// A text column of the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    /// The consumer, as `namespace/name`.
    Consumer,
    /// The name of the consumer's key.
    Key,
    /// The consumer's user at the time of the request.
    User,
    /// The end user that the consumer acted for.
    EndUser,
    /// The consumer's organization at the time of the request.
    Organization,
    /// The consumer's team at the time of the request.
    Team,
    /// The model that the client requested.
    Model,
    /// The backend that responded, as `namespace/name`.
    Backend,
    /// The model name sent to the backend.
    ServedModel,
    /// The route, as `namespace/name`.
    Route,
    /// The region of the node that served the request.
    Region,
    /// A JSON object whose names and values need no escaping.
    Tags,
}

/// One value per [`Column`], in the order of [`Column::ALL`]. A missing value is empty.
pub type ColumnValues<'a> = [&'a str; Column::ALL.len()];

impl Column {
    /// All columns, in declaration order.
    pub const ALL: [Self; 12] = [
        Self::Consumer,
        Self::Key,
        Self::User,
        Self::EndUser,
        Self::Organization,
        Self::Team,
        Self::Model,
        Self::Backend,
        Self::ServedModel,
        Self::Route,
        Self::Region,
        Self::Tags,
    ];

    /// The column's name in volumes, queries and responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Key => "key",
            Self::User => "user",
            Self::EndUser => "end_user",
            Self::Organization => "organization",
            Self::Team => "team",
            Self::Model => "model",
            Self::Backend => "backend",
            Self::ServedModel => "served_model",
            Self::Route => "route",
            Self::Region => "region",
            Self::Tags => "tags",
        }
    }

    /// Whether the column identifies individual callers, and so may have millions of values.
    pub const fn is_personal(self) -> bool {
        matches!(self, Self::Consumer | Self::Key | Self::User | Self::EndUser)
    }

    /// Whether the column's values have the form `namespace/name`.
    pub const fn has_namespace(self) -> bool {
        matches!(self, Self::Consumer | Self::Backend | Self::Route)
    }
}

impl RowKey {
    /// Builds a key with all columns. Only valid for [archived](Rows::archive) tables.
    pub fn detailed(texts: &ColumnValues<'_>, hour: u32) -> Self {
        let joined = |columns: &[Column]| {
            let mut all = String::with_capacity(96);
            for column in columns {
                let max = if *column == Column::Tags { MAX_TAGS_BYTES } else { MAX_VALUE_BYTES };
                let text = texts[*column as usize];
                all.push_str(if text.len() > max || text.contains(SEPARATOR) { Rows::OTHER } else { text });
                all.push(SEPARATOR);
            }
            all.pop();
            all
        };
        let model = Column::Model as usize;
        Self {
            consumer: joined(&Column::ALL[..model]),
            model: texts[model].to_owned(),
            backend: joined(&Column::ALL[model + 1..]),
            hour,
        }
    }
}

/// Splits a row's three strings into columns.
pub(super) fn split([consumer, model, backend]: [&str; 3]) -> ColumnValues<'_> {
    let mut texts = ColumnValues::default();
    let (caller, rest) = texts.split_at_mut(Column::Model as usize);
    rest[0] = model;
    let upstream = rest[1..].iter_mut().zip(backend.split(SEPARATOR));
    for (text, part) in caller.iter_mut().zip(consumer.split(SEPARATOR)).chain(upstream) {
        *text = part;
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_spill_into_other_columns() {
        for column in Column::ALL {
            for odd in ["a\u{1f}b".to_owned(), "x".repeat(1_001)] {
                let mut texts = Column::ALL.map(Column::name);
                texts[column as usize] = &odd;
                let key = RowKey::detailed(&texts, 0);
                if column != Column::Model {
                    texts[column as usize] = Rows::OTHER;
                }
                assert_eq!(split([&key.consumer, &key.model, &key.backend]), texts);
            }
        }
    }

    #[test]
    fn rows_without_details_are_read() {
        assert_eq!(
            split(["a/b\u{1f}k", "m", "a/c"]),
            ["a/b", "k", "", "", "", "", "m", "a/c", "", "", "", ""]
        );
    }
}
