//! Compiles `loadBalancer`, `healthCheck` and `retry.perRetry.backOff` of a BackendTrafficPolicy.
//!
//! A policy also holds rate limits, which a mistake in these settings must not take down. They are therefore not part
//! of its schema: an invalid one is ignored, with a warning. Names and defaults are those of Envoy Gateway's
//! `loadbalancer_types.go`, `healthcheck_types.go` and `retry_types.go`.

use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue, Method};
use serde_json::Value;

use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::{ActiveCheck, Algorithm, BackOff, Balancing, HashKey, HealthCheck, HttpCheck};

const DEFAULT_INTERVAL: Duration = Duration::from_secs(3);
/// Every node probes every address, so a shorter interval would flood them.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);
const DEFAULT_UNHEALTHY_THRESHOLD: u32 = 3;
const DEFAULT_HEALTHY_THRESHOLD: u32 = 1;
/// The default of Envoy's `base_interval`.
const DEFAULT_BASE_INTERVAL: Duration = Duration::from_millis(25);
/// The default `maxInterval` is this many times `baseInterval`.
const MAX_INTERVAL_FACTOR: u32 = 10;
const MAX_DURATION: Duration = Duration::from_hours(24);

/// A field of the policy's raw JSON, with its path for warnings. The value of an absent field is `null`.
struct Field<'a> {
    path: String,
    value: &'a Value,
}

/// A field whose value cannot be used.
struct Invalid {
    path: String,
    expected: &'static str,
}

/// Reads `loadBalancer` and `healthCheck`.
pub(super) fn read(loaded: &Loaded, problems: &mut Vec<Problem>) -> Balancing {
    let json = loaded.json();
    let spec = Field { path: "spec".to_owned(), value: &json["spec"] };
    let algorithm = or_warn(spec.at("loadBalancer").optional(algorithm), loaded, problems);
    let check = spec.at("healthCheck");
    let active = or_warn(check.at("active").optional(active_check), loaded, problems);
    let passive = check.at("passive");
    let errors_in_row = or_warn(passive.at("consecutive5XxErrors").optional(Field::count), loaded, problems);
    let base_ejection_time =
        or_warn(passive.at("baseEjectionTime").optional(Field::duration), loaded, problems);
    let health_check = HealthCheck { active, errors_in_row, base_ejection_time };
    Balancing {
        algorithm: algorithm.unwrap_or_default(),
        health_check: (health_check != HealthCheck::default()).then_some(health_check),
        ignores_latency: false,
    }
}

/// Reads `retry.perRetry.backOff`.
pub(super) fn back_off(loaded: &Loaded, problems: &mut Vec<Problem>) -> Option<BackOff> {
    let json = loaded.json();
    let spec = Field { path: "spec".to_owned(), value: &json["spec"] };
    let back_off = spec.at("retry").at("perRetry").at("backOff").optional(|field| {
        let base = field.at("baseInterval").optional(Field::duration)?.unwrap_or(DEFAULT_BASE_INTERVAL);
        let max = field.at("maxInterval").optional(Field::duration)?.unwrap_or(base * MAX_INTERVAL_FACTOR);
        if max < base {
            return Err(field.at("maxInterval").invalid("at least baseInterval"));
        }
        Ok(BackOff { base, max })
    });
    or_warn(back_off, loaded, problems)
}

/// Returns the value that was read. An invalid one is reported as a warning, and counts as absent.
fn or_warn<T>(result: Result<Option<T>, Invalid>, loaded: &Loaded, problems: &mut Vec<Problem>) -> Option<T> {
    result.unwrap_or_else(|Invalid { path, expected }| {
        let ignored = if path.starts_with("spec.healthCheck.active") { "active check" } else { "setting" };
        problems.push(loaded.ignored(&path, format!("{expected} (the {ignored} is ignored)")));
        None
    })
}

fn algorithm(balancer: &Field<'_>) -> Result<Algorithm, Invalid> {
    let kind = balancer.at("type");
    match kind.value.as_str() {
        Some("LeastRequest") => Ok(Algorithm::LeastRequest),
        Some("RoundRobin") => Ok(Algorithm::RoundRobin),
        Some("Random") => Ok(Algorithm::Random),
        Some("ConsistentHash") => hash_key(&balancer.at("consistentHash")).map(Algorithm::ConsistentHash),
        Some(_) | None => Err(kind.invalid("one of LeastRequest, RoundRobin, Random, ConsistentHash")),
    }
}

fn hash_key(hash: &Field<'_>) -> Result<HashKey, Invalid> {
    let name = |field: &Field<'_>| field.at("name").text();
    let header = |field: &Field<'_>| {
        HeaderName::try_from(name(field)?).map_err(|_| field.at("name").invalid("a valid header name"))
    };
    let kind = hash.at("type");
    match kind.value.as_str() {
        Some("SourceIP") => Ok(HashKey::SourceIp),
        Some("Header") => Ok(HashKey::Headers(vec![header(&hash.at("header"))?])),
        Some("Headers") => hash.at("headers").list(header).map(HashKey::Headers),
        Some("Cookie") => name(&hash.at("cookie")).map(HashKey::Cookie),
        Some("QueryParams") => hash.at("queryParams").list(name).map(HashKey::QueryParams),
        Some(_) | None => Err(kind.invalid("one of SourceIP, Header, Headers, Cookie, QueryParams")),
    }
}

fn active_check(check: &Field<'_>) -> Result<ActiveCheck, Invalid> {
    let kind = check.at("type");
    let http = match kind.value.as_str() {
        Some("HTTP") => Some(http_check(&check.at("http"))?),
        Some("TCP") => None,
        Some(_) | None => return Err(kind.invalid("HTTP or TCP")),
    };
    let interval = check.at("interval").optional(Field::duration)?.unwrap_or(DEFAULT_INTERVAL);
    if interval < MIN_INTERVAL {
        return Err(check.at("interval").invalid("at least 100ms"));
    }
    let threshold = |name| check.at(name).optional(Field::count);
    Ok(ActiveCheck {
        http,
        interval,
        timeout: check.at("timeout").optional(Field::duration)?.unwrap_or(DEFAULT_TIMEOUT),
        unhealthy_threshold: threshold("unhealthyThreshold")?.unwrap_or(DEFAULT_UNHEALTHY_THRESHOLD),
        healthy_threshold: threshold("healthyThreshold")?.unwrap_or(DEFAULT_HEALTHY_THRESHOLD),
    })
}

fn http_check(http: &Field<'_>) -> Result<HttpCheck, Invalid> {
    let path = http.at("path").text()?;
    if !path.starts_with('/') || PathAndQuery::try_from(path.as_str()).is_err() {
        return Err(http.at("path").invalid("a path that starts with /"));
    }
    let method = match http.at("method").optional(Field::text)?.as_deref() {
        None | Some("GET") => Method::GET,
        Some("HEAD") => Method::HEAD,
        Some(_) => return Err(http.at("method").invalid("GET or HEAD, which generate no paid tokens")),
    };
    let hostname = http.at("hostname").optional(|field| {
        HeaderValue::from_bytes(field.text()?.as_bytes()).map_err(|_| field.invalid("a host name"))
    })?;
    let status = |field: &Field<'_>| {
        let status = u16::try_from(field.count()?).ok().filter(|status| (100..600).contains(status));
        status.ok_or_else(|| field.invalid("an HTTP status"))
    };
    let statuses = http.at("expectedStatuses").optional(|field| field.list(status))?;
    let text = http.at("expectedResponse").optional(|field| field.at("text").text())?;
    if text.is_some() && method == Method::HEAD {
        return Err(http.at("method").invalid("GET, because expectedResponse needs a body"));
    }
    Ok(HttpCheck { method, path, hostname, statuses: statuses.unwrap_or_else(|| vec![200]), text })
}

impl<'a> Field<'a> {
    fn at(&self, name: &str) -> Field<'a> {
        Field { path: format!("{}.{name}", self.path), value: &self.value[name] }
    }

    /// Reads the field with `read`, or returns `None` if it is absent.
    fn optional<T>(&self, read: impl FnOnce(&Self) -> Result<T, Invalid>) -> Result<Option<T>, Invalid> {
        if self.value.is_null() { Ok(None) } else { read(self).map(Some) }
    }

    fn list<T>(&self, read: impl Fn(&Field<'a>) -> Result<T, Invalid>) -> Result<Vec<T>, Invalid> {
        let items = self.value.as_array().filter(|items| !items.is_empty());
        let items = items.ok_or_else(|| self.invalid("a list that is not empty"))?;
        let item = |(index, value)| read(&Field { path: format!("{}[{index}]", self.path), value });
        items.iter().enumerate().map(item).collect()
    }

    fn text(&self) -> Result<String, Invalid> {
        let text = self.value.as_str().filter(|text| !text.is_empty());
        text.map(str::to_owned).ok_or_else(|| self.invalid("a string that is not empty"))
    }

    fn count(&self) -> Result<u32, Invalid> {
        let count = self.value.as_u64().and_then(|count| u32::try_from(count).ok());
        count.ok_or_else(|| self.invalid("a whole number, without quotes"))
    }

    fn duration(&self) -> Result<Duration, Invalid> {
        let signed = self.value.as_str().and_then(|text| text.parse::<jiff::SignedDuration>().ok());
        let duration = signed.and_then(|signed| Duration::try_from(signed).ok());
        let duration = duration.filter(|duration| !duration.is_zero() && *duration <= MAX_DURATION);
        duration.ok_or_else(|| self.invalid("a duration such as 500ms or 3s, above 0 and of at most 24h"))
    }

    fn invalid(&self, expected: &'static str) -> Invalid {
        Invalid { path: self.path.clone(), expected }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::Severity;

    /// The settings of a policy with these fields, and the fields that are warned of.
    fn compile(fields: &str) -> (Balancing, Option<BackOff>, Vec<String>) {
        let text = format!("kind: BackendTrafficPolicy\nmetadata: {{name: a}}\nspec: {{{fields}}}");
        let (loaded, mut problems) = crate::parse("a.yaml", &text, &|_| None);
        let balancing = read(&loaded[0], &mut problems);
        let back_off = back_off(&loaded[0], &mut problems);
        assert!(problems.iter().all(|problem| problem.severity == Severity::Ignored), "{problems:?}");
        (balancing, back_off, problems.into_iter().map(|problem| problem.field).collect())
    }

    #[test]
    fn defaults_are_those_of_envoy_gateway() {
        let fields = "retry: {perRetry: {backOff: {baseInterval: 1m30s}}}, healthCheck: {active: {type: HTTP, http: {path: /up}}}";
        let (balancing, back_off, warnings) = compile(fields);
        assert_eq!(back_off, Some(BackOff { base: Duration::from_secs(90), max: Duration::from_mins(15) }));
        let active = balancing.health_check.unwrap().active.unwrap();
        assert_eq!([active.interval.as_secs(), active.timeout.as_secs()], [3, 1]);
        assert_eq!([active.unhealthy_threshold, active.healthy_threshold], [3, 1]);
        assert_eq!((active.http.unwrap().statuses, warnings), (vec![200], vec![]));
    }

    #[test]
    fn a_mistake_is_named_and_ignored() {
        #[rustfmt::skip]
        let rows = [
            ("loadBalancer: Random",                                                  "loadBalancer.type"),
            ("loadBalancer: {type: ConsistentHash, consistentHash: {type: Header}}",  "loadBalancer.consistentHash.header.name"),
            ("healthCheck: {active: {type: GRPC}}",                                   "healthCheck.active.type"),
            ("healthCheck: {active: {type: TCP, interval: 1ms}}",                     "healthCheck.active.interval"),
            ("healthCheck: {active: {type: HTTP, http: {path: up}}}",                 "healthCheck.active.http.path"),
            ("healthCheck: {active: {type: HTTP, http: {path: /a, method: POST}}}",   "healthCheck.active.http.method"),
            ("healthCheck: {active: {type: HTTP, http: {path: /a, expectedStatuses: [2]}}}", "healthCheck.active.http.expectedStatuses[0]"),
            ("healthCheck: {active: {type: HTTP, http: {path: /a, method: HEAD, expectedResponse: {text: ok}}}}", "healthCheck.active.http.method"),
            ("healthCheck: {passive: {baseEjectionTime: -3s}}",                       "healthCheck.passive.baseEjectionTime"),
            ("retry: {perRetry: {backOff: {baseInterval: 2}}}",                       "retry.perRetry.backOff.baseInterval"),
            ("retry: {perRetry: {backOff: {baseInterval: 2s, maxInterval: 1s}}}",     "retry.perRetry.backOff.maxInterval"),
        ];
        for (fields, field) in rows {
            assert_eq!(
                compile(fields),
                (Balancing::default(), None, vec![format!("spec.{field}")]),
                "{fields}"
            );
        }
    }
}
