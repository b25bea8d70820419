//! Reads a route's tags from its annotations. The route schemas belong to other projects and have no field for tags.

use http::HeaderName;
use tollgate_ratelimit::quota_state::rows::PROVISIONAL_TAG;

use crate::problem::report_once;
use crate::snapshot::tags::{MAX_VALUE_BYTES, Tags};
use crate::{Loaded, Problem};

/// Tags with fixed values: `name=value, …`
const TAGS_ANNOTATION: &str = "tollgate.dev/tags";
/// Tags whose values come from request headers: `name=header, …`
const TAG_HEADERS_ANNOTATION: &str = "tollgate.dev/tag-headers";
const MAX_TAGS: usize = 8;
const MAX_NAME_BYTES: usize = 32;
/// Headers with these suffixes carry credentials, which must not reach the ledger.
const CREDENTIAL_SUFFIXES: [&str; 5] = ["authorization", "api-key", "cookie", "token", "secret"];

/// Reads the tags. An invalid tag is reported and skipped, and the route is still served.
pub(super) fn read(route: &Loaded, problems: &mut Vec<Problem>) -> Tags {
    let mut tags = Tags::default();
    for annotation in [TAGS_ANNOTATION, TAG_HEADERS_ANNOTATION] {
        let pairs = route.metadata().annotations.get(annotation).into_iter().flat_map(|all| all.split(','));
        for pair in pairs.map(str::trim).filter(|pair| !pair.is_empty()) {
            if let Err(expected) = add(&mut tags, annotation, pair) {
                let problem = route.ignored(&format!("metadata.annotations[{annotation}]"), expected);
                report_once(problems, problem);
            }
        }
    }
    tags
}

/// Adds one `name=value` pair of an annotation. An error is the `expected` text of a problem.
fn add(Tags(tags): &mut Tags, annotation: &str, pair: &str) -> Result<(), &'static str> {
    let (name, value) = pair.split_once('=').ok_or("comma-separated name=value pairs")?;
    let name = name.trim();
    let value = value.trim();
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if name.is_empty() || name.len() > MAX_NAME_BYTES || !is_plain {
        return Err("tag names of 1 to 32 letters, digits, `-`, `_` and `.`");
    }
    let (reserved_name, _) = PROVISIONAL_TAG;
    if name == reserved_name {
        return Err("a tag name other than `tollgate.price`, which is reserved");
    }
    if value.is_empty() || value.len() > MAX_VALUE_BYTES {
        return Err("tag values of 1 to 64 bytes");
    }
    if tags.len() >= MAX_TAGS && !tags.contains_key(name) {
        return Err("at most 8 tags");
    }
    if annotation == TAGS_ANNOTATION {
        tags.entry(name.to_owned()).or_default().value = Some(value.to_owned());
        return Ok(());
    }
    let header: HeaderName = value.parse().map_err(|_| "a valid header name after each `=`")?;
    if CREDENTIAL_SUFFIXES.iter().any(|ending| header.as_str().ends_with(ending)) {
        return Err("a header that does not carry credentials");
    }
    tags.entry(name.to_owned()).or_default().header = Some(header);
    Ok(())
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::*;

    #[test]
    fn tags_are_checked_and_clients_cannot_forge_others() {
        let mut tags = Tags::default();
        for wrong in ["a", "=b", "a=", "a b=c", "a=x y", "a=Authorization", "a=x-api-key", "tollgate.price=x"]
        {
            assert!(add(&mut tags, TAG_HEADERS_ANNOTATION, wrong).is_err(), "{wrong}");
        }
        assert_eq!(tags.to_json(&HeaderMap::new()), "");
        for (annotation, pair) in [
            (TAGS_ANNOTATION, "env = prod"),
            (TAGS_ANNOTATION, "app=none"),
            (TAG_HEADERS_ANNOTATION, "app=X-App"),
        ] {
            add(&mut tags, annotation, pair).unwrap();
        }
        assert_eq!(tags.to_json(&HeaderMap::new()), r#"{"app":"none","env":"prod"}"#);
        let sent =
            HeaderMap::from_iter([(HeaderName::from_static("x-app"), r#"a","env":"b"#.parse().unwrap())]);
        assert_eq!(tags.to_json(&sent), r#"{"app":"a_,_env_:_b","env":"prod"}"#);
    }
}
