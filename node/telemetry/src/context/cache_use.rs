//! What the response cache has done for a request.

use tollgate_ratelimit::Savings;

/// The result of a request that a ResponseCache covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheUse {
    /// The response came from the cache.
    Hit(Savings),
    /// The cache had no response that the request could use.
    Miss,
    /// No node that may store the response has answered in time.
    Unavailable,
    /// The request is not cached.
    Bypass,
}

impl CacheUse {
    /// The value used in logs, metrics and traces.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hit(_) => "hit",
            Self::Miss => "miss",
            Self::Unavailable => "unavailable",
            Self::Bypass => "bypass",
        }
    }

    /// What the original response cost, if this is a hit.
    pub const fn saved_nano_usd(self) -> Option<u64> {
        if let Self::Hit(savings) = self { Some(savings.cost_nano_usd) } else { None }
    }
}
