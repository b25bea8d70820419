//! Operator-provided certificates, which are read from files and reloaded when they change.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::NodeName;

/// A certificate chain and its private key.
#[derive(Debug, PartialEq)]
pub struct Leaf {
    /// The chain, starting with the node's certificate.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key.
    pub key: PrivateKeyDer<'static>,
}

/// The paths of the operator's PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The node's certificate and any intermediates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
    /// Root certificates to trust in addition to the cluster CA.
    pub roots: PathBuf,
}

/// The contents of the operator's certificate files.
#[derive(Clone, Debug, PartialEq)]
pub struct OperatorCertificates {
    /// The certificate that the node presents.
    pub leaf: Leaf,
    /// Additional trusted roots.
    pub roots: Vec<CertificateDer<'static>>,
}

impl CertificateFiles {
    /// Reads the files. The certificate must be issued for `name`.
    pub fn read(&self, name: NodeName) -> Result<OperatorCertificates, FileError> {
        let chain = read_certificates(&self.certificate)?;
        let found = NodeName::from_certificate(&chain[0])
            .map_err(|reason| FileError::new(&self.certificate, reason))?;
        if found != name {
            let reason = format!("expected a certificate for {name}, got one for {found}");
            return Err(FileError::new(&self.certificate, reason));
        }
        let key = PrivateKeyDer::from_pem_slice(&read_file(&self.key)?)
            .map_err(|reason| FileError::new(&self.key, reason.to_string()))?;
        Ok(OperatorCertificates { leaf: Leaf { chain, key }, roots: read_certificates(&self.roots)? })
    }

    /// Creates the error for files that could not be read at all.
    pub(crate) fn unreadable(&self, reason: &impl fmt::Display) -> FileError {
        FileError::new(&self.certificate, reason.to_string())
    }
}

impl Clone for Leaf {
    fn clone(&self) -> Self {
        Self { chain: self.chain.clone(), key: self.key.clone_key() }
    }
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read_file(path)?).collect();
    let certificates = certificates.map_err(|reason| FileError::new(path, reason.to_string()))?;
    if certificates.is_empty() {
        return Err(FileError::new(path, "the file contains no PEM certificate".to_owned()));
    }
    Ok(certificates)
}

fn read_file(path: &Path) -> Result<Vec<u8>, FileError> {
    fs::read(path).map_err(|reason| FileError::new(path, reason.to_string()))
}

/// A certificate or key file that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct FileError {
    /// The file's path.
    pub path: PathBuf,
    /// The cause.
    pub reason: String,
}

impl FileError {
    fn new(path: &Path, reason: String) -> Self {
        Self { path: path.to_owned(), reason }
    }
}
