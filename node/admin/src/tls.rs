//! The admin port's certificate. Its files are read again when clients connect, so a renewal needs no restart.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

/// The shortest time between two reads of the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A certificate chain and its private key, in PEM files.
pub struct CertificateFiles {
    /// The files of the chain and of the key.
    paths: [PathBuf; 2],
    state: Mutex<State>,
}

struct State {
    read_at: Instant,
    /// The last pair that was valid.
    key: Arc<CertifiedKey>,
    /// Whether the last read failed, so that a lasting failure is logged only once.
    is_failing: bool,
}

/// Why the files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("{}: expected {expected}", path.display())]
    Invalid { path: PathBuf, expected: String },
}

impl CertificateFiles {
    pub fn open(chain: PathBuf, key: PathBuf) -> Result<Self, CertificateError> {
        let paths = [chain, key];
        let state = State { read_at: Instant::now(), key: read(&paths)?, is_failing: false };
        Ok(Self { paths, state: Mutex::new(state) })
    }

    /// The two files of a renewal are not written at once, so an invalid pair leaves the previous one in use.
    pub(crate) fn current(&self) -> Arc<CertifiedKey> {
        let mut state = self.state.lock();
        if state.read_at.elapsed() >= RELOAD_INTERVAL {
            let result = read(&self.paths);
            if let Err(error) = &result
                && !state.is_failing
            {
                tracing::warn!("the admin port keeps its previous certificate: {error}");
            }
            let is_failing = result.is_err();
            let key = result.unwrap_or_else(|_| Arc::clone(&state.key));
            *state = State { read_at: Instant::now(), key, is_failing };
        }
        Arc::clone(&state.key)
    }
}

fn read([chain, key]: &[PathBuf; 2]) -> Result<Arc<CertifiedKey>, CertificateError> {
    let text = |path: &PathBuf| {
        std::fs::read_to_string(path).map_err(|source| CertificateError::Read { path: path.clone(), source })
    };
    // Errors name the entries of a Kubernetes TLS Secret, `tls.crt` and `tls.key`. Name the files instead.
    tollgate_crds::certified_key(&text(chain)?, &text(key)?).map(Arc::new).map_err(|(part, expected)| {
        let expected = expected.replace("tls.crt", &chain.to_string_lossy());
        CertificateError::Invalid { path: if part == "tls.key" { key } else { chain }.clone(), expected }
    })
}

impl ResolvesServerCert for CertificateFiles {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

/// Leaves out the key.
impl fmt::Debug for CertificateFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.paths.fmt(f)
    }
}
