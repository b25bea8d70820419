//! Describes TLS errors on upstream connections, so that the operator can see what is wrong with a certificate.

use std::error::Error;
use std::io;
use std::iter;

use rustls::CertificateError;

/// Describes the TLS error in the source chain of `error`, if there is one.
pub(super) fn reason(error: &(dyn Error + 'static)) -> Option<&'static str> {
    let mut causes = iter::successors(Some(error), |&error| error.source());
    let tls = causes.find_map(|cause| {
        // `io::Error` does not return the error that it wraps from `source()`.
        let held = || cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<rustls::Error>();
        cause.downcast_ref::<rustls::Error>().or_else(held)
    })?;
    let rustls::Error::InvalidCertificate(why) = tls else {
        return Some("the TLS handshake failed");
    };
    let is_of_another =
        matches!(why, CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. });
    Some(if matches!(why, CertificateError::Expired | CertificateError::ExpiredContext { .. }) {
        "its certificate is expired"
    } else if is_of_another {
        "its certificate is for a different host name"
    } else if *why == CertificateError::UnknownIssuer {
        "its certificate is not signed by a trusted CA"
    } else {
        "its certificate is not valid"
    })
}
