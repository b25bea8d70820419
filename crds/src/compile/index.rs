//! Indexes all resources by kind and name, so that the rest of the compiler can resolve references. The first resource
//! with a name is used, and duplicates are reported.
//!
//! `Loaded` is a parsed resource with its source location. A *rejected* resource is one that failed validation. The
//! index also remembers the targets of rejected policies, which must not be served without their protection. An
//! `expected` text completes a problem's message, as in "expected an existing Secret".

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::settings::CompileSettings;
use crate::load::Loaded;
use crate::problem::{Expected, Problem};
use crate::resources::{
    AdminTokenSpec, AiGatewayRouteSpec, AiServiceBackendSpec, BackendSecurityPolicySpec, BackendSpec,
    BackendTlsPolicySpec, BackendTrafficPolicySpec, BillMappingSpec, BillingAccountSpec, CapacitySpec,
    ClientTrafficPolicySpec, ConfigMapContent, ContentLogSpec, EndpointSliceContent, EnvoyProxySpec,
    ExtensionPolicySpec, GatewayClassSpec, GatewayConfigSpec, GatewaySpec, GuardrailSpec, HttpRouteSpec,
    InferenceObjectiveSpec, InferencePoolSpec, McpRouteSpec, NamespaceContent, PodContent, PriceListSpec,
    Protection, QuotaPolicySpec, ReferenceGrantSpec, RejectedPolicy, Resource, ResponseCacheSpec,
    SERVICE_LABEL, SecretContent, SecurityPolicySpec, ServiceSpec, SignInSpec, TeamSpec,
};
use crate::snapshot::{ReferenceSet, ResourceName, labels_match};

/// A resource and its typed spec.
#[derive(Debug)]
pub(super) struct Entry<'a, T> {
    pub(super) loaded: &'a Loaded,
    pub(super) spec: &'a T,
}

impl<T> Clone for Entry<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Entry<'_, T> {}

/// The resources of one kind, with lookup by name and iteration in input order.
#[derive(Debug)]
pub(super) struct Entries<'a, T> {
    in_order: Vec<Entry<'a, T>>,
    by_name: BTreeMap<&'a ResourceName, usize>,
}

/// The Secrets by name, including rejected ones.
pub(super) type Secrets = OrdMap<ResourceName, Arc<Loaded>>;

/// All resources except Consumers and Budgets, which are compiled one by one.
#[derive(Debug, Default)]
pub(super) struct Index<'a> {
    pub(super) settings: CompileSettings,
    all: Vec<&'a Loaded>,
    pub(super) classes: Entries<'a, GatewayClassSpec>,
    pub(super) gateways: Entries<'a, GatewaySpec>,
    pub(super) configs: Entries<'a, GatewayConfigSpec>,
    /// AIGatewayRoutes.
    pub(super) routes: Entries<'a, AiGatewayRouteSpec>,
    pub(super) http_routes: Entries<'a, HttpRouteSpec>,
    pub(super) mcp_routes: Entries<'a, McpRouteSpec>,
    pub(super) service_backends: Entries<'a, AiServiceBackendSpec>,
    /// BackendSecurityPolicies, which hold the credentials for upstreams.
    pub(super) security_policies: Entries<'a, BackendSecurityPolicySpec>,
    /// Envoy Gateway's Backends, which are only addresses. `service_backends` are the AIServiceBackends.
    pub(super) backends: Entries<'a, BackendSpec>,
    pub(super) tls_policies: Entries<'a, BackendTlsPolicySpec>,
    secrets: Option<&'a Secrets>,
    config_maps: Entries<'a, ConfigMapContent>,
    services: Entries<'a, ServiceSpec>,
    /// Keyed by the name of their Service.
    slices: BTreeMap<ResourceName, Vec<&'a EndpointSliceContent>>,
    namespaces: Entries<'a, NamespaceContent>,
    pods: Entries<'a, PodContent>,
    /// The Secrets, ConfigMaps, Services, slices, namespaces and pods that were looked up. A cluster has many of these,
    /// and only a change to one that is recorded here requires a new compilation.
    references: RefCell<ReferenceSet>,
    pub(super) pools: Entries<'a, InferencePoolSpec>,
    /// BackendTrafficPolicies.
    pub(super) traffic_policies: Entries<'a, BackendTrafficPolicySpec>,
    pub(super) client_policies: Entries<'a, ClientTrafficPolicySpec>,
    pub(super) envoy_proxies: Entries<'a, EnvoyProxySpec>,
    pub(super) extension_policies: Entries<'a, ExtensionPolicySpec>,
    /// SecurityPolicies, which authenticate and authorize clients.
    pub(super) access_policies: Entries<'a, SecurityPolicySpec>,
    pub(super) quota_policies: Entries<'a, QuotaPolicySpec>,
    pub(super) capacities: Entries<'a, CapacitySpec>,
    pub(super) guardrails: Entries<'a, GuardrailSpec>,
    pub(super) content_logs: Entries<'a, ContentLogSpec>,
    pub(super) response_caches: Entries<'a, ResponseCacheSpec>,
    pub(super) objectives: Entries<'a, InferenceObjectiveSpec>,
    pub(super) price_lists: Entries<'a, PriceListSpec>,
    pub(super) billing_accounts: Entries<'a, BillingAccountSpec>,
    pub(super) bill_mappings: Entries<'a, BillMappingSpec>,
    pub(super) sign_ins: Entries<'a, SignInSpec>,
    pub(super) teams: Entries<'a, TeamSpec>,
    pub(super) admin_tokens: Entries<'a, AdminTokenSpec>,
    pub(super) grants: Entries<'a, ReferenceGrantSpec>,
    /// The kind and name of each resource that failed validation.
    rejected: BTreeSet<(&'a str, &'a ResourceName)>,
    /// Backends whose BackendSecurityPolicy was rejected.
    pub(super) without_credential: BTreeSet<ResourceName>,
    /// The kind and name of each Backend or Service whose BackendTLSPolicy was rejected.
    pub(super) without_tls: BTreeSet<(String, ResourceName)>,
    /// The kind and name of each Gateway or route whose access policy cannot be enforced. An empty kind and name cover
    /// the whole namespace.
    without_access: BTreeSet<(String, ResourceName)>,
    /// The kind and name of each policy that has disabled a whole namespace, because its targets are unknown.
    pub(super) untargeted: BTreeSet<(&'static str, ResourceName)>,
}

impl<'a> Index<'a> {
    /// Indexes `resources` and reports duplicates. The targets of rejected policies are recorded as disabled.
    pub(super) fn new(
        resources: &'a [Arc<Loaded>],
        secrets: &'a Secrets,
        settings: &CompileSettings,
        problems: &mut Vec<Problem>,
    ) -> Self {
        let all = resources.iter().map(Arc::as_ref).collect();
        let mut index = Self { settings: settings.clone(), all, secrets: Some(secrets), ..Self::default() };
        for loaded in resources {
            let is_new = match &loaded.resource {
                Resource::GatewayClass(spec) => index.classes.add(loaded, spec),
                Resource::Gateway(spec) => index.gateways.add(loaded, spec),
                Resource::AiGatewayRoute(spec) => index.routes.add(loaded, spec),
                Resource::HttpRoute(spec) => index.http_routes.add(loaded, spec),
                Resource::AiServiceBackend(spec) => index.service_backends.add(loaded, spec),
                Resource::BackendSecurityPolicy(spec) => index.security_policies.add(loaded, spec),
                Resource::GatewayConfig(spec) => index.configs.add(loaded, spec),
                Resource::Backend(spec) => index.backends.add(loaded, spec),
                Resource::BackendTlsPolicy(spec) => index.tls_policies.add(loaded, spec),

                Resource::ConfigMap(content) => index.config_maps.add(loaded, content),
                Resource::Service(spec) => index.services.add(loaded, spec),
                Resource::EndpointSlice(slice) => index.add_slice(loaded, slice),
                Resource::Namespace(content) => index.namespaces.add(loaded, content),
                Resource::Pod(content) => index.pods.add(loaded, content),
                Resource::InferencePool(spec) => index.pools.add(loaded, spec),
                Resource::BackendTrafficPolicy(spec) => index.traffic_policies.add(loaded, spec),
                Resource::ClientTrafficPolicy(spec) => index.client_policies.add(loaded, spec),
                Resource::EnvoyProxy(spec) => {
                    problems.push(loaded.ignored("spec", "no settings (Tollgate does not run Envoy)"));
                    index.envoy_proxies.add(loaded, spec)
                }
                Resource::ExtensionPolicy(spec) => index.extension_policies.add(loaded, spec),
                Resource::SecurityPolicy(spec) => index.access_policies.add(loaded, spec),
                Resource::QuotaPolicy(spec) => index.quota_policies.add(loaded, spec),
                Resource::McpRoute(spec) => index.mcp_routes.add(loaded, spec),
                // These kinds are indexed elsewhere, where their duplicates are detected too.
                Resource::Secret(_) | Resource::Consumer(_) | Resource::Budget(_) => true,
                Resource::Capacity(spec) => index.capacities.add(loaded, spec),
                Resource::ContentLog(spec) => index.content_logs.add(loaded, spec),
                Resource::ResponseCache(spec) => index.response_caches.add(loaded, spec),
                Resource::Guardrail(spec) => index.guardrails.add(loaded, spec),
                Resource::InferenceObjective(spec) => index.objectives.add(loaded, spec),
                Resource::PriceList(spec) => index.price_lists.add(loaded, spec),
                Resource::BillMapping(spec) => index.bill_mappings.add(loaded, spec),
                Resource::BillingAccount(spec) => index.billing_accounts.add(loaded, spec),
                Resource::SignIn(spec) => index.sign_ins.add(loaded, spec),
                Resource::Team(spec) => index.teams.add(loaded, spec),
                Resource::AdminToken(spec) => index.admin_tokens.add(loaded, spec),
                Resource::ReferenceGrant(spec) => index.grants.add(loaded, spec),
                Resource::Rejected => {
                    index.rejected.insert((loaded.kind, &loaded.name));
                    true
                }
                Resource::RejectedPolicy(policy) => {
                    index.disable_targets(loaded, policy);
                    true
                }
            };
            if !is_new {
                problems.push(duplicate(loaded));
            }
        }
        index.report_class_parameters(problems);
        index
    }

    fn report_class_parameters(&self, problems: &mut Vec<Problem>) {
        for class in self.classes.iter() {
            // Any `controllerName` is accepted, and `description` is informational.
            let GatewayClassSpec { controller_name: _, parameters_ref, description: _ } = class.spec;
            if parameters_ref.is_some() {
                let expected = "no parametersRef (GatewayClass parameters are not supported)";
                problems.push(class.loaded.ignored("spec.parametersRef", expected));
            }
        }
    }

    /// All resources in input order, including rejected ones.
    pub(super) fn all(&self) -> impl Iterator<Item = &'a Loaded> {
        self.all.iter().copied()
    }

    pub(super) fn is_tenant(&self, loaded: &Loaded) -> bool {
        self.settings.is_tenant(loaded)
    }

    /// The sort key that decides conflicts between namespaces: the platform first, then the oldest, then by name.
    pub(super) fn precedence<'l>(&self, loaded: &'l Loaded) -> (bool, (u64, &'l ResourceName)) {
        (self.is_tenant(loaded), loaded.precedence())
    }

    /// Finds a Secret. An error is the `expected` text for the reference.
    pub(super) fn secret(&self, name: &ResourceName) -> Result<Entry<'a, SecretContent>, Expected> {
        self.record_lookup("Secret", name);
        match self.secrets.and_then(|secrets| secrets.get(name)) {
            Some(loaded) if let Resource::Secret(spec) = &loaded.resource => Ok(Entry { loaded, spec }),
            Some(_) => Err(Expected::valid("Secret", name)),
            None => Err(self.missing("Secret", name)),
        }
    }

    /// Finds a ConfigMap. An error is the `expected` text for the reference.
    pub(super) fn config_map(&self, name: &ResourceName) -> Result<Entry<'a, ConfigMapContent>, Expected> {
        self.record_lookup("ConfigMap", name);
        self.config_maps.find(name).ok_or_else(|| self.missing("ConfigMap", name))
    }

    /// Finds a Service and its EndpointSlices. Returns `None` for an unknown Service, as is usual outside Kubernetes.
    pub(super) fn service(
        &self,
        name: &ResourceName,
    ) -> Option<(&'a ServiceSpec, &[&'a EndpointSliceContent])> {
        self.record_lookup("Service", name);
        self.record_lookup("EndpointSlice", name);
        let service = self.services.find(name)?.spec;
        Some((service, self.slices.get(name).map_or(&[], Vec::as_slice)))
    }

    /// Whether the node can see the cluster's Services. It tests for `default/kubernetes`, which every cluster has.
    pub(super) fn can_list_services(&self) -> bool {
        self.service(&ResourceName::new("default", "kubernetes")).is_some()
    }

    /// The labels of a namespace. An undefined namespace has only its name label.
    pub(super) fn labels_of(&self, namespace: &str) -> BTreeMap<String, String> {
        let name = ResourceName::new("", namespace);
        self.record_lookup("Namespace", &name);
        let defined = self.namespaces.find(&name).map(|found| found.loaded.metadata().labels.clone());
        let mut labels = defined.unwrap_or_default();
        labels.insert(NAME_LABEL.to_owned(), namespace.to_owned());
        labels
    }

    /// The address and labels of each ready pod in the namespace that matches `labels`.
    pub(super) fn ready_pods(
        &self,
        namespace: &str,
        labels: &BTreeMap<String, String>,
    ) -> Vec<(&'a str, &'a BTreeMap<String, String>)> {
        self.references.borrow_mut().record_pods(namespace, labels);
        let matching = self.pods.iter().filter(|pod| {
            pod.loaded.name.namespace == namespace && labels_match(labels, &pod.loaded.metadata().labels)
        });
        matching.filter_map(|pod| Some((pod.spec.ready_address()?, &pod.loaded.metadata().labels))).collect()
    }

    /// Whether the Gateway exists and has a listener with this name.
    pub(super) fn has_listener(&self, gateway: &ResourceName, name: &str) -> bool {
        let gateway = self.gateways.find(gateway);
        gateway.is_some_and(|gateway| gateway.spec.listeners.iter().any(|listener| &*listener.name == name))
    }

    /// The rule names of an AIGatewayRoute or HTTPRoute, or `None` if the route does not exist.
    pub(super) fn rule_names(&self, route: &ResourceName) -> Option<Vec<&'a str>> {
        if let Some(route) = self.routes.find(route) {
            return Some(route.spec.rules.iter().filter_map(|rule| rule.name.as_deref()).collect());
        }
        let route = self.http_routes.find(route)?;
        Some(route.spec.rules.iter().filter_map(|rule| rule.name.as_deref()).collect())
    }

    fn record_lookup(&self, kind: &'static str, name: &ResourceName) {
        self.references.borrow_mut().record(kind, name);
    }

    /// Indexes an EndpointSlice by its Service. Always returns true ("the name is new"), because its own name is
    /// unused.
    fn add_slice(&mut self, loaded: &Loaded, slice: &'a EndpointSliceContent) -> bool {
        if let Some(service) = loaded.metadata().labels.get(SERVICE_LABEL) {
            let service = ResourceName::new(&*loaded.name.namespace, service);
            self.slices.entry(service).or_default().push(slice);
        }
        true
    }

    /// Returns the objects that were looked up, for the kinds that matter only when another resource refers to them.
    pub(super) fn into_references(self) -> ReferenceSet {
        self.references.into_inner()
    }

    /// The `expected` text for a reference to a resource that is missing or was rejected.
    pub(super) fn missing(&self, kind: &str, name: &ResourceName) -> Expected {
        if self.rejected.contains(&(kind, name)) {
            Expected::valid(kind, name)
        } else {
            // A well-known backend such as `openai` is created automatically once its API key is set, so the text says
            // how.
            let provider =
                PROVIDERS.iter().find(|(known, _)| kind == "AIServiceBackend" && name.name == *known);
            let hint = match provider {
                Some((_, variable)) => format!("; set {variable} in the node's environment to create it"),
                None => String::new(),
            };
            Expected::existing(kind, name, &hint)
        }
    }

    /// Whether this resource is defined but failed validation.
    pub(super) fn is_rejected(&self, kind: &str, name: &ResourceName) -> bool {
        self.rejected.iter().any(|(rejected, found)| *rejected == kind && *found == name)
    }

    /// Whether an access policy that cannot be enforced targets `name` as one of `kinds`, or its whole namespace.
    pub(super) fn has_unenforceable_policy(&self, kinds: &[&str], name: &ResourceName) -> bool {
        let named = |kind: &&str| self.without_access.contains(&((*kind).to_owned(), name.clone()));
        self.without_access.contains(&whole_namespace(&name.namespace)) || kinds.iter().any(named)
    }

    /// Disables the targets of a policy that cannot be enforced, so that they are never served without its protection.
    pub(super) fn disable_targets(&mut self, loaded: &Loaded, policy: &RejectedPolicy) {
        let namespace = loaded.name.namespace.as_str();
        if policy.kind == Protection::Access && policy.targets.is_empty() {
            // The targets are selectors or unreadable, so they could be anything in the namespace.
            self.without_access.insert(whole_namespace(namespace));
            self.untargeted.insert((loaded.kind, loaded.name.clone()));
        }
        for (kind, name) in &policy.targets {
            let name = ResourceName::new(namespace, name);
            match policy.kind {
                Protection::Credential if kind == "InferencePool" => {
                    self.without_credential.insert(pool_name(&name))
                }
                Protection::Credential => self.without_credential.insert(name),
                Protection::Tls => self.without_tls.insert((kind.clone(), name)),
                Protection::Access => self.without_access.insert((kind.clone(), name)),
            };
        }
    }
}

/// The entry of `Index::without_access` that stands for all Gateways and routes in a namespace.
fn whole_namespace(namespace: &str) -> (String, ResourceName) {
    (String::new(), ResourceName::new(namespace, ""))
}

/// The problem of a resource whose name is taken.
pub(super) fn duplicate(loaded: &Loaded) -> Problem {
    loaded.problem("metadata.name", loaded.name.to_string(), loaded.expected_unique_name())
}

/// The label that Kubernetes sets to the name of each namespace.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The backends that a node creates if a file refers to them without defining them, each with the environment variable
/// that must hold its API key.
const PROVIDERS: [(&str, &str); 4] = [
    ("openai", "OPENAI_API_KEY"),
    ("azure-openai", "AZURE_OPENAI_API_KEY"),
    ("anthropic", "ANTHROPIC_API_KEY"),
    ("gemini", "GEMINI_API_KEY"),
];

/// The backend name of an InferencePool. The prefix avoids a conflict with an AIServiceBackend of the same name.
pub(super) fn pool_name(pool: &ResourceName) -> ResourceName {
    ResourceName::new(&*pool.namespace, format!("inferencepool/{}", pool.name))
}

impl<T> Default for Entries<'_, T> {
    fn default() -> Self {
        Self { in_order: Vec::new(), by_name: BTreeMap::new() }
    }
}

impl<'a, T> Entries<'a, T> {
    /// Returns false if a resource with this name already exists.
    fn add(&mut self, loaded: &'a Loaded, spec: &'a T) -> bool {
        if self.by_name.contains_key(&loaded.name) {
            return false;
        }
        self.by_name.insert(&loaded.name, self.in_order.len());
        self.in_order.push(Entry { loaded, spec });
        true
    }

    pub(super) fn find(&self, name: &ResourceName) -> Option<Entry<'a, T>> {
        self.by_name.get(name).map(|i| self.in_order[*i])
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'a, T>> {
        self.in_order.iter().copied()
    }

    /// The resources in precedence order.
    pub(super) fn oldest_first(&self) -> Vec<Entry<'a, T>> {
        let mut entries = self.in_order.clone();
        entries.sort_by_cached_key(|entry| entry.loaded.precedence());
        entries
    }
}
