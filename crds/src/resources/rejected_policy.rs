//! Records the targets of a policy that failed validation, so that they fail closed.
//!
//! An invalid BackendSecurityPolicy or BackendTLSPolicy must not result in a backend that is called without a
//! credential or in plaintext. Its targets are therefore extracted, as far as possible, and disabled. The same applies
//! to a SecurityPolicy, an EnvoyExtensionPolicy, and to a ClientTrafficPolicy that identifies clients.

use serde_json::Value;

use super::GENERATED_POLICY_PREFIX;

/// A policy that failed validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedPolicy {
    pub(crate) kind: Protection,
    /// The kind and name of each target that could be parsed.
    pub(crate) targets: Vec<(String, String)>,
}

/// The protection that the policy was meant to provide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    /// The credential for a backend.
    Credential,
    /// TLS for the connections to a backend.
    Tls,
    /// Client authentication.
    Access,
}

impl RejectedPolicy {
    /// Extracts the targets of `object`. Returns `None` if it is not a policy that protects its targets.
    pub(crate) fn read(kind: &str, object: &Value) -> Option<Self> {
        let kind = match kind {
            "BackendSecurityPolicy" => Protection::Credential,
            "BackendTLSPolicy" => Protection::Tls,
            "SecurityPolicy" => Protection::Access,
            "EnvoyExtensionPolicy" if !Self::is_generated(object) => Protection::Access,
            "ClientTrafficPolicy" if Self::identifies_clients(&object["spec"]) => Protection::Access,
            _ => return None,
        };
        let text = |target: &Value, name: &str| target[name].as_str().unwrap_or_default().to_owned();
        let target_refs = object["spec"]["targetRefs"].as_array();
        let target_ref = object["spec"].get("targetRef");
        let targets = target_refs
            .into_iter()
            .flatten()
            .chain(target_ref)
            .map(|target| (text(target, "kind"), text(target, "name")))
            .collect();
        Some(Self { kind, targets })
    }

    fn is_generated(object: &Value) -> bool {
        object["metadata"]["name"].as_str().is_some_and(|name| name.starts_with(GENERATED_POLICY_PREFIX))
    }

    /// Whether a ClientTrafficPolicy validates client certificates or detects client addresses. Without its
    /// `clientIPDetection`, an address check would see the proxy instead of the client.
    fn identifies_clients(spec: &Value) -> bool {
        let validates_certificates =
            !spec["tls"]["clientValidation"].is_null() || Self::names_client_ca(spec);
        let detects_addresses = !spec["clientIPDetection"].is_null();
        validates_certificates || detects_addresses
    }

    /// Whether a ClientTrafficPolicy has `caCertificateRefs` anywhere, even below a misspelled or misplaced field.
    pub(crate) fn names_client_ca(spec: &Value) -> bool {
        let mut fields = spec.as_object().into_iter().flatten();
        fields.any(|(name, value)| name == "caCertificateRefs" || Self::names_client_ca(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn malformed_targets_are_read_partially() {
        let object = json!({"spec": {"targetRefs": [{"kind": "Backend", "name": "a"}, 1, {"name": "b"}]}});
        let policy = RejectedPolicy::read("BackendTLSPolicy", &object).unwrap();
        let want =
            [("Backend", "a"), ("", ""), ("", "b")].map(|(kind, name)| (kind.to_owned(), name.to_owned()));
        assert_eq!(policy.targets, want);
        assert_eq!(RejectedPolicy::read("BackendSecurityPolicy", &json!(null)).unwrap().targets, []);
        assert_eq!(RejectedPolicy::read("Backend", &object), None);
        assert_eq!(RejectedPolicy::read("ClientTrafficPolicy", &object), None, "it protects nothing");
        let object =
            json!({"spec": {"tls": {"clientValidation": {}}, "targetRef": {"kind": "Gateway", "name": "g"}}});
        let policy = RejectedPolicy::read("ClientTrafficPolicy", &object).unwrap();
        assert_eq!(policy.targets, [("Gateway".to_owned(), "g".to_owned())]);
    }
}
