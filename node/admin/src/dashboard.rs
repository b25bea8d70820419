//! The dashboard: one static page that fetches its data from this API.

use axum::response::Response;
use http::{HeaderMap, HeaderValue, StatusCode, header};

use super::reply::response;

const DASHBOARD: &str = concat!(
    include_str!("dashboard/page.html"),
    "<style>",
    include_str!("dashboard/style.css"),
    "</style><script>",
    include_str!("dashboard/draw.js"),
    include_str!("dashboard/api.js"),
    include_str!("dashboard/spend.js"),
    include_str!("dashboard/budgets.js"),
    include_str!("dashboard/keys.js"),
    include_str!("dashboard/status.js"),
    include_str!("dashboard/show.js"),
    "</script>"
);
/// The Content Security Policy. The page may load from and connect to only this node.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; connect-src 'self'; \
                             frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// Returns the static page. The page contains no data: its script fetches the data with the user's session or token.
pub(super) fn page() -> Response {
    let mut page = response(StatusCode::OK, "text/html; charset=utf-8", DASHBOARD);
    let headers = page.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(CONTENT_SECURITY_POLICY));
    headers.insert(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    page
}

pub(super) fn is_browser(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|accepted| accepted.contains("text/html"))
}
