//! The steps of a sign-in that a browser visits.

use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use openidconnect::PkceCodeChallenge;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::sign_in::SignInConfig;
use tollgate_crds::{KeySource, SignIn};
use tollgate_identity::extract::CredentialFinder;
use tollgate_pipeline::session_token::{TokenCipher, TokenKind};

use super::{Client, SIGN_IN_TIMEOUT_MS, begin, expiry_ms, finish, read_state, settings};
use crate::Admin;
use crate::admin_request::AdminRequest;
use crate::params::{Parameter, Values, pairs};
use crate::principal::SESSION_COOKIE;
use crate::reply::{Content, Json, Reply, TEXT, response};

pub(crate) const LOGIN_PATH: &str = "/auth/login";
pub(crate) const LOGIN_PARAMETERS: [Parameter; 2] = [
    Parameter::new("team", Values::Text, "The team to act for, if the person has several."),
    Parameter::new("next", Values::Text, "The console's query string after the sign-in."),
];
/// Holds the PKCE verifier, which ties a sign-in to the browser that began it.
const VERIFIER_COOKIE: &str = "tollgate_sign_in";
/// A longer `team` or `next` is ignored. Both are sent in the OAuth `state` parameter, whose length providers limit.
const MAX_PARAMETER_BYTES: usize = 300;

/// A redirect or a text for a person to read.
pub(crate) struct Page {
    status: StatusCode,
    text: String,
    headers: Vec<(header::HeaderName, String)>,
}

/// Returns the URL at which browsers sign in, if sign-in is configured.
pub(crate) async fn config(AdminRequest { admin, .. }: AdminRequest) -> Json<SignInConfig> {
    Json(SignInConfig { login_url: settings(&admin).ok().map(|sign_in| sign_in.url.clone() + LOGIN_PATH) })
}

/// Redirects the browser to the OpenID provider, and stores the PKCE verifier in a cookie.
pub(crate) async fn login(AdminRequest { admin, uri, .. }: AdminRequest) -> Page {
    let bounded = |name| parameter(uri.query(), name).filter(|value| value.len() <= MAX_PARAMETER_BYTES);
    // Parse and encode the query again, so that it is safe to put into a redirect.
    let next = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(pairs(bounded("next").as_deref()))
        .finish();
    to_provider(&admin, bounded("team"), Client::Browser(next)).await
}

/// Like `login`, but the browser then returns to this path and query, which must be safe to put into a redirect.
pub(crate) async fn login_and_return(admin: &Admin, path_and_query: String) -> Page {
    to_provider(admin, None, Client::Link(path_and_query)).await
}

async fn to_provider(admin: &Admin, team: Option<String>, client: Client) -> Page {
    let redirect = async {
        let sign_in = settings(admin)?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        // `begin` also returns the `state` parameter. It is already in the URL, and the provider sends it back.
        let (url, _) = begin(admin, challenge.as_str().to_owned(), team, client).await?;
        Ok(Page::redirect(url).with_cookie(
            &sign_in,
            VERIFIER_COOKIE,
            verifier.secret(),
            SIGN_IN_TIMEOUT_MS / 1_000,
        ))
    };
    redirect.await.unwrap_or_else(|error| Page::failure(&error))
}

pub(crate) async fn callback(request: AdminRequest) -> Page {
    respond_to_provider(request).await.unwrap_or_else(|error| Page::failure(&error))
}

/// Handles the provider's redirect. For the console, it redeems the code and sets the session cookie.
async fn respond_to_provider(
    AdminRequest { admin, uri, headers, .. }: AdminRequest,
) -> Result<Page, ApiError> {
    let sign_in = settings(&admin)?;
    let query = uri.query();
    let state = read_state(&admin, &sign_in, &parameter(query, "state").unwrap_or_default())?;
    let code = parameter(query, "code").ok_or_else(|| {
        let reason = ["error", "error_description"].map(|name| parameter(query, name).unwrap_or_default());
        ApiError::forbidden(format!("the provider has refused: {}", reason.join(" ").trim()))
    });

    // The CLI redeems the code itself, so the code is only passed on: by a redirect to the loopback port on which the
    // CLI waits or, without a port, as text for the person to copy.
    let next = match &state.client {
        Client::Cli(Some(port)) => {
            return Ok(Page::redirect(format!("http://127.0.0.1:{port}/?{}", query.unwrap_or_default())));
        }
        Client::Cli(None) => {
            let text = format!(
                "Paste this code into `tollgate login`. Do not give it to anybody else.\n\n{}\n",
                code?
            );
            return Ok(Page { status: StatusCode::OK, text, headers: Vec::new() });
        }
        Client::Browser(next) => format!("{}/?{next}", sign_in.url),
        Client::Link(path_and_query) => format!("{}{path_and_query}", sign_in.url),
    };

    // Only a cookie is looked up, so the query is left empty.
    let verifier = CredentialFinder { headers: &headers, query: "" }
        .find(&KeySource::Cookie(VERIFIER_COOKIE.to_owned()));
    // `finish` redeems the code. Its second result is a refresh token, which only the CLI keeps.
    let (person, _) =
        finish(&admin, &sign_in, state, code?, verifier.unwrap_or_default().into_owned()).await?;

    let session = TokenCipher::new(&admin.gateway.member, &sign_in).encrypt(
        TokenKind::Session,
        &person,
        expiry_ms(&sign_in),
    );
    Ok(Page::redirect(next.trim_end_matches('?').to_owned())
        .with_cookie(&sign_in, SESSION_COOKIE, &session, sign_in.token_lifetime.as_secs())
        .with_cookie(&sign_in, VERIFIER_COOKIE, "", 0))
}

pub(crate) async fn logout(AdminRequest { admin, .. }: AdminRequest) -> Page {
    let page = Page { status: StatusCode::OK, text: "Signed out.\n".to_owned(), headers: Vec::new() };
    match settings(&admin) {
        Ok(sign_in) => page.with_cookie(&sign_in, SESSION_COOKIE, "", 0),
        Err(error) => Page::failure(&error),
    }
}

pub(crate) fn parameter(query: Option<&str>, name: &str) -> Option<String> {
    pairs(query).into_iter().find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value)
}

impl Page {
    pub(crate) fn redirect(url: String) -> Self {
        Self { status: StatusCode::SEE_OTHER, text: String::new(), headers: vec![(header::LOCATION, url)] }
    }

    pub(crate) fn failure(error: &ApiError) -> Self {
        Self {
            status: error.status(),
            text: format!("Sign-in failed: {}\n", error.message),
            headers: Vec::new(),
        }
    }

    /// Sets a cookie. A `max_age_s` of 0 deletes it.
    fn with_cookie(mut self, sign_in: &SignIn, name: &str, value: &str, max_age_s: u64) -> Self {
        let secure = if sign_in.url.starts_with("https:") { "; Secure" } else { "" };
        // Limit the cookie to the path in `scheme://host/path`, so that other applications on the host do not get it.
        let path = format!("/{}", sign_in.url.splitn(4, '/').nth(3).unwrap_or_default());
        let cookie =
            format!("{name}={value}; Max-Age={max_age_s}; Path={path}; HttpOnly; SameSite=Lax{secure}");
        self.headers.push((header::SET_COOKIE, cookie));
        self
    }
}

impl Reply for Page {
    fn into_response(self) -> Response {
        let mut response = response(self.status, TEXT, self.text);
        for (name, value) in self.headers {
            response.headers_mut().append(
                name,
                HeaderValue::from_bytes(value.as_bytes())
                    .expect("URLs and tokens have no control characters"),
            );
        }
        response
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        let statuses = [200, 303, 400, 401, 403, 404, 502]
            .into_iter()
            .filter_map(|code| StatusCode::from_u16(code).ok());
        statuses.map(|status| (status, Content::of::<String>(TEXT))).collect()
    }
}
