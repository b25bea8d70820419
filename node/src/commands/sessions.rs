//! The sessions of `tollgate login`: one for each admin address, in a file that only the user can read.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use tollgate_admin_types::sign_in::{TokenRequest, Tokens};

use tollgate_runtime::clock;

use super::admin_client::{AdminResponse, RequestBody, admin_url, send_with_token};
use crate::settings::AdminArgs;

pub(super) const TOKEN_PATH: &str = "/auth/token";
const FILE: &str = "sessions.json";

/// The sessions by admin URL.
type Sessions = BTreeMap<String, Session>;

#[derive(Clone, Serialize, Deserialize)]
struct Session {
    /// When the tokens arrived, by this machine's clock, which may differ from the node's.
    received_ms: u64,
    tokens: Tokens,
}

/// The tokens for this address, refreshed if half of their lifetime has passed. `None` without a session.
pub(super) fn current(target: &AdminArgs) -> Result<Option<Tokens>, String> {
    let address = address(target)?;
    let Some(session) = read()?.remove(&address) else { return Ok(None) };
    if !session.is_due() {
        return Ok(Some(session.tokens));
    }
    // Providers accept a refresh token only once, so concurrent commands take turns.
    update(|sessions| {
        let Some(session) = sessions.get_mut(&address) else { return Ok(None) };
        if session.is_due() {
            session.refresh(target)?;
        }
        Ok(Some(session.tokens.clone()))
    })
}

/// Stores the tokens in a response of the node.
pub(super) fn save(target: &AdminArgs, response: AdminResponse) -> Result<(), String> {
    let address = address(target)?;
    let session = Session::read(target, response)?;
    update(|sessions| Ok(sessions.insert(address, session))).map(drop)
}

/// Returns whether there was a session.
pub(super) fn remove(target: &AdminArgs) -> Result<bool, String> {
    let address = address(target)?;
    update(|sessions| Ok(sessions.remove(&address).is_some()))
}

/// The address of the only session, if there is exactly one.
pub(super) fn only_address() -> Result<Option<String>, String> {
    let sessions = read()?;
    Ok(if sessions.len() == 1 { sessions.into_keys().next() } else { None })
}

impl Session {
    fn read(target: &AdminArgs, response: AdminResponse) -> Result<Self, String> {
        let tokens = serde_json::from_str(&response.into_text(target)?);
        let tokens = tokens.map_err(|error| format!("expected tokens from {}: {error}", target.admin))?;
        Ok(Self { received_ms: clock::unix_ms(), tokens })
    }

    fn age_s(&self) -> u64 {
        clock::unix_ms().saturating_sub(self.received_ms) / 1_000
    }

    fn is_due(&self) -> bool {
        self.age_s() >= self.tokens.expires_in_s / 2
    }

    /// Gets new tokens with the refresh token. If that fails, tokens that are still valid are kept, unless the node has
    /// refused the session.
    fn refresh(&mut self, target: &AdminArgs) -> Result<(), String> {
        let hint = |reason: &str| format!("{reason}. Run `tollgate login --admin {}`", target.admin);
        let response = match &self.tokens.refresh_token {
            Some(token) => {
                let request = TokenRequest { refresh_token: Some(token.clone()), ..TokenRequest::default() };
                send_with_token(target, None, Method::POST, TOKEN_PATH, Some(RequestBody::json(&request)))
            }
            None => Err(hint("the session has expired")),
        };

        let is_refused = response.as_ref().is_ok_and(|response| {
            [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&response.status)
        });
        match response.and_then(|response| Self::read(target, response)) {
            Ok(session) => *self = session,
            Err(reason) if is_refused => return Err(hint(&reason)),
            Err(reason) if self.age_s() >= self.tokens.expires_in_s => return Err(reason),
            Err(_) => {}
        }
        Ok(())
    }
}

fn address(target: &AdminArgs) -> Result<String, String> {
    Ok(admin_url(&target.admin, "")?.to_string().trim_end_matches('/').to_owned())
}

fn directory() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = match variable("XDG_CONFIG_HOME") {
        Some(config) => config,
        None => variable("HOME")?.join(".config"),
    };
    Some(config.join("tollgate"))
}

fn read() -> Result<Sessions, String> {
    let Some(path) = directory().map(|directory| directory.join(FILE)).filter(|path| path.exists()) else {
        return Ok(Sessions::new());
    };
    let sessions = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    sessions.map_err(|error| {
        format!("cannot read {}: {error}; remove the file and sign in again", path.display())
    })
}

/// Reads the sessions, applies `change` and writes them back. A lock on the directory keeps other commands out
/// meanwhile. Nothing is written if `change` fails.
fn update<T>(change: impl FnOnce(&mut Sessions) -> Result<T, String>) -> Result<T, String> {
    let directory = directory().ok_or("cannot store the session: neither XDG_CONFIG_HOME nor HOME is set")?;
    let failed = |error: io::Error| format!("cannot write {}: {error}", directory.join(FILE).display());
    DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(failed)?;
    let lock = File::open(&directory).map_err(failed)?;
    lock.lock().map_err(failed)?;
    let mut sessions = read()?;
    let result = change(&mut sessions)?;
    write(&directory, &sessions).map_err(failed)?;
    Ok(result)
}

fn write(directory: &Path, sessions: &Sessions) -> io::Result<()> {
    let temporary = directory.join(FILE).with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(&serde_json::to_vec_pretty(sessions)?)?;
    file.sync_all()?;
    fs::rename(temporary, directory.join(FILE))
}
