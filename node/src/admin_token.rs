//! Loads the admin token, and follows the changes of its file or Kubernetes Secret.
//!
//! A source that is empty or cannot be read changes nothing, so a mistake neither opens the admin API nor locks it.

use std::error::Error;
use std::io;
use std::path::Path;
use std::time::Duration;

use tollgate_admin::SharedToken;
use tollgate_cluster::identity::directory::ADMIN_TOKEN_FILE;
use tollgate_kubernetes::AdminSecret;

use crate::settings::Run;

const FILE_INTERVAL: Duration = Duration::from_secs(1);
const SECRET_INTERVAL: Duration = Duration::from_secs(5);

/// The values of the token that a source has now. There is at least one.
type Reading = Result<Vec<String>, Box<dyn Error>>;

/// Returns the token that the arguments name, if any. `data` is the data directory.
pub(crate) fn load(run: &Run, data: &Path) -> Result<Option<SharedToken>, Box<dyn Error>> {
    let argument = run.admin_token.clone().filter(|token| !token.is_empty());
    if argument.is_none()
        && let Some(name) = &run.in_kubernetes.admin_token_secret
    {
        // The file that gets a copy of the Secret's token. With a wrapping key, none is kept in the data directory.
        let mut copy = run.admin_token_file.clone();
        if run.loaded.wrapping.current.is_some() {
            let _usually_absent = std::fs::remove_file(data.join(ADMIN_TOKEN_FILE));
        } else {
            copy.get_or_insert_with(|| data.join(ADMIN_TOKEN_FILE));
        }
        let secret = AdminSecret::connect(name, copy)?;
        return follow(secret.load()?, SECRET_INTERVAL, move || Ok(secret.read()?)).map(Some);
    }
    if let Some(path) = run.admin_token_file.clone() {
        return follow(read_file(&path)?, FILE_INTERVAL, move || read_file(&path)).map(Some);
    }
    warn_of_variables(argument.as_slice());
    Ok(argument.map(|token| SharedToken::new(vec![token])))
}

fn read_file(path: &Path) -> Reading {
    let read = || {
        let values = lines(&std::fs::read_to_string(path)?);
        if values.is_empty() { Err(io::Error::other("the file has no token")) } else { Ok(values) }
    };
    Ok(read().map_err(|error| format!("--admin-token-file {}: {error}", path.display()))?)
}

/// The tokens in the text of a file. The CLI sends the first.
pub(crate) fn lines(text: &str) -> Vec<String> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

/// Calls `read` periodically on a thread of its own, until the process exits.
fn follow(
    first: Vec<String>,
    interval: Duration,
    read: impl Fn() -> Reading + Send + 'static,
) -> Result<SharedToken, Box<dyn Error>> {
    warn_of_variables(&first);
    let token = SharedToken::new(first);
    let followed = token.clone();
    let mut is_failing = false;
    std::thread::Builder::new().name("admin-token".to_owned()).spawn(move || {
        loop {
            std::thread::sleep(interval);
            let reading = read();
            match &reading {
                Ok(values) => {
                    let has_changed = followed.replace(values.clone());
                    if has_changed {
                        tracing::info!("the admin token has changed; valid values: {}", values.len());
                        warn_of_variables(values);
                    }
                }
                // Only the first failure in a row is logged.
                Err(_) if is_failing => {}
                Err(error) => tracing::warn!("keeping the admin token: {error}"),
            }
            is_failing = reading.is_err();
        }
    })?;
    Ok(token)
}

fn warn_of_variables(values: &[String]) {
    if values.iter().any(|value| tollgate_crds::is_unexpanded_variable(value)) {
        tracing::warn!(
            "the admin token is the name of a variable that was not expanded, so the admin API refuses it"
        );
    }
}
