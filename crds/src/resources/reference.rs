//! References between resources, as defined by Gateway API.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::text::{Group, KindName, Namespace, ObjectName, SectionName};

/// A reference to the Gateway that a route attaches to.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ParentReference {
    /// Group of the parent. Defaults to `gateway.networking.k8s.io`.
    #[serde(default = "gateway_group")]
    pub(crate) group: Group,
    /// Kind of the parent. Defaults to `Gateway`.
    #[serde(default = "gateway_kind")]
    pub(crate) kind: KindName,
    /// Namespace of the parent. Defaults to the route's namespace.
    pub(crate) namespace: Option<Namespace>,
    /// Name of the parent.
    pub(crate) name: ObjectName,
    /// Name of the listener to attach to. Defaults to all listeners.
    pub(crate) section_name: Option<SectionName>,
    /// Attaches the route only to listeners on this port. Defaults to all ports.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: Option<u16>,
}

/// The target of a policy, in the policy's namespace.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct TargetReference {
    /// Group of the target.
    pub(crate) group: Group,
    /// Kind of the target.
    pub(crate) kind: KindName,
    /// Name of the target.
    pub(crate) name: ObjectName,
}

/// The target of an Envoy Gateway policy, in the policy's namespace.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PolicyTarget {
    /// Group of the target.
    pub(crate) group: Group,
    /// Kind of the target.
    pub(crate) kind: KindName,
    /// Name of the target.
    pub(crate) name: ObjectName,
    /// A section of the target, such as a rule of a route.
    pub(crate) section_name: Option<SectionName>,
}

/// Selects the targets of an Envoy Gateway policy by label.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct TargetSelector {
    /// Group of the targets.
    #[serde(default = "gateway_group")]
    #[expect(dead_code, reason = "the kind alone identifies the targets")]
    pub(crate) group: Group,
    /// Kind of the targets.
    pub(crate) kind: KindName,
    /// Labels that a target must all have.
    #[serde(default)]
    pub(crate) match_labels: BTreeMap<String, String>,
    /// Label conditions that must all match.
    #[serde(default)]
    pub(crate) match_expressions: Vec<LabelExpression>,
}

/// A Kubernetes label selector.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct LabelSelector {
    /// Labels that an object must all have.
    #[serde(default)]
    pub(crate) match_labels: BTreeMap<String, String>,
    /// Label conditions that must all match.
    #[serde(default)]
    pub(crate) match_expressions: Vec<LabelExpression>,
}

impl LabelSelector {
    /// Whether the selector matches an object with these labels.
    pub(crate) fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        let is_met = |LabelExpression { key, operator, values }: &LabelExpression| {
            let value = labels.get(key);
            match operator {
                LabelOperator::In => value.is_some_and(|value| values.contains(value)),
                LabelOperator::NotIn => !value.is_some_and(|value| values.contains(value)),
                LabelOperator::Exists => value.is_some(),
                LabelOperator::DoesNotExist => value.is_none(),
            }
        };
        self.match_labels.iter().all(|(name, value)| labels.get(name) == Some(value))
            && self.match_expressions.iter().all(is_met)
    }
}

/// A condition on a label.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct LabelExpression {
    /// The label key.
    pub(crate) key: String,
    /// How the label is compared with `values`.
    pub(crate) operator: LabelOperator,
    /// The values for In and NotIn.
    #[serde(default)]
    pub(crate) values: Vec<String>,
}

/// A label selector operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum LabelOperator {
    /// The label has one of the values.
    In,
    /// The label has none of the values, or is missing.
    NotIn,
    /// The label is present.
    Exists,
    /// The label is missing.
    DoesNotExist,
}

/// A reference to an object in the same namespace.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct LocalReference {
    /// Group of the object; empty for the core group.
    pub(crate) group: Group,
    /// Kind of the object.
    pub(crate) kind: KindName,
    /// Name of the object.
    pub(crate) name: ObjectName,
}

/// A reference to a Secret.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SecretReference {
    /// Group of the object. Defaults to the core group (empty).
    #[serde(default = "core_group")]
    pub(crate) group: Group,
    /// Kind of the object. Defaults to `Secret`.
    #[serde(default = "secret_kind")]
    pub(crate) kind: KindName,
    /// Name of the object.
    pub(crate) name: ObjectName,
    /// Namespace of the object. Defaults to the local namespace. Another namespace must have a ReferenceGrant.
    pub(crate) namespace: Option<Namespace>,
}

impl SecretReference {
    /// Refers to a Secret in the same namespace.
    pub(crate) fn local(name: &str) -> Self {
        Self { group: core_group(), kind: secret_kind(), name: ObjectName(name.to_owned()), namespace: None }
    }
}

pub(super) fn gateway_group() -> Group {
    Group(super::GATEWAY_GROUP.to_owned())
}

fn gateway_kind() -> KindName {
    KindName("Gateway".to_owned())
}

pub(super) fn core_group() -> Group {
    Group(String::new())
}

fn secret_kind() -> KindName {
    KindName("Secret".to_owned())
}

pub(super) fn service_kind() -> KindName {
    KindName("Service".to_owned())
}

pub(super) fn default_weight() -> u32 {
    1
}
