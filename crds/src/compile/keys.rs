//! Reads the API keys in a backend's Secret: `apiKey`, and optionally `apiKey-2`, `apiKey-3` and so on. Envoy AI
//! Gateway reads only `apiKey`, so the same Secret works with both gateways.

use http::HeaderValue;

use super::certificates;
use super::index::Entry;
use crate::problem::{Expected, Problem, report_once};
use crate::resources::SecretContent;
use crate::snapshot::{ApiKey, Sensitive};

/// The Secret key that holds the first API key.
const FIRST_KEY: &str = "apiKey";
/// The prefix of the Secret keys that hold additional API keys.
const EXTRA_KEY_PREFIX: &str = "apiKey-";

/// Reads all API keys of a Secret in numeric order. An error is the `expected` text for the reference.
pub(super) fn read(
    secret: Entry<'_, SecretContent>,
    problems: &mut Vec<Problem>,
) -> Result<Vec<ApiKey>, Expected> {
    let names = numbered_names(secret, problems);
    let mut keys: Vec<ApiKey> = Vec::with_capacity(names.len());
    for (number, name) in names {
        let key = certificates::text(secret, name, problems)?;
        if let Err(expected) = validate(&key, &keys) {
            let field = secret.spec.field_path(name);
            return Err(certificates::report_invalid(secret.loaded, &field, expected, problems));
        }
        keys.push(ApiKey { number, secret: key });
    }
    Ok(keys)
}

/// The Secret keys that should hold API keys, sorted by number: `(1, "apiKey")`, `(2, "apiKey-2")` and so on.
fn numbered_names<'a>(secret: Entry<'a, SecretContent>, problems: &mut Vec<Problem>) -> Vec<(u32, &'a str)> {
    let mut names = vec![(1, FIRST_KEY)];
    for name in secret.spec.keys() {
        let Some(rest) = name.strip_prefix(EXTRA_KEY_PREFIX) else { continue };
        // Accept only the canonical spelling of a number, not `+2` or `02`.
        let number = rest.parse::<u32>().ok().filter(|number| *number > 1 && number.to_string() == rest);
        let Some(number) = number else {
            let expected = "additional keys to be named apiKey-2, apiKey-3 and so on";
            report_once(problems, secret.loaded.ignored(&secret.spec.field_path(name), expected));
            continue;
        };
        names.push((number, name));
    }
    names.sort_unstable();
    names
}

/// Checks that `key` can be sent in a header and is not one of the `earlier` keys. An error says what was expected.
fn validate(key: &Sensitive, earlier: &[ApiKey]) -> Result<(), &'static str> {
    if key.expose().contains('\n') {
        return Err("a single key (put additional keys in apiKey-2, apiKey-3 and so on)");
    }
    if HeaderValue::from_bytes(key.expose().as_bytes()).is_err() {
        return Err("a key that is a valid HTTP header value");
    }
    if earlier.iter().any(|known| known.secret == *key) {
        return Err("a unique key (repeating a key does not raise its rate limit)");
    }
    Ok(())
}
