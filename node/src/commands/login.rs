//! `tollgate login` and `tollgate logout`. The user signs in at the identity provider in a browser, which returns the
//! authorization code to a loopback port (RFC 8252). The node then exchanges that code for a session.

use std::convert::Infallible;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use http::{Method, Uri};
use hyper_util::rt::TokioIo;
use openidconnect::PkceCodeChallenge;
use tokio::sync::mpsc;
use tollgate_admin_types::Extensible;
use tollgate_admin_types::sign_in::{StartRequest, Started, TokenRequest};
use tollgate_admin_types::tokens::Me;
use tollgate_crds::Role;

use super::admin_client::{RequestBody, send_with_token};
use super::output::{cell, fetch, join_lines, parse_response, print_result, sanitize};
use super::sessions;
use crate::settings::{AdminArgs, LoginArgs};

/// The same as the time for which a node accepts a sign-in that it has begun.
const TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) fn login(args: &LoginArgs) -> ExitCode {
    print_result(sign_in(args).and_then(|()| describe(&args.target)))
}

pub(crate) fn logout(target: &AdminArgs) -> ExitCode {
    let message = |existed| if existed { "Signed out of" } else { "Not signed in to" };
    print_result(sessions::remove(target).map(|existed| format!("{} {}.\n", message(existed), target.admin)))
}

fn sign_in(LoginArgs { team, no_browser, target }: &LoginArgs) -> Result<(), String> {
    let send = |path, body| send_with_token(target, None, Method::POST, path, Some(body));

    let listener = (!no_browser).then(|| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).transpose();
    let listener =
        listener.map_err(|error| format!("cannot listen on 127.0.0.1: {error}; use --no-browser"))?;
    let port = listener.as_ref().and_then(|listener| Some(listener.local_addr().ok()?.port()));

    let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
    let request = StartRequest { challenge: challenge.as_str().to_owned(), port, team: team.clone() };
    let response = send("/auth/start", RequestBody::json(&request))?;
    let Started { url, state } = parse_response(&response.into_text(target)?)?;

    eprintln!("To sign in, open this URL in a browser:\n\n{}\n", sanitize(&url));

    let code = if let Some(listener) = listener {
        open_browser(&url);
        let code = async { tokio::time::timeout(TIMEOUT, receive_code(listener, state.clone())).await };
        tollgate_upstream::outbound::runtime()?.block_on(code).map_err(|_| "the sign-in timed out")??
    } else {
        eprint!("Then paste the code that it shows: ");
        std::io::stdin().lines().next().and_then(Result::ok).ok_or("no code was entered")?
    };

    let request = TokenRequest {
        code: code.trim().to_owned(),
        state,
        verifier: verifier.secret().clone(),
        refresh_token: None,
    };
    let response = send(sessions::TOKEN_PATH, RequestBody::json(&request))?;
    sessions::save(target, response)
}

/// Tries to open the URL. Failure is fine, because the URL is printed too.
fn open_browser(url: &str) {
    let default = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let program = std::env::var("BROWSER").unwrap_or_else(|_| default.to_owned());
    if url.starts_with("https://") || url.starts_with("http://") {
        let _may_fail = Command::new(program)
            .arg(url)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
    }
}

/// Waits for the browser's request that has this `state`, and returns its code.
async fn receive_code(listener: TcpListener, state: String) -> Result<String, String> {
    let listener = listener.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener));
    let listener = listener.map_err(|error| error.to_string())?;
    let (sender, mut results) = mpsc::channel(1);
    loop {
        let (stream, _) = tokio::select! {
            Some(result) = results.recv() => return result,
            accepted = listener.accept() => accepted.map_err(|error| error.to_string())?,
        };
        // Each connection has its own task, because browsers also open connections that they never use.
        tokio::spawn(serve_browser(stream, state.clone(), sender.clone()));
    }
}

/// Serves one connection. If its request has this `state`, sends the code or the error to `results`. That happens only
/// after the connection has closed, so that the browser gets its page first.
async fn serve_browser(
    stream: tokio::net::TcpStream,
    state: String,
    results: mpsc::Sender<Result<String, String>>,
) {
    let result = std::sync::OnceLock::new();
    let service = hyper::service::service_fn(|request: http::Request<_>| {
        let text = if let Some(code) = read_code(request.uri(), &state) {
            let _the_first_result_counts = result.set(code);
            "Return to your terminal. You can close this page.\n"
        } else {
            ""
        };
        std::future::ready(Ok::<_, Infallible>(http::Response::new(text.to_owned())))
    });
    let mut server = hyper::server::conn::http1::Builder::new();
    let _disconnected = server.keep_alive(false).serve_connection(TokioIo::new(stream), service).await;
    if let Some(result) = result.into_inner() {
        let _ended = results.send(result).await;
    }
}

/// Returns `None` if the request belongs to no sign-in of this process.
fn read_code(uri: &Uri, state: &str) -> Option<Result<String, String>> {
    let parameter = |name: &str| {
        let mut pairs = form_urlencoded::parse(uri.query()?.as_bytes());
        pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    };
    if parameter("state")? != state {
        return None;
    }
    if let Some(code) = parameter("code") {
        return Some(Ok(code));
    }

    let error = parameter("error").unwrap_or_default();
    let description = parameter("error_description").unwrap_or_default();
    let reason = format!("{error} {description}");
    Some(Err(format!("the provider has refused: {}", sanitize(reason.trim()))))
}

/// Says who has signed in, and which other teams they can act for.
fn describe(target: &AdminArgs) -> Result<String, String> {
    // Without an admin token, the request uses the session that was just saved.
    let session = AdminArgs { admin_token: None, admin_token_file: None, ..target.clone() };
    let Me { grant, mut teams, .. } = fetch(&session, "/v1/me")?;
    let team = grant.team.as_ref().map_or_default(|team| format!(", team {team}"));
    let mut lines = vec![format!("Signed in as {}: {}{team}.", cell(&grant.user), grant.role)];

    if grant.role != Extensible::Known(Role::ReadOnly) {
        teams.retain(|team| Some(team) != grant.team.as_ref());
    }
    if !teams.is_empty() {
        lines.push(format!("Use --team to act for a team: {}.", teams.join(", ")));
    }
    if target.admin_token.is_some() || target.admin_token_file.is_some() {
        lines.push("Commands use the admin token instead, as long as it is set.".to_owned());
    }
    Ok(join_lines(&lines))
}
