//! The cryptography behind TLS.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

/// The provider for connections to clients and backends, and for checking their certificates.
#[expect(deprecated, reason = "the provider with post-quantum algorithms, aws-lc-rs, is a large C build")]
pub fn tls_provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
