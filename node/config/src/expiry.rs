//! Finds API keys and listener certificates that expire soon, to warn before clients are rejected.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, json};
use tollgate_crds::Snapshot;
use yasna::tags::TAG_UTCTIME;

use super::Config;

/// Warn 14 days before expiry. cert-manager and certbot normally renew 30 days before.
const WARNING_PERIOD_S: i64 = 14 * 24 * 3_600;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Max warnings logged per check. `/v1/status` lists all of them.
const MAX_WARNINGS: usize = 20;

/// An API key or certificate, and when it expires.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    at_s: i64,
    /// For example, `key default/alice/laptop`.
    subject: String,
}

impl Expiry {
    pub fn to_json(&self) -> Value {
        json!({"what": self.subject, "ends": self.expires_at()})
    }

    fn expires_at(&self) -> String {
        Timestamp::from_second(self.at_s).map_or_else(|_| "never".to_owned(), |at| at.to_string())
    }
}

/// Returns the keys and certificates that expire soon, earliest first.
pub fn expiring_soon(snapshot: &Snapshot) -> Vec<Expiry> {
    expiring_soon_at(snapshot, Timestamp::now().as_second())
}

/// Expired certificates are included, because listeners still present them to clients.
fn expiring_soon_at(snapshot: &Snapshot, now_s: i64) -> Vec<Expiry> {
    // A key with an ID belongs to a program, which may create a short-lived one for each task.
    let keys = snapshot.consumers.keys().filter(|record| record.id().is_none()).filter_map(|record| {
        let at_s = i64::try_from(record.not_after_s?).ok()?;
        (at_s > now_s).then(|| Expiry { at_s, subject: format!("key {}", record.key) })
    });
    let certificates = snapshot.listeners.iter().flat_map(|listener| {
        let ends = listener.certificates.iter().filter_map(|key| not_after(key.cert.first()?));
        ends.map(|at_s| {
            let subject = format!("certificate of Gateway {}, listener {}", listener.gateway, listener.name);
            Expiry { at_s, subject }
        })
    });
    let expiring = keys.chain(certificates).filter(|expiry| expiry.at_s - now_s < WARNING_PERIOD_S);
    expiring.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Whether something that ends at this Unix time needs a warning.
pub fn is_soon(end_s: i64) -> bool {
    end_s - Timestamp::now().as_second() < WARNING_PERIOD_S
}

/// Returns a certificate's `notAfter` (RFC 5280, section 4.1) in Unix seconds.
pub fn not_after(der: &[u8]) -> Option<i64> {
    let mut end = None;
    // The parser fails because the fields after `validity` are not read. That error is expected.
    let _trailing_data_error = yasna::parse_der(der, |reader| {
        reader.read_sequence(|certificate| {
            certificate.next().read_sequence(|signed| {
                if signed.next().lookahead_tag()?.tag_class == yasna::TagClass::ContextSpecific {
                    signed.next().read_der()?; // `version`, absent in v1 certificates
                }
                for _serial_algorithm_issuer in 0..3 {
                    signed.next().read_der()?;
                }
                signed.next().read_sequence(|validity| {
                    validity.next().read_der()?;
                    let last = validity.next();
                    end = Some(if last.lookahead_tag()? == TAG_UTCTIME {
                        last.read_utctime()?.datetime().unix_timestamp()
                    } else {
                        last.read_generalized_time()?.datetime().unix_timestamp()
                    });
                    Ok(())
                })
            })
        })
    });
    end
}

/// Logs one warning for each key or certificate that expires soon.
pub async fn log_warnings(config: Config) {
    let mut logged = BTreeSet::new();
    loop {
        let expiring = expiring_soon(&config.latest().snapshot);
        for expiry in expiring.iter().filter(|expiry| !logged.contains(*expiry)).take(MAX_WARNINGS) {
            tracing::warn!(ends = expiry.expires_at(), "the {} expires soon or has expired", expiry.subject);
        }
        logged = expiring.into_iter().collect();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn certificate_expiry_is_parsed() {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        // RFC 5280, 4.1.2.5: years until 2049 have two digits, later ones four.
        for (year, end_s) in [(2026, 1_767_225_600), (2049, 2_493_072_000), (2050, 2_524_608_000)] {
            let mut parameters = CertificateParams::new(["a.test".to_owned()]).expect("a name");
            parameters.not_after = date_time_ymd(year, 1, 1);
            let certificate = parameters.self_signed(&key).expect("a certificate");
            assert_eq!(not_after(certificate.der()), Some(end_s), "{year}");
            assert_eq!(not_after(&certificate.der()[..80]), None, "cut short");
        }
        assert_eq!(not_after(b"no certificate"), None);
    }

    #[test]
    fn keys_are_reported_before_they_expire() {
        let ends = [("old", "2026-01-01"), ("next", "2026-02-01"), ("late", "2027-01-01")];
        let keys = ends.iter().enumerate().map(|(digit, (name, day))| {
            let hash = digit.to_string().repeat(64);
            format!("{{name: {name}, hash: 'sha256:{hash}', notAfter: '{day}T00:00:00Z'}}")
        });
        let keys = keys.collect::<Vec<_>>().join(", ");
        let consumer = format!(
            "{{apiVersion: tollgate.dev/v1alpha1, kind: Consumer, metadata: {{name: alice}}, spec: \
             {{apiKeys: [{keys}]}}}}"
        );
        let (resources, unread) = tollgate_crds::parse_as_is("a.yaml", &consumer);
        assert_eq!(unread, []);
        let (snapshot, problems) = tollgate_crds::compile(&resources);
        assert_eq!(problems, []);
        let last_s = 1_769_904_000;
        let what = "key default/alice/next".to_owned();
        let rows = [
            (last_s - WARNING_PERIOD_S, None),
            (last_s - WARNING_PERIOD_S + 1, Some(&what)),
            (last_s - 1, Some(&what)),
            (last_s, None),
        ];
        for (now_s, expected) in rows {
            let expiring = expiring_soon_at(&snapshot, now_s);
            assert_eq!(expiring.first().map(|ending| &ending.subject), expected, "{now_s}: {expiring:?}");
        }
    }
}
