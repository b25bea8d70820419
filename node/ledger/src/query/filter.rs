//! The fields that queries filter and group by, and pattern matching on their values.

use std::fmt;

use tollgate_ratelimit::quota_state::rows::{Column, PROVISIONAL_TAG};
use tollgate_ratelimit::selector::{matches, matches_name};

/// A column, or one tag.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    /// A whole column.
    Column(Column),
    /// The tag with this name.
    Tag(String),
}

/// Selects rows whose field matches a pattern. `*` matches any text, and the namespace may be omitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// The field to match.
    pub field: Field,
    /// An empty pattern matches rows that have no value.
    pub pattern: String,
}

/// Whether a row with these tags was charged a fallback price.
pub(crate) fn is_provisional(tags: &str) -> bool {
    let (name, value) = PROVISIONAL_TAG;
    tag_value(tags, name) == value
}

/// Finds a value in a JSON object of tags, such as `{"project":"a"}`. It is empty if the tag is missing.
fn tag_value<'a>(tags: &'a str, name: &str) -> &'a str {
    // Tag names and values never contain quotes, so every second piece between quotes is a name or a value.
    let mut quoted = tags.split('"').skip(1).step_by(2);
    let mut pairs = std::iter::from_fn(|| quoted.next().zip(quoted.next()));
    pairs.find(|(known, _)| *known == name).map_or("", |(_, value)| value)
}

impl Field {
    /// Parses a field name such as `team`, `served-model` or `tag:project`.
    pub fn parse(name: &str) -> Option<Self> {
        if let Some(tag) = name.strip_prefix("tag:") {
            return (!tag.is_empty()).then(|| Self::Tag(tag.to_owned()));
        }
        let name = name.to_ascii_lowercase().replace('-', "_").replace("organisation", "organization");
        Column::ALL.into_iter().find(|column| column.name() == name).map(Self::Column)
    }

    /// The column that stores this field.
    pub const fn column(&self) -> Column {
        match self {
            Self::Column(column) => *column,
            Self::Tag(_) => Column::Tags,
        }
    }

    /// Extracts this field's value from the text of its column.
    pub(crate) fn value<'a>(&self, text: &'a str) -> &'a str {
        match self {
            Self::Column(Column::Tags) if text == "{}" => "",
            Self::Column(_) => text,
            Self::Tag(name) => tag_value(text, name),
        }
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Column(column) => f.write_str(column.name()),
            Self::Tag(name) => write!(f, "tag:{name}"),
        }
    }
}

impl Filter {
    /// Whether a row with this column text matches.
    pub fn matches(&self, text: &str) -> bool {
        let value = self.field.value(text);
        if self.field.column().has_namespace() {
            matches_name(&self.pattern, value)
        } else {
            matches(&self.pattern, value)
        }
    }

    /// Returns the pattern if it can match only one column value.
    pub(crate) fn exact(&self) -> Option<&str> {
        let column = self.field.column();
        (column != Column::Tags && !column.has_namespace() && !self.pattern.contains('*'))
            .then_some(&self.pattern)
    }

    /// False only if no text between `min` and `max` can match.
    pub(crate) fn may_match_range(&self, (min, max): (&[u8], &[u8])) -> bool {
        let column = self.field.column();
        if column == Column::Tags {
            return true;
        }
        // Every match starts with the text before the first `*`.
        let prefix = self.pattern.split('*').next().unwrap_or_default().as_bytes();
        let may_contain_prefix =
            |min: &[u8], max: &[u8]| prefix <= max && (min <= prefix || min.starts_with(prefix));
        if may_contain_prefix(min, max) {
            return true;
        }
        if !column.has_namespace() {
            return false;
        }

        // The pattern may omit the namespace. If both bounds have the same one, compare without it. A range over
        // several namespaces may contain any name.
        let namespace = min.iter().position(|byte| *byte == b'/').map(|slash| &min[..=slash]);
        match namespace {
            Some(namespace) if max.starts_with(namespace) => {
                may_contain_prefix(&min[namespace.len()..], &max[namespace.len()..])
            }
            Some(_) | None => true,
        }
    }
}
