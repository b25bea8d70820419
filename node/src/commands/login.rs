//! `tollgate login` and `tollgate logout`. The browser returns the provider's code to a loopback port (RFC 8252).

use std::convert::Infallible;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use http::{Method, Uri};
use hyper_util::rt::TokioIo;
use openidconnect::PkceCodeChallenge;
use serde_json::json;
use tokio::sync::mpsc;

use super::admin_client::{RequestBody, call_admin, send_with_token};
use super::inspect::{format_fields, items, parse_response, print_result, sanitize};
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
    let send =
        |path, body| send_with_token((target, None), Method::POST, path, Some(RequestBody::json(&body)));
    let listener = (!no_browser).then(|| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).transpose();
    let listener =
        listener.map_err(|error| format!("cannot listen on 127.0.0.1: {error}; use --no-browser"))?;
    let port = listener.as_ref().and_then(|listener| Some(listener.local_addr().ok()?.port()));
    let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
    let started = send("/auth/start", json!({"challenge": challenge.as_str(), "port": port, "team": team}))?;
    let [url, state] = format_fields(&parse_response(&started.into_text(target)?)?, ["url", "state"]);
    eprintln!("To sign in, open this URL in a browser:\n\n{}\n", sanitize(&url));
    let code = if let Some(listener) = listener {
        open_browser(&url);
        let code = async { tokio::time::timeout(TIMEOUT, receive_code(listener, state.clone())).await };
        tollgate_ledger::outbound::runtime()?.block_on(code).map_err(|_| "the sign-in timed out")??
    } else {
        eprint!("Then paste the code that it shows: ");
        std::io::stdin().lines().next().and_then(Result::ok).ok_or("no code was entered")?
    };
    let response = send(
        sessions::TOKEN_PATH,
        json!({"code": code.trim(), "state": state, "verifier": verifier.secret()}),
    )?;
    sessions::save(target, response)
}

/// Failure is fine, because the URL is printed too.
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
        let sender = sender.clone();
        let state = state.clone();
        // Browsers also open connections that they never use.
        tokio::spawn(async move {
            let result = std::sync::OnceLock::new();
            let service = hyper::service::service_fn(|request: http::Request<_>| {
                let found = read_code(request.uri(), &state).map(|found| result.get_or_init(|| found));
                let text =
                    if found.is_some() { "Return to your terminal. You can close this page.\n" } else { "" };
                std::future::ready(Ok::<_, Infallible>(http::Response::new(text.to_owned())))
            });
            let mut server = hyper::server::conn::http1::Builder::new();
            let _disconnected =
                server.keep_alive(false).serve_connection(TokioIo::new(stream), service).await;
            if let Some(result) = result.into_inner() {
                let _ended = sender.send(result).await;
            }
        });
    }
}

/// Returns `None` if the request belongs to no sign-in of this process.
fn read_code(uri: &Uri, state: &str) -> Option<Result<String, String>> {
    let parameter = |name: &str| {
        let mut pairs = form_urlencoded::parse(uri.query()?.as_bytes());
        pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    };
    let reason = ["error", "error_description"].map(|name| parameter(name).unwrap_or_default()).join(" ");
    (parameter("state")? == state).then(|| {
        parameter("code").ok_or_else(|| format!("the provider has refused: {}", sanitize(reason.trim())))
    })
}

fn describe(target: &AdminArgs) -> Result<String, String> {
    let session = AdminArgs { admin_token: None, admin_token_file: None, ..target.clone() };
    let me = parse_response(&call_admin(&session, Method::GET, "/v1/me")?)?;
    let [user, role, team] = format_fields(&me, ["user", "role", "team"]);
    let team = if me["team"].is_null() { String::new() } else { format!(", team {team}") };
    let mut lines = vec![format!("Signed in as {user}: {role}{team}.")];
    let others: Vec<&str> = items(&me["teams"])
        .filter(|team| **team != me["team"] || role == "read-only")
        .filter_map(|team| team.as_str())
        .collect();
    lines.extend(
        (!others.is_empty()).then(|| format!("Use --team to act for a team: {}.", others.join(", "))),
    );
    let is_overridden = target.admin_token.is_some() || target.admin_token_file.is_some();
    lines.extend(
        is_overridden.then(|| "Commands use the admin token instead, as long as it is set.".to_owned()),
    );
    Ok(lines.iter().map(|line| sanitize(line) + "\n").collect())
}
