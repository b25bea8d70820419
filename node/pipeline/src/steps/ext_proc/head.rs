//! The headers of a request or response as a processor sees them, and the changes that it may make. The rules are
//! Envoy's defaults (`mutation_rules.proto`). Does no I/O.

use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use tollgate_upstream::ext_proc::messages::{HeaderMutation, HttpHeaders};

use crate::call::headers::hop;

/// The max number of headers that one reply may set. It is Envoy's limit too.
const MAX_SET_HEADERS: usize = 100;

/// The pseudo-headers and headers of a request or response.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Head {
    pub(crate) start: Start,
    pub(crate) headers: HeaderMap,
}

/// The values of the pseudo-headers.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Start {
    Request { method: Method, scheme: &'static str, authority: String, path: PathAndQuery },
    Response(StatusCode),
}

/// Why a processor's changes cannot be applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidChange {
    #[error("it set {0} headers; the limit is {MAX_SET_HEADERS}")]
    TooMany(usize),
    #[error("it sent an invalid header name")]
    Name,
    #[error("it set the header {0} to an invalid value")]
    Value(HeaderName),
    #[error("it set an invalid :path")]
    Path,
}

impl Head {
    /// The message for the processor, except for its `end_of_stream`.
    pub(super) fn to_message(&self) -> HttpHeaders {
        match &self.start {
            Start::Request { method, scheme, authority, path } => {
                let pseudo = [
                    (":authority", authority.as_str()),
                    (":path", path.as_str()),
                    (":method", method.as_str()),
                    (":scheme", scheme),
                ];
                HttpHeaders::new(&pseudo, &self.headers)
            }
            Start::Response(status) => HttpHeaders::new(&[(":status", status.as_str())], &self.headers),
        }
    }

    /// Removes headers, and then sets others. Changes to protected headers are ignored.
    pub(super) fn apply(&mut self, mutation: &HeaderMutation) -> Result<(), InvalidChange> {
        let HeaderMutation { set_headers, remove_headers } = mutation;
        if set_headers.len() > MAX_SET_HEADERS {
            return Err(InvalidChange::TooMany(set_headers.len()));
        }
        for key in remove_headers.iter().filter(|key| !key.starts_with(':')) {
            let name = parse_name(key)?;
            if !is_protected(&name) {
                self.headers.remove(name);
            }
        }
        for option in set_headers {
            let Some(header) = &option.header else { continue };
            if header.key.starts_with(':') {
                self.set_pseudo(&header.key, header.bytes())?;
                continue;
            }
            let name = parse_name(&header.key)?;
            let value =
                HeaderValue::from_bytes(header.bytes()).map_err(|_| InvalidChange::Value(name.clone()))?;
            if is_protected(&name) {
                continue;
            }
            // Envoy ignores the newer field `append_action` here.
            if option.append == Some(true) {
                self.headers.append(name, value);
            } else {
                self.headers.insert(name, value);
            }
        }
        Ok(())
    }

    /// The response with this head. A request's head has no status, and gets 200.
    pub(crate) fn into_response<B>(self, body: B) -> Response<B> {
        let mut response = Response::new(body);
        if let Start::Response(status) = self.start {
            *response.status_mut() = status;
        }
        *response.headers_mut() = self.headers;
        response
    }

    /// Sets a request's path or a response's status. The other pseudo-headers cannot change.
    fn set_pseudo(&mut self, key: &str, value: &[u8]) -> Result<(), InvalidChange> {
        match &mut self.start {
            Start::Request { path, .. } if key == ":path" => {
                let new = PathAndQuery::try_from(value).ok().filter(|_| value.starts_with(b"/"));
                *path = new.ok_or(InvalidChange::Path)?;
            }
            Start::Response(status) if key == ":status" => {
                let new = StatusCode::from_bytes(value).ok().filter(|new| !new.is_informational());
                *status = new.unwrap_or(*status);
            }
            Start::Request { .. } | Start::Response(_) => {}
        }
        Ok(())
    }
}

fn parse_name(key: &str) -> Result<HeaderName, InvalidChange> {
    HeaderName::from_bytes(key.as_bytes()).map_err(|_| InvalidChange::Name)
}

fn is_protected(name: &HeaderName) -> bool {
    name == header::HOST || name.as_str().starts_with("x-envoy-") || hop::is_standard(name)
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom as _;
    use rand::{RngExt as _, SeedableRng as _};
    use tollgate_upstream::ext_proc::messages::{HeaderValue as ProtoHeader, HeaderValueOption};

    use super::*;

    const PROTECTED: [&str; 5] = ["host", "connection", "transfer-encoding", "upgrade", "x-envoy-a"];
    const OTHER_KEYS: [&str; 9] =
        ["Host", "x-a", "X-A", ":path", ":method", ":authority", ":status", "", "a b"];
    const VALUES: [&str; 7] = ["", "1", "/b?c", "*", "http://other/", "101", "a\r\nb: c"];

    #[test]
    fn no_mutation_changes_a_protected_part() {
        let start = Start::Request {
            method: Method::GET,
            scheme: "http",
            authority: "a".to_owned(),
            path: PathAndQuery::from_static("/a"),
        };
        let headers = PROTECTED.map(|name| (HeaderName::from_static(name), HeaderValue::from_static("old")));
        let keys = [&PROTECTED[..], &OTHER_KEYS].concat();
        let mut changed_count = 0;
        for seed in 0..2_000 {
            let rng = &mut StdRng::seed_from_u64(seed);
            let remove_headers = keys.sample(rng, 1).map(ToString::to_string).collect();
            let mut option = || HeaderValueOption {
                header: Some(ProtoHeader::new(
                    keys.choose(rng).unwrap(),
                    VALUES.choose(rng).unwrap().as_bytes(),
                )),
                append: Some(rng.random()),
            };
            let mutation = HeaderMutation { set_headers: vec![option(), option()], remove_headers };
            for start in [start.clone(), Start::Response(StatusCode::OK)] {
                let before = Head { start, headers: headers.iter().cloned().collect() };
                let mut head = before.clone();
                changed_count += usize::from(head.apply(&mutation).is_ok() && head != before);
                for name in PROTECTED {
                    assert_eq!(head.headers.get_all(name), before.headers.get_all(name), "seed {seed}");
                }
                let is_intact = match &head.start {
                    Start::Request { method, authority, path, .. } => {
                        method == Method::GET && authority == "a" && ["/a", "/b?c"].contains(&path.as_str())
                    }
                    Start::Response(status) => *status == StatusCode::OK,
                };
                assert!(is_intact, "seed {seed}: {head:?}");
            }
        }
        assert!(changed_count > 100, "only {changed_count} mutations had an effect");
    }
}
