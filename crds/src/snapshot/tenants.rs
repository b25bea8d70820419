//! Decides where the Consumers and token issuers of a tenant are valid. A tenant is a Kubernetes namespace that is not
//! one of the platform namespaces. Without tenants, the table is empty and restricts nothing.

use std::collections::HashSet;

use super::{Consumer, Forbidden, Issuer, ListenerId, ResourceName, Snapshot};

/// The routes, issuers and Consumers that belong to tenants.
#[derive(Debug, Default)]
pub struct TenantTable {
    pub(crate) routes: HashSet<ResourceName>,
    /// The [`Issuer::name`] of each issuer that a tenant defines.
    pub(crate) issuers: HashSet<String>,
    /// The tenants that have a Consumer, even an invalid one.
    pub(crate) with_consumers: HashSet<String>,
    /// For each listener, the tenants in `with_consumers` that its `allowedRoutes` accept.
    pub(crate) admitted: Vec<HashSet<String>>,
}

/// Where a request arrived.
#[derive(Clone, Copy, Debug)]
pub struct RequestScope<'a> {
    /// The listener, if one matches.
    pub listener: Option<ListenerId>,
    /// The route, if one matches and is already known.
    pub route: Option<&'a ResourceName>,
}

impl Snapshot {
    /// Whether a request that no SecurityPolicy authenticates needs the credentials of a Consumer.
    pub fn requires_auth(&self, scope: RequestScope<'_>) -> bool {
        !self.consumers.allows_anonymous() || self.tenants.requires_auth(scope)
    }
}

impl TenantTable {
    /// Whether the route belongs to a tenant.
    pub fn has_route(&self, route: &ResourceName) -> bool {
        self.routes.contains(route)
    }

    /// Whether a SecurityPolicy or MCPRoute of a tenant defines the issuer.
    pub fn has_issuer(&self, issuer: &Issuer) -> bool {
        self.issuers.contains(&issuer.name)
    }

    /// Whether a tenant's Consumer is valid here, which makes authentication mandatory.
    fn requires_auth(&self, scope: RequestScope<'_>) -> bool {
        match self.tenant_route(scope) {
            Some(route) => self.with_consumers.contains(&route.namespace),
            None => self.admitted_at(scope).is_some_and(|tenants| !tenants.is_empty()),
        }
    }

    /// A tenant's Consumer may use the tenant's routes, and the platform's routes on listeners that accept the tenant.
    pub fn check(&self, consumer: &Consumer, scope: RequestScope<'_>) -> Result<(), Forbidden> {
        if !consumer.is_tenant {
            return Ok(());
        }

        let namespace = &consumer.name.namespace;
        match self.tenant_route(scope) {
            Some(route) if route.namespace == *namespace => Ok(()),
            Some(_) => Err(Forbidden::Route),
            None if self.admitted_at(scope).is_some_and(|tenants| tenants.contains(namespace)) => Ok(()),
            None => Err(Forbidden::Gateway),
        }
    }

    /// Whether `consumer` may replace the identity that a SecurityPolicy has established. A tenant's Consumer may do so
    /// only on that tenant's routes, so that a tenant cannot claim the clients of other routes.
    pub fn may_replace_identity(consumer: &Consumer, scope: RequestScope<'_>) -> bool {
        !consumer.is_tenant || scope.route.is_none_or(|route| route.namespace == consumer.name.namespace)
    }

    /// Whether a token from `issuer` can authenticate `consumer`. A tenant chooses its issuer's name and keys freely,
    /// so its issuers can authenticate only its own Consumers.
    pub fn can_authenticate(&self, issuer: &Issuer, consumer: &Consumer) -> bool {
        let is_same_tenant = || consumer.is_tenant && issuer.namespace() == consumer.name.namespace;
        !self.has_issuer(issuer) || is_same_tenant()
    }

    /// The request's route, if it belongs to a tenant.
    fn tenant_route<'a>(&self, scope: RequestScope<'a>) -> Option<&'a ResourceName> {
        scope.route.filter(|route| self.has_route(route))
    }

    /// The tenants with Consumers that the request's listener accepts.
    fn admitted_at(&self, scope: RequestScope<'_>) -> Option<&HashSet<String>> {
        self.admitted.get(scope.listener?)
    }
}
