//! Tells the client what the cache has done, in `Cache-Status` (RFC 9211) and `Age` (RFC 9111, section 5.1).

use std::time::Duration;

use http::{HeaderMap, HeaderValue, header};
use tollgate_history::cache::Miss;
use tollgate_telemetry::context::CacheUse;

use super::Bypass;

/// Why a request that a ResponseCache covers goes to a backend.
#[derive(Clone, Copy)]
pub(crate) enum Forwarded {
    Bypass(Bypass),
    /// The request has asked for a new response.
    Refresh,
    Miss(Miss),
}

/// What a response from the cache says about itself.
#[derive(Clone, Copy)]
pub(crate) struct Served {
    pub(crate) age: Duration,
    pub(crate) ttl: Duration,
    pub(crate) is_collapsed: bool,
}

impl Forwarded {
    pub(crate) const fn cache_use(self) -> CacheUse {
        match self {
            Self::Bypass(_) => CacheUse::Bypass,
            Self::Miss(Miss::Unavailable) => CacheUse::Unavailable,
            Self::Refresh | Self::Miss(Miss::Absent | Miss::Stale) => CacheUse::Miss,
        }
    }

    pub(crate) fn write(self, headers: &mut HeaderMap) {
        match self {
            Self::Bypass(reason) => append(headers, &format!("fwd=bypass; detail={}", reason.name())),
            Self::Refresh => append(headers, "fwd=request"),
            Self::Miss(Miss::Absent) => append(headers, "fwd=miss"),
            Self::Miss(Miss::Stale) => append(headers, "fwd=stale"),
            Self::Miss(Miss::Unavailable) => append(headers, "fwd=miss; detail=unavailable"),
        }
    }
}

impl Served {
    pub(crate) fn write(self, headers: &mut HeaderMap) {
        let age_s = self.age.as_secs();
        let detail = if self.is_collapsed { "; detail=collapsed" } else { "" };
        append(headers, &format!("hit; ttl={}{detail}", self.ttl.as_secs().saturating_sub(age_s)));
        headers.insert(header::AGE, HeaderValue::from(age_s));
    }
}

/// Adds this cache after any that are closer to the provider.
fn append(headers: &mut HeaderMap, parameters: &str) {
    let value = HeaderValue::try_from(format!("Tollgate; {parameters}")).expect("the parameters are ASCII");
    headers.append(header::CACHE_STATUS, value);
}
