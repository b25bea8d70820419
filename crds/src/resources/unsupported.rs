//! Messages for unsupported kinds in a manifest, so that no resource is skipped silently.

/// API groups of Kubernetes infrastructure kinds, which do not configure a gateway.
const INFRASTRUCTURE_GROUPS: [&str; 8] = [
    "",
    "apps",
    "batch",
    "autoscaling",
    "policy",
    "rbac.authorization.k8s.io",
    "networking.k8s.io",
    "apiextensions.k8s.io",
];

/// Returns the `expected` text of the problem that reports an unsupported kind.
pub(crate) fn unsupported_kind_message(group: &str, kind: &str) -> String {
    if INFRASTRUCTURE_GROUPS.contains(&group) {
        format!("a gateway resource: {kind} is Kubernetes infrastructure and is ignored")
    } else {
        format!("a supported kind: {kind} of group {group} is not supported and is ignored")
    }
}
