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
pub struct OwnCertificates {
    /// The certificate that the node presents.
    pub leaf: Leaf,
    /// Additional trusted roots.
    pub roots: Vec<CertificateDer<'static>>,
}

impl CertificateFiles {
    /// Reads the files. The certificate must be issued for `name`.
    pub fn read(&self, name: NodeName) -> Result<OwnCertificates, FileError> {
        let chain = certificates(&self.certificate)?;
        let found = NodeName::of(&chain[0]).map_err(|why| FileError::new(&self.certificate, why))?;
        if found != name {
            let why = format!("expected a certificate for {name}, got one for {found}");
            return Err(FileError::new(&self.certificate, why));
        }
        let key = PrivateKeyDer::from_pem_slice(&content(&self.key)?)
            .map_err(|why| FileError::new(&self.key, why.to_string()))?;
        Ok(OwnCertificates { leaf: Leaf { chain, key }, roots: certificates(&self.roots)? })
    }

    /// Creates the error for files that could not be read at all.
    pub(crate) fn unreadable(&self, why: &impl fmt::Display) -> FileError {
        FileError::new(&self.certificate, why.to_string())
    }
}

impl Clone for Leaf {
    fn clone(&self) -> Self {
        Self { chain: self.chain.clone(), key: self.key.clone_key() }
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&content(path)?).collect();
    let certificates = certificates.map_err(|why| FileError::new(path, why.to_string()))?;
    if certificates.is_empty() {
        return Err(FileError::new(path, "the file contains no PEM certificate".to_owned()));
    }
    Ok(certificates)
}

fn content(path: &Path) -> Result<Vec<u8>, FileError> {
    fs::read(path).map_err(|why| FileError::new(path, why.to_string()))
}

/// A certificate or key file that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {why}")]
pub struct FileError {
    /// The file's path.
    pub path: PathBuf,
    /// The cause.
    pub why: String,
}

impl FileError {
    fn new(path: &Path, why: String) -> Self {
        Self { path: path.to_owned(), why }
    }
}
