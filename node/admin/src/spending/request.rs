//! Parses the query parameters of `/v1/ledger`.

use jiff::ZonedDateTime;
use tollgate_ledger::query::{Field, Filter, Period, Query, time};
use tollgate_ratelimit::quota_state::rows::Column;

use crate::params::{self, ParamError, Parameter, Values, pairs};

const DEFAULT_GROUP_BY: &str = "consumer,model,backend,day";
/// The maximum number of filters and group-by fields combined.
const MAX_FIELDS: usize = 32;
const PERIODS: [(&str, Period); 3] = [("hour", Period::Hour), ("day", Period::Day), ("month", Period::Month)];

#[derive(Debug, Default)]
pub(super) struct LedgerRequest {
    pub(super) query: Query,
    pub(super) format: Format,
    /// Whether to read the local replica immediately, without catching up with the leader.
    pub(super) reads_replica: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Format {
    #[default]
    Json,
    Csv,
    Focus,
}

/// Why the parameters are not a ledger query.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error(transparent)]
    Parameter(#[from] ParamError),
    #[error("group_by: {0}")]
    GroupBy(#[source] ParamError),
    #[error("expected at most {MAX_FIELDS} filters and groups")]
    TooManyFields,
    #[error("{name}: expected a full hour, because the ledger has hourly rows; got `{value}`")]
    PartialHour { name: String, value: String },
}

pub(crate) fn parameters() -> Vec<Parameter> {
    let others = [
        Parameter::new("tag:", Values::Prefixed, "Filter by tags, as `tag:NAME=PATTERN`."),
        params::SINCE,
        params::UNTIL,
        params::TIME_ZONE,
        Parameter::new(
            "group_by",
            Values::Text,
            "Comma-separated filter fields, and `hour`, `day` or `month`.",
        ),
        Parameter::new("top", Values::PositiveInteger, "Return only this number of the largest rows."),
        Parameter::new("partial", Values::Boolean, "Respond even if this node lacks some segments."),
        Parameter::new(
            "format",
            Values::OneOf(&["json", "csv", "focus"]),
            "The response format. `focus` is CSV with fixed columns, by UTC day or hour.",
        ),
        Parameter::new(
            "freshness",
            Values::OneOf(&["current", "replica"]),
            "`replica` reads this node's copy without contacting the leader.",
        ),
    ];
    Column::ALL.into_iter().map(|column| params::filter(column.name())).chain(others).collect()
}

pub(super) fn parse(query: Option<&str>) -> Result<LedgerRequest, RequestError> {
    let pairs = pairs(query);
    let now = params::now(&pairs)?;
    let mut request = LedgerRequest::default();
    let query = &mut request.query;
    group(query, DEFAULT_GROUP_BY)?;
    let (mut since, mut until) = query.hours;

    for (name, value) in &pairs {
        // Parses a parameter that has two possible values. The second one means `true`.
        let either = |no: &str, yes: &str| {
            if value == no || value == yes {
                Ok(value == yes)
            } else {
                Err(ParamError::invalid_value(name, value, format!("{no} or {yes}")))
            }
        };
        match name.as_str() {
            "since" => since = hour(name, value, &now)?,
            "until" => until = hour(name, value, &now)?,
            "time_zone" => query.zone = now.time_zone().clone(),
            "group_by" => group(query, value)?,
            "top" => query.top = Some(params::count(name, value)?),
            "partial" => query.allow_partial = either("false", "true")?,
            "format" => {
                request.format = match value.as_str() {
                    "json" => Format::Json,
                    "csv" => Format::Csv,
                    "focus" => Format::Focus,
                    _ => return Err(ParamError::invalid_value(name, value, "json, csv or focus").into()),
                };
            }
            "freshness" => request.reads_replica = either("current", "replica")?,
            _ => {
                let field =
                    field(name, "since, until, time_zone, group_by, top, partial, format or freshness")?;
                query.filters.push(Filter { field, pattern: params::pattern(name, value)? });
            }
        }
    }
    query.hours = (since, until);

    if query.filters.len() + query.group_by.len() > MAX_FIELDS {
        return Err(RequestError::TooManyFields);
    }
    if request.format == Format::Focus {
        super::focus::prepare(query);
    }
    Ok(request)
}

/// Parses the name of a ledger column or tag. `others` lists the other names that are valid here, for the error.
fn field(name: &str, others: &str) -> Result<Field, ParamError> {
    Field::parse(name).ok_or_else(|| {
        let columns = Column::ALL.map(Column::name).join(", ");
        ParamError::unknown_name(name, format!("{columns}, tag:NAME, {others}"))
    })
}

/// What a report can be grouped by, except for tags.
pub fn grouping_names() -> Vec<&'static str> {
    Column::ALL.map(Column::name).into_iter().chain(PERIODS.map(|(name, _)| name)).collect()
}

/// Sets the fields and the period of a query from the value of `group_by`.
fn group(query: &mut Query, names: &str) -> Result<(), RequestError> {
    let mut fields = Vec::new();
    let mut periods = Vec::new();
    for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        match PERIODS.iter().find(|(known, _)| *known == name) {
            Some((_, period)) => periods.push(*period),
            None => fields.push(field(name, "hour, day or month").map_err(RequestError::GroupBy)?),
        }
    }
    // Key names are unique only within a consumer.
    if fields.contains(&Field::Column(Column::Key)) {
        fields.push(Field::Column(Column::Consumer));
    }
    // The organization and the team come first.
    fields
        .sort_by_key(|field| (!matches!(field.column(), Column::Organization | Column::Team), field.clone()));
    fields.dedup();
    query.group_by = fields;
    // If several periods are named, the shortest applies.
    query.period = periods.into_iter().min();
    Ok(())
}

/// Parses a time into a ledger hour, the finest resolution. A relative time such as `2h` is rounded down.
fn hour(name: &str, value: &str, now: &ZonedDateTime) -> Result<u32, RequestError> {
    let at = params::parse_time(name, value, now)?;
    let is_full = |offset_s: i32| (at.as_second() + i64::from(offset_s)) % 3_600 == 0;
    // A full hour in UTC or in the query's time zone is accepted. Any other time of day is an error.
    if is_full(0) || is_full(now.time_zone().to_offset(at).seconds()) {
        Ok(time::hour_from(at))
    } else if value.contains(':') {
        Err(RequestError::PartialHour { name: name.to_owned(), value: value.to_owned() })
    } else {
        // `hour_from` rounds up.
        Ok(time::hour_from(at).saturating_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_parsed_and_invalid_parameters_rejected() {
        let query =
            parse(Some("tag:a=b%2Fc&group_by=key,month,team,day&since=1970-01-03&time_zone=Asia/Tokyo"))
                .unwrap()
                .query;
        assert_eq!(query.filters, [Filter { field: Field::Tag("a".into()), pattern: "b/c".into() }]);
        assert_eq!(query.group_by, [Column::Team, Column::Consumer, Column::Key].map(Field::Column));
        assert_eq!((query.hours, query.period), ((48 - 9, u32::MAX), Some(Period::Day)));
        assert_eq!(parse(Some("since=1970-01-01T13:00Z&until=1970-01-02")).unwrap().query.hours, (13, 24));
        for (query, field) in [
            ("consumr=x", "`consumr`"),
            ("group_by=modle", "`modle`"),
            ("since=soon", "since"),
            ("since=2026-11-23T14:30Z", "14:30"),
            ("since=1969-12-31", "since"),
            ("time_zone=Berlin", "Europe/Berlin"),
            ("top=0", "top"),
            ("format=xml", "format"),
            ("freshness=old", "freshness"),
        ] {
            let error = parse(Some(query)).unwrap_err();
            assert!(error.to_string().contains(field), "{query}: {error}");
        }
    }
}
