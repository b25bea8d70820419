//! The request attributes that budgets match on. They are known once the rule and candidate are selected.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderMap, Method};
pub use tollgate_ratelimit::key::NO_SESSION;
use tollgate_ratelimit::selector::RequestAttributes;

use crate::snapshot::Consumer;
use crate::snapshot::{Candidate, MODEL_HEADER, Rule};

/// The max length of a formatted IP address, including an IPv4-mapped one.
const MAX_ADDRESS_BYTES: usize = 48;

/// The request attributes that budgets match on. The consumer is authenticated and the model is validated.
#[derive(Clone, Copy, Debug)]
pub struct BudgetRequest<'a> {
    /// The authenticated consumer. `None` for an anonymous client.
    pub consumer: Option<&'a Arc<Consumer>>,
    /// The name of the client's API key, as in `KeyRecord`.
    pub api_key: Option<&'a str>,
    /// The model that the client requested.
    pub model: &'a str,
    /// The matching rule, from the same snapshot as the budgets.
    pub rule: &'a Rule,
    /// The selected backend.
    pub candidate: &'a Candidate,
    /// The request headers, including those set from token claims.
    pub headers: &'a HeaderMap,
    /// The request's method.
    pub method: &'a Method,
    /// The request's path, without its query.
    pub path: &'a str,
    /// The client's IP address.
    pub source: Option<IpAddr>,
    /// The consumer and the ID of its session, joined by a slash. The ID is [`NO_SESSION`] if the request names none.
    pub session: Option<&'a str>,
}

impl<'a> BudgetRequest<'a> {
    /// Returns the model name that is sent to the upstream.
    pub fn upstream_model(&self) -> Cow<'a, str> {
        self.candidate.model(self.model)
    }

    /// Whether the request names a session.
    pub fn has_session(&self) -> bool {
        self.session.and_then(|session| session.rsplit_once('/')).is_some_and(|(_, id)| id != NO_SESSION)
    }

    /// Returns the first value of a header, if it is valid text.
    pub(super) fn header(&self, name: &str) -> Option<&'a str> {
        if name == MODEL_HEADER {
            // Ignore any header of this name that the client sent.
            return Some(self.model);
        }
        self.headers.get(name)?.to_str().ok()
    }

    /// The name by which budgets know the request's API key. For a replacement, it is that of its first predecessor.
    fn key_bucket_name(&self) -> Option<&'a str> {
        let key = self.api_key?;
        Some(self.consumer.map_or(key, |consumer| consumer.key_successors.bucket_name(key)))
    }

    pub(super) fn label(&self, name: &str) -> Option<&'a str> {
        self.consumer?.labels.get(name).map(String::as_str)
    }
}

/// Formatted values that matching needs and that the request does not store as strings.
#[derive(Clone, Copy)]
pub(super) struct FormattedValues<'a> {
    pub(super) route: &'a str,
    pub(super) backend: &'a str,
    pub(super) source: Option<&'a str>,
}

/// Converts the request attributes to the rate limiter's `RequestAttributes`.
pub(super) fn to_limiter_attributes<'f>(
    request: &'f BudgetRequest<'f>,
    names: FormattedValues<'f>,
    label: &'f Lookup<'f>,
    header: &'f Lookup<'f>,
) -> RequestAttributes<'f> {
    let identity = request.consumer;
    RequestAttributes {
        organization: identity.and_then(|consumer| consumer.organization.as_deref()),
        team: identity.and_then(|consumer| consumer.team.as_deref()),
        user: identity.and_then(|consumer| consumer.user.as_deref()),
        consumer: identity.map(|consumer| consumer.full_name.as_str()),
        source: names.source,
        // A consumer that names no end user counts as its own end user.
        end_user: identity.map(|consumer| consumer.end_user.as_ref().unwrap_or(&consumer.full_name).as_str()),
        session: request.session,
        api_key: request.key_bucket_name(),
        model: Some(request.model),
        route: Some(names.route),
        backend: Some(names.backend),
        label,
        header,
    }
}

/// Looks up a label or header value by name.
pub(super) type Lookup<'f> = dyn Fn(&str) -> Option<&'f str> + Sync + 'f;

/// An IP address formatted without allocation.
pub(super) struct AddressText {
    bytes: [u8; MAX_ADDRESS_BYTES],
    length: usize,
}

impl AddressText {
    pub(super) fn new(address: Option<IpAddr>) -> Self {
        let mut text = Self { bytes: [0; MAX_ADDRESS_BYTES], length: 0 };
        if let Some(address) = address {
            // Convert IPv4-mapped addresses to IPv4, so that a client cannot get a second bucket.
            write!(text, "{}", address.to_canonical()).expect("the longest address fits");
        }
        text
    }

    pub(super) fn get(&self) -> Option<&str> {
        std::str::from_utf8(self.bytes.get(..self.length)?).ok().filter(|text| !text.is_empty())
    }
}

impl std::fmt::Write for AddressText {
    fn write_str(&mut self, part: &str) -> std::fmt::Result {
        let end = self.length + part.len();
        self.bytes.get_mut(self.length..end).ok_or(std::fmt::Error)?.copy_from_slice(part.as_bytes());
        self.length = end;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_written_in_place() {
        let longest = "1111:2222:3333:4444:5555:6666:7777:8888";
        #[rustfmt::skip]
        let rows = [
            (Some("10.0.0.1"),         Some("10.0.0.1"), "IPv4"),
            (Some("::ffff:10.0.0.1"),  Some("10.0.0.1"), "IPv4-mapped address"),
            (Some("::1"),              Some("::1"),      "IPv6"),
            (Some(longest),            Some(longest),    "the longest"),
            (None,                     None,             "not known"),
        ];
        for (address, want, why) in rows {
            let text = AddressText::new(address.map(|address| address.parse().unwrap()));
            assert_eq!(text.get(), want, "{why}");
        }
    }
}
