//! Cross-origin resource sharing settings (Fetch standard, CORS protocol).

use http::HeaderValue;
use tollgate_ratelimit::selector::matches;

/// The allowed origins and the values of the CORS response headers. A header whose value is `None` is not sent.
#[derive(Clone, Debug, Default)]
pub struct Cors {
    /// Patterns for the allowed origins.
    pub(crate) origins: Vec<String>,
    /// The allowed methods.
    pub methods: Option<HeaderValue>,
    /// The allowed request headers.
    pub headers: Option<HeaderValue>,
    /// The response headers that scripts may read.
    pub exposed: Option<HeaderValue>,
    /// How long browsers may cache a preflight response, in seconds.
    pub max_age: Option<HeaderValue>,
    /// Whether requests may include credentials, such as cookies.
    pub credentials: bool,
}

impl Cors {
    /// Whether `origin` is allowed.
    pub fn allows(&self, origin: &str) -> bool {
        self.origins.iter().any(|pattern| matches(pattern, origin))
    }
}
