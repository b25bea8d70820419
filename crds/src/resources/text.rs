//! String types that several kinds share, each with its pattern and length limits.

use std::borrow::Cow;
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde_json::Value;

/// A DNS subdomain, as used for object names.
pub(crate) const DNS_NAME: &str = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";
/// A DNS label, as used for namespace names.
pub(crate) const DNS_LABEL: &str = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";
/// The name of an API key.
pub(crate) const KEY_NAME: &str = r"^[A-Za-z0-9]([-_A-Za-z0-9]*[A-Za-z0-9])?$";
/// A hostname with an optional `*.` prefix.
const HOSTNAME: &str = r"^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";
/// A Gateway API duration (GEP-2257).
const DURATION: &str = r"^([0-9]{1,5}(h|m|s|ms)){1,4}$";
/// A header name (RFC 9110 token).
const HEADER_NAME: &str = r"^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$";

/// Declares a string newtype with its schema, which is the only definition of its format.
macro_rules! text {
    ($(#[$doc:meta])* $name:ident: $schema:tt) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, serde::Serialize)]
        #[serde(transparent)]
        pub(crate) struct $name(pub(crate) String);

        impl JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }
            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }

        impl std::ops::Deref for $name {
            type Target = str;
            fn deref(&self) -> &str {
                &self.0
            }
        }
    };
}

text! {
    /// The name of an object.
    ObjectName: {"type": "string", "minLength": 1, "maxLength": 253}
}
text! {
    /// The name of a namespace.
    Namespace: {"type": "string", "minLength": 1, "maxLength": 63, "pattern": DNS_LABEL}
}
text! {
    /// The name of a section of an object: a listener, a rule, a port.
    SectionName: {"type": "string", "minLength": 1, "maxLength": 253, "pattern": DNS_NAME}
}
text! {
    /// An API group; empty for the core group.
    Group: {"type": "string", "maxLength": 253, "pattern": r"^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"}
}
text! {
    /// A resource kind.
    KindName: {"type": "string", "minLength": 1, "maxLength": 63, "pattern": r"^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$"}
}
text! {
    /// A hostname with an optional wildcard prefix.
    Hostname: {"type": "string", "minLength": 1, "maxLength": 253, "pattern": HOSTNAME}
}
text! {
    /// A host name without a wildcard.
    PreciseHostname: {"type": "string", "minLength": 1, "maxLength": 253, "pattern": DNS_NAME}
}
text! {
    /// The name of an HTTP header.
    HeaderName: {"type": "string", "minLength": 1, "maxLength": 256, "pattern": HEADER_NAME}
}
text! {
    /// A duration, such as `30s` or `1h30m`.
    GatewayDuration: {"type": "string", "pattern": DURATION}
}

text! {
    /// A value that budgets can be split by. It is short enough for a bucket key.
    NameText: {"type": "string", "minLength": 1, "maxLength": 128}
}
text! {
    /// A string in which `*` matches any sequence of characters.
    Pattern: {"type": "string", "minLength": 1, "maxLength": 256}
}
text! {
    /// A date, such as `2026-01-31`.
    DateText: {"type": "string", "pattern": r"^[0-9]{4}-[0-9]{2}-[0-9]{2}$"}
}
text! {
    /// A price without a currency, such as `1.25`. It is a string because floating-point numbers lose precision.
    PriceText: {"type": "string", "minLength": 1, "maxLength": 32, "pattern": r"^[0-9]+(\.[0-9]+)?$"}
}
text! {
    /// An amount, such as `100000`, `10M` or `250.00 USD`. An integer is converted to a string.
    AmountText: {"x-kubernetes-int-or-string": true, "x-kubernetes-validations": [{
        "rule": "string(self) != '' && !string(self).startsWith('-')",
        "message": "must be a non-negative integer or a non-empty string",
    }]}
}
text! {
    /// A day of the month or week, such as `15` or `Wednesday`. An integer is converted to a string.
    DayText: {"x-kubernetes-int-or-string": true, "x-kubernetes-validations": [{
        "rule": "string(self).matches('^([1-9]|[12][0-9]|3[01]|(Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day)$')",
        "message": "must be a day of the month from 1 to 31, or a weekday name such as Monday",
    }]}
}

text! {
    /// A number of bytes, such as `50Mi`. An integer is converted to a string.
    QuantityText: {"x-kubernetes-int-or-string": true, "x-kubernetes-validations": [{
        "rule": "type(self) == string ? self.matches(r\"^[1-9][0-9]*([EPTGMK]i|[EPTGMk])?$\") : type(self) == int",
        "message": "must be an integer with an optional unit such as Mi or M",
    }]}
}

impl QuantityText {
    /// Returns the number of bytes, or `None` if the quantity is invalid or overflows `u64`.
    pub(crate) fn bytes(&self) -> Option<u64> {
        let digits = self.0.find(|c: char| !c.is_ascii_digit()).unwrap_or(self.0.len());
        let (number, unit) = self.0.split_at(digits);
        let (prefix, base) = match unit.strip_suffix('i') {
            Some(prefix) => (prefix, 1_024_u64),
            None => (unit, 1_000),
        };
        let power = match prefix {
            "" => 0,
            "k" | "K" => 1,
            "M" => 2,
            "G" => 3,
            "T" => 4,
            "P" => 5,
            "E" => 6,
            _ => return None,
        };
        let multiplier = base.checked_pow(power)?;
        number.parse::<u64>().ok()?.checked_mul(multiplier)
    }
}

impl DayText {
    /// Returns the day of the month, or the day of the week with Monday as 1. The schema has validated the format.
    pub(crate) fn number(&self) -> i8 {
        // The names of the weekdays without their ending `day`.
        const WEEK: [&str; 7] = ["Mon", "Tues", "Wednes", "Thurs", "Fri", "Satur", "Sun"];
        match self.0.strip_suffix("day") {
            Some(name) => {
                (1..).zip(WEEK).find(|(_, weekday)| *weekday == name).map_or(1, |(number, _)| number)
            }
            None => self.0.parse().unwrap_or(1),
        }
    }
}

impl GatewayDuration {
    /// Converts to a `Duration`. Cannot fail, because the schema has validated the format.
    pub(crate) fn to_duration(&self) -> Duration {
        let mut total_ms: u64 = 0;
        let mut rest = self.0.as_str();
        // Each round reads one count and its unit, such as the `1h` of `1h30m`.
        while let Some(unit_start) = rest.find(|c: char| !c.is_ascii_digit()) {
            let count: u64 = rest[..unit_start].parse().unwrap_or(0);
            let unit_end = rest[unit_start..]
                .find(|c: char| c.is_ascii_digit())
                .map_or(rest.len(), |at| unit_start + at);
            total_ms += count * unit_ms(&rest[unit_start..unit_end]);
            rest = &rest[unit_end..];
        }
        Duration::from_millis(total_ms)
    }
}

fn unit_ms(unit: &str) -> u64 {
    match unit {
        "h" => 3_600_000,
        "m" => 60_000,
        "s" => 1_000,
        _ => 1,
    }
}

/// A value defined by another project, which is neither parsed nor validated.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(transparent)]
pub(crate) struct Untyped(pub(crate) Value);

impl JsonSchema for Untyped {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "Untyped".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"x-kubernetes-preserve-unknown-fields": true})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_read() {
        let rows = [
            ("32768", Some(32_768)),
            ("50Mi", Some(50 << 20)),
            ("1k", Some(1_000)),
            ("1Ki", Some(1_024)),
            ("2M", Some(2_000_000)),
            ("1Gi", Some(1 << 30)),
            ("3E", Some(3_000_000_000_000_000_000)),
            ("20Ei", None),
            ("1m", None), // A thousandth of one.
            ("", None),
            ("-1", None),
            ("1Q", None),
        ];
        for (text, want) in rows {
            assert_eq!(QuantityText(text.into()).bytes(), want, "{text}");
        }
    }

    #[test]
    fn durations_are_read() {
        let rows = [
            ("60s", 60_000),
            ("0s", 0),
            ("1h30m", 5_400_000),
            ("1m500ms", 60_500),
            ("99999h", 359_996_400_000),
        ];
        for (text, want) in rows {
            assert_eq!(GatewayDuration(text.into()).to_duration(), Duration::from_millis(want), "{text}");
        }
    }
}
