//! Resolves Services to the ready endpoints of their EndpointSlices. Requests go directly to the endpoints, so each has
//! its own health, and a terminating endpoint gets no new requests.

use super::endpoints::{H2C, Upstream};
use super::index::Index;
use crate::load::Loaded;
use crate::problem::Expected;
use crate::resources::ServicePort;
use crate::snapshot::{Endpoint, ResourceName};

/// Returns the ready endpoints of a Service port, and the `sectionName` by which policies refer to that port. Falls
/// back to the Service's DNS name if no EndpointSlices are known.
pub(super) fn resolve(
    index: &Index<'_>,
    name: &ResourceName,
    port: u16,
    referrer: &Loaded,
) -> Result<(Upstream, String), Expected> {
    let upstream = |endpoints: Vec<Endpoint>, h2: bool| Upstream { endpoints, h2, ..Upstream::default() };
    let by_dns_name = |host: String, h2| upstream(vec![Endpoint::Host { host, port }], h2);
    let host = format!("{}.{}.svc", name.name, name.namespace);
    let Some((spec, slices)) = index.service(name) else {
        // In a cluster whose Services are visible, an unknown one is a mistake. Elsewhere it is left to DNS.
        if referrer.is_from_api_server() && index.can_list_services() {
            return Err(Expected::existing("Service", name, ""));
        }
        return Ok((by_dns_name(host, false), port.to_string()));
    };
    if let Some(host) = spec.external_host() {
        return Ok((by_dns_name(host.to_owned(), false), port.to_string()));
    }
    let Some(ServicePort { name: section, port: _, app_protocol }) =
        spec.ports.iter().find(|candidate| candidate.port == port)
    else {
        let ports: Vec<String> = spec.ports.iter().map(|candidate| candidate.port.to_string()).collect();
        return Err(
            format!("a port of Service {name} (its ports are {}, not {port})", ports.join(", ")).into()
        );
    };
    let h2 = app_protocol.as_deref().is_some_and(|protocol| H2C.contains(&protocol));
    let section_name = if section.is_empty() { port.to_string() } else { section.clone() };
    if slices.is_empty() {
        return Ok((by_dns_name(host, h2), section_name));
    }
    let mut endpoints: Vec<Endpoint> = slices
        .iter()
        .flat_map(|slice| slice.ready_addresses(section))
        .map(|(host, port)| Endpoint::Host { host: host.to_owned(), port })
        .collect();
    // An address can appear in two slices while it moves between them.
    endpoints.sort();
    endpoints.dedup();
    Ok((upstream(endpoints, h2), section_name))
}
