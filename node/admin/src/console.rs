//! The console: a static page and its modules, which fetch their data from this API with the user's session or token.

use std::sync::LazyLock;

use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use ring::digest::{SHA256, digest};

use super::reply::response;

/// Embeds JavaScript files. The name `"api"` becomes the pair of `/console/api.mjs` and that file's content.
macro_rules! modules {
    ($($name:literal)*) => { [$((concat!("/console/", $name, ".mjs"), include_str!(concat!("console/", $name, ".mjs")))),*] };
}

/// The path and the source of each JavaScript module.
const MODULES: &[(&str, &str)] = &modules! {
    "api" "audit" "budget_editor" "budgets" "charts" "cluster" "connections" "content" "dialog" "diff" "dom" "download"
    "fields" "filters" "format" "guardrails" "health" "history" "incidents" "key_forms" "keys" "location" "main"
    "mcp_servers" "models" "names" "overview" "panel" "price_form" "provider_actions" "provider_fields"
    "provider_form" "providers" "request" "requests" "resource_state" "review" "routing" "routing_form"
    "session" "setup" "snippets" "start" "suggestions" "team" "team_forms" "team_import" "teams" "trial"
    "undo" "usage" "vitals" "widgets" "wizard" "yaml"
};
/// The rules for narrow screens come last, because they override the others.
const STYLE: &str = concat!(
    include_str!("console/style.css"),
    include_str!("console/content.css"),
    include_str!("console/forms.css"),
    include_str!("console/narrow.css"),
);
/// The inline script that loads the main module. It builds an absolute URL, because a reverse proxy may publish the
/// page under a path with or without a final slash, and no relative URL works for both.
const LOADER: &str =
    r#"import(location.origin + location.pathname.replace(/\/+$/, "") + "/console/main.mjs");"#;

static PAGE: LazyLock<String> = LazyLock::new(|| {
    let head = format!("<style>{STYLE}</style><script type=\"module\">{LOADER}</script></head>");
    include_str!("console/page.html").replace("</head>", &head)
});

/// The page may load from and connect to only this node, and may insert no markup.
static CONTENT_SECURITY_POLICY: LazyLock<HeaderValue> = LazyLock::new(|| {
    let hash = |text: &str| BASE64_STANDARD.encode(digest(&SHA256, text.as_bytes()));
    let script = hash(LOADER);
    let style = hash(STYLE);
    let policy = format!(
        "default-src 'none'; script-src 'self' 'sha256-{script}'; style-src 'sha256-{style}'; connect-src 'self'; img-src data:; \
         frame-ancestors 'none'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'"
    );
    HeaderValue::try_from(policy).expect("base64 is a valid header value")
});

/// The page or module that a request asks for. They contain no data, and so need no credential.
pub(super) fn file<B>(request: &Request<B>) -> Option<Response> {
    if request.method() != Method::GET {
        return None;
    }

    let path = request.uri().path();
    let wants_page = path == "/" && is_browser(request.headers());
    if !wants_page {
        let (_, module) = MODULES.iter().find(|(known, _)| *known == path)?;
        return Some(response(StatusCode::OK, "text/javascript; charset=utf-8", *module));
    }

    let mut page = response(StatusCode::OK, "text/html; charset=utf-8", PAGE.as_str());
    let headers = page.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY.clone());
    headers.insert(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    Some(page)
}

fn is_browser(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|accepted| accepted.contains("text/html"))
}
