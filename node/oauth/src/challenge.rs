//! Reads the `Bearer` challenge with which an MCP server refuses a request (RFC 6750, section 3).

use std::collections::BTreeSet;

use http::{HeaderMap, header};
use http_auth::ChallengeParser;

/// The max length of a list of scopes. Links and the `state` parameter carry it.
pub(crate) const MAX_SCOPE_BYTES: usize = 1_024;

/// The parameters of a challenge.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Challenge {
    pub error: Option<String>,
    pub scope: Option<String>,
    /// The URL of the protected resource metadata (RFC 9728, section 5.1).
    pub resource_metadata: Option<String>,
}

impl Challenge {
    /// Finds the first `Bearer` challenge. Without one, all parameters are `None`.
    pub fn read(headers: &HeaderMap) -> Self {
        let values = headers.get_all(header::WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let mut challenges = values.flat_map(|value| ChallengeParser::new(value).map_while(Result::ok));
        let Some(bearer) = challenges.find(|challenge| challenge.scheme.eq_ignore_ascii_case("Bearer"))
        else {
            return Self::default();
        };
        let parameter = |name: &str| {
            let (_, value) = bearer.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))?;
            Some(value.to_unescaped())
        };
        Self {
            error: parameter("error"),
            scope: parameter("scope"),
            resource_metadata: parameter("resource_metadata"),
        }
    }
}

/// Joins space-separated lists of scopes into one, sorted and without duplicates. Drops what is not a scope token
/// (RFC 6749, section 3.3).
pub(crate) fn merge_scopes<'a>(lists: impl IntoIterator<Item = &'a str>) -> String {
    let is_token =
        |scope: &&str| scope.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte));
    let scopes: BTreeSet<&str> = lists.into_iter().flat_map(str::split_whitespace).filter(is_token).collect();
    scopes.into_iter().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    fn read(values: &[&str]) -> Challenge {
        let headers = values.iter().map(|value| (header::WWW_AUTHENTICATE, value.parse().unwrap()));
        Challenge::read(&headers.collect())
    }

    #[test]
    fn only_the_bearer_challenge_counts() {
        #[rustfmt::skip]
        let rows = [
            (vec![r#"Bearer error="insufficient_scope", scope="a b""#],       Some("a b")),
            (vec![r#"Basic scope="no", bearer Scope=a"#],                     Some("a")),
            (vec![r#"Basic scope="no""#, r#"Bearer scope="a""#],              Some("a")),
            (vec![r#"Bearer error_description="scope=\"no\"", scope="a""#],   Some("a")),
            (vec![r#"Bearer scope="unfinished"#],                             None),
            (vec![],                                                          None),
        ];
        for (values, scope) in rows {
            assert_eq!(read(&values).scope.as_deref(), scope, "{values:?}");
        }
    }

    #[test]
    fn merged_scopes_are_valid_and_keep_every_valid_scope() {
        let mut random = StdRng::seed_from_u64(1);
        let parts = ["read", "a:b", " ", " ", "\n", "\"", "\\", "é", "\0"];
        for _ in 0..2_000 {
            let list: String = (0..8).map(|_| parts[random.random_range(0..parts.len())]).collect();
            let merged = merge_scopes([list.as_str(), "kept"]);
            assert!(merged.split(' ').any(|scope| scope == "kept"), "{list:?}");
            assert!(!merged.contains(['\n', '"', '\\', 'é', '\0']) && !merged.contains("  "), "{list:?}");
            assert_eq!(merge_scopes([merged.as_str(), list.as_str()]), merged);
        }
    }
}
