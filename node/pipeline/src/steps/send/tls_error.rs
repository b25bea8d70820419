//! Describes TLS errors on upstream connections, so that the operator can see what is wrong with a certificate.

use std::error::Error;
use std::io;
use std::iter;

use rustls::CertificateError;

/// Describes the TLS error in the source chain of `error`, if there is one.
pub(crate) fn describe(error: &(dyn Error + 'static)) -> Option<&'static str> {
    let mut causes = iter::successors(Some(error), |&error| error.source());
    let tls_error = causes.find_map(|cause| {
        // `io::Error` does not return the error that it wraps from `source()`.
        let wrapped = || cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<rustls::Error>();
        cause.downcast_ref::<rustls::Error>().or_else(wrapped)
    })?;
    let rustls::Error::InvalidCertificate(cert_error) = tls_error else {
        return Some("the TLS handshake failed");
    };
    let is_name_mismatch = matches!(
        cert_error,
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
    );
    Some(if matches!(cert_error, CertificateError::Expired | CertificateError::ExpiredContext { .. }) {
        "its certificate is expired"
    } else if is_name_mismatch {
        "its certificate is for a different host name"
    } else if *cert_error == CertificateError::UnknownIssuer {
        "its certificate is not signed by a trusted CA"
    } else {
        "its certificate is not valid"
    })
}
