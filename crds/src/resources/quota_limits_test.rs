//! Boundary tests for the limits and validation rules of the consumer, budget, price and policy kinds.

use serde_json::{Value, json};

use super::limits::{check, times};

const HASH: &str = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

#[test]
fn consumers() {
    let key = |fields: Value| json!({"apiKeys": [fields]});
    let keys = |count| json!({"apiKeys": times(count, |n| json!({"name": format!("k{n}"), "hash": HASH}))});
    let reference = json!({"name": "s", "key": "k"});
    #[rustfmt::skip]
    check("Consumer", vec![
        (json!({}),                                                    "", "a name is enough"),
        (key(json!({"name": "k", "hash": HASH})),                      "", "a hash"),
        (key(json!({"name": "k", "secretRef": reference})),            "", "a Secret"),
        (key(json!({"name": "k", "hash": HASH, "secretRef": reference})), "exactly one of secretRef, hash", "not both"),
        (key(json!({"name": "k"})),                                    "exactly one of secretRef, hash", "nor neither"),
        (key(json!({"name": "k", "hash": HASH.to_uppercase()})),       "a string matching", "as sha256sum writes it"),
        (key(json!({"name": "K/1", "hash": HASH})),                    "a name of letters, digits", "names are parts of names"),
        (key(json!({"name": "k", "hash": HASH, "notAfter": "2027"})),  "an RFC 3339 timestamp such as", "incomplete timestamp"),
        (json!({"apiKeys": [{"name": "k", "hash": HASH}, {"name": "k", "hash": HASH}]}), "entries with unique name", "duplicate name"),
        (keys(32),                                                     "", "32 keys"),
        (keys(33),                                                     "at most 32 entries", "33 keys"),
        (json!({"user": ""}),                                          "from 1 to 128 characters", "an empty user is none"),
        (json!({"user": "u".repeat(129)}),                             "from 1 to 128 characters", "keys of buckets are short"),
        (json!({"jwt": {"issuer": "i"}}),                              "spec.jwt.subject", "subject is required"),
        (json!({"email": "a@b"}),                                      "a known field name", "unknown field"),
    ]);
}

#[test]
fn budgets() {
    let with = |name: &str, value: Value| {
        let mut spec = json!({"unit": "requests", "limit": 1, "window": {"every": "day"}});
        spec[name] = value;
        spec
    };
    let header = |name: &str| json!({"headers": [{"name": name, "value": "v"}]});
    #[rustfmt::skip]
    check("Budget", vec![
        (with("limit", json!("10M")),                                  "", "a text"),
        (with("limit", json!(0)),                                      "", "zero"),
        (with("limit", json!(-1)),                                     "spec.limit: a non-negative integer", "negative"),
        (with("limit", json!(1.5)),                                    "spec.limit: a non-negative integer", "fraction"),
        (with("limit", json!("")),                                     "spec.limit: a non-negative integer", "an empty text"),
        (with("window", json!({})),                                    "exactly one of every, rolling, lifetime", "no window"),
        (with("window", json!({"lifetime": true})),                    "", "for ever"),
        (with("window", json!({"lifetime": false})),                   "lifetime must be true if set", "false defines no window"),
        (with("window", json!({"lifetime": true, "every": "day"})),    "exactly one of", "two windows"),
        (with("window", json!({"rolling": "1m", "burst": "1k"})),      "", "a rate"),
        (with("window", json!({"every": "day", "burst": 1})),          "burst requires the field 'rolling'", "a calendar has no burst"),
        (with("window", json!({"rolling": "1m", "timeZone": "UTC"})),  "timeZone requires the field 'every'", "nor a rate a zone"),
        (with("window", json!({"every": "day", "hour": 9})),           "", "at nine"),
        (with("window", json!({"every": "week", "day": "Wednesday", "hour": 0})), "", "a day of the week"),
        (with("window", json!({"every": "month", "day": 31})),         "", "the last of each month"),
        (with("window", json!({"every": "year", "month": 4, "day": 6})), "", "a tax year"),
        (with("window", json!({"every": "year", "month": 4})),         "", "from its first day on"),
        (with("window", json!({"every": "day", "hour": 24})),          "spec.window.hour: an integer from 0 to 23", "midnight is 0"),
        (with("window", json!({"every": "hour", "hour": 9})),          "spec.window.hour: this rule to be met: hour can only be set with every: day, week", "an hour has no hour"),
        (with("window", json!({"rolling": "1m", "hour": 9})),          "spec.window.hour: this rule to be met: hour can only be set with every", "a rolling window has no start"),
        (with("window", json!({"every": "month", "day": "Wednesday"})), "spec.window.day: this rule to be met: day must be a weekday name with every: week", "which of them"),
        (with("window", json!({"every": "week", "day": 3})),           "spec.window.day: this rule to be met: day must be a weekday name with every: week", "weeks begin with different days"),
        (with("window", json!({"every": "day", "day": 3})),            "spec.window.day: this rule", "a day has no day"),
        (with("window", json!({"lifetime": true, "day": 3})),          "spec.window.day: this rule", "a lifetime window has no day"),
        (with("window", json!({"every": "month", "day": 32})),         "spec.window.day: this rule to be met: must be a day of the month from 1 to 31", "no month has it"),
        (with("window", json!({"every": "week", "day": "Someday"})),   "must be a day of the month from 1 to 31, or a weekday name", "nor a week"),
        (with("window", json!({"every": "month", "month": 4})),        "spec.window.month: this rule to be met: month can only be set with every: year", "each month begins"),
        (with("window", json!({"every": "year", "month": 13})),        "spec.window.month: an integer from 1 to 12", "a year has twelve"),
        (with("window", json!({"rolling": "1 minute"})),               "a string matching", "as Gateway API writes times"),
        (with("per", json!(["header:X-Team", "label:tier", "user"])),  "", "dimensions"),
        (with("per", json!(["header:"])),                              "header:NAME",       "of what header"),
        (with("per", json!(["user", "user"])),                         "unique entries", "twice"),
        (with("per", times(9, |n| json!(format!("label:l{n}")))),      "at most 8 entries", "one too many"),
        (with("match", header("x y")),                                 "a string matching", "no header's name"),
        (with("match", json!({"models": times(257, |n| json!(n.to_string()))})), "at most 256 entries", "too many models"),
        (with("reservation", json!("Full")),                           "", "the worst case up front"),
        (with("reservation", json!("None")),                           "one of Adaptive, Full", "every request reserves"),
        (with("onExhausted", json!("Queue")),                          "one of Refuse, NextPriority", "what is not served"),
        (json!({"unit": "requests", "limit": 1}),                      "spec.window: a value", "a window is required"),
    ]);
}

#[test]
fn price_lists() {
    let with = |name: &str, value: Value| {
        let mut entry = json!({"models": ["m"], "perMillionTokens": {"input": "1.25"}});
        entry[name] = value;
        json!({"prices": [entry]})
    };
    #[rustfmt::skip]
    check("PriceList", vec![
        (with("perRequest", json!("0.01")),                            "", "beside tokens"),
        (with("perMillionTokens", json!({"input": 1.25})),             "", "a price without quotes"),
        (with("perMillionTokens", json!({"input": -1.25})), "input: a string", "a negative price"),
        (with("perMillionTokens", json!({"input": "1,25"})),           "a string matching", "a comma"),
        (with("perMillionTokens", json!({"input": "-1"})),             "a string matching", "negative"),
        (with("perMillionTokens", json!({"output": "1"})),             "perMillionTokens.input is required", "input is required"),
        (with("notBefore", json!("2026-1-1")),                         "a string matching", "not YYYY-MM-DD"),
        (with("models", json!([])),                                    "from 1 to 64 entries", "of no model"),
        (with("tiers", times(17, |n| json!({"overInputTokens": n + 1, "perMillionTokens": {"input": "1"}}))), "at most 16 entries", "too many tiers"),
        (with("tiers", json!([{"overInputTokens": 0, "perMillionTokens": {"input": "1"}}])), "from 1 to", "which is no tier"),
        (json!({"prices": [{"models": ["m"], "backends": ["b"], "provider": "OpenAI", "perMillionTokens": {"input": "1"}}]}), "backends and provider are mutually exclusive", "not both"),
        (with("vendor", json!("groq")),                                "", "a known vendor"),
        (with("vendor", json!("acme")),                                "vendor: one of", "an unknown one"),
        (with("maxOutputTokens", json!(0)),                            "from 1 to", "it would reserve nothing"),
        (json!({"prices": [{"models": ["m"], "vendor": "groq", "provider": "OpenAI", "perRequest": "1"}]}), "vendor cannot be combined with backends or provider", "one scope"),
        (json!({"prices": [{"models": ["m"], "contextWindow": 8192}]}), "", "facts without a price"),
        (json!({"prices": [{"models": ["m"]}]}),                       "perMillionTokens or perRequest is required", "neither"),
        (json!({"prices": []}),                                        "from 1 to 1024 entries", "no prices"),
    ]);
}

#[test]
fn policies() {
    let target = json!([{"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "name": "r"}]);
    let rule = |rule: Value| json!({"targetRefs": target, "rateLimit": {"global": {"rules": [rule]}}});
    let limit = json!({"requests": 1, "unit": "Hour"});
    let selected = |selector: Value| rule(json!({"limit": limit, "clientSelectors": [selector]}));
    let cost = |cost: Value| rule(json!({"limit": limit, "cost": {"response": cost}}));
    #[rustfmt::skip]
    check("BackendTrafficPolicy", vec![
        (json!({"targetRefs": target, "loadBalancer": {"type": "Random"}}), "", "unsupported fields are reported later"),
        (rule(json!({"limit": {"requests": 1, "unit": "Fortnight"}})), "one of Second, Minute", "no such unit"),
        (rule(json!({"limit": {"requests": -1, "unit": "Hour"}})),     "requests: an integer", "negative"),
        (selected(json!({})),                                          "clientSelectors[0]: at least 1 field", "a selector of nothing"),
        (selected(json!({"headers": [{"name": "h", "type": "Prefix", "value": "v"}]})), "one of Exact, RegularExpression, Distinct", "no such comparison"),
        (cost(json!({"from": "Number", "number": 2})),                 "", "a number"),
        (cost(json!({"from": "Number"})),                              "Number requires only number", "number is missing"),
        (cost(json!({"from": "Metadata", "number": 2})),               "Number requires only number", "the other's field"),
    ]);
    let quota = |quota: Value| json!({"perModelQuotas": [{"modelName": "m", "quota": quota}]});
    let value = |limit: i64, duration: &str| json!({"limit": limit, "duration": duration});
    #[rustfmt::skip]
    check("QuotaPolicy", vec![
        (quota(json!({"mode": "Shared", "defaultBucket": value(1, "1d")})), "", "a bucket"),
        (quota(json!({"mode": "Exclusive"})),                          "one of Shared", "the one mode"),
        (quota(json!({"defaultBucket": value(1, "2h")})),              "one of 1s, 1m, 1h, 1d", "no such time"),
        (quota(json!({"defaultBucket": value(-1, "1h")})),             "limit: an integer", "negative"),
        (json!({"perModelQuotas": [{"quota": {}}]}),                   "modelName: a value", "of which model"),
        (json!({"targetRefs": [{"group": "", "kind": "Service", "name": "s"}]}), "must reference AIServiceBackend", "another kind"),
    ]);
    let provider = |more: Value| {
        let mut provider = json!({"name": "p"});
        provider.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({"targetRefs": target, "jwt": {"providers": [provider]}})
    };
    let keys = |from: Value| json!({"targetRefs": target, "apiKeyAuth": {"credentialRefs": [{"name": "s"}], "extractFrom": from}});
    #[rustfmt::skip]
    check("SecurityPolicy", vec![
        (provider(json!({"remoteJWKS": {"uri": "https://a/jwks"}})),   "", "fetched"),
        (provider(json!({"remoteJWKS": {"uri": "ftp://a/jwks"}})),     "a string matching", "unsupported scheme"),
        (provider(json!({})),                                          "exactly one of remoteJWKS, localJWKS", "no keys"),
        (provider(json!({"localJWKS": {"type": "ValueRef", "inline": "{}"}})), "ValueRef requires only valueRef", "the other's field"),
        (json!({"targetRefs": target, "jwt": {"providers": []}}),      "from 1 to 4 entries", "no providers"),
        (keys(json!([{"headers": ["x-key"]}])),                        "", "a header"),
        (keys(json!([{"headers": ["x-key"], "params": ["key"]}])),     "exactly 1 field", "one place an entry"),
        (keys(json!([])),                                              "from 1 to 16 entries", "no key location"),
    ]);
}
