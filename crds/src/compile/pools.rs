//! Resolves InferencePools to their pod endpoints and their endpoint picker.
//!
//! An InferencePool selects the pods of a model server. Its endpoint picker is an external service that chooses the pod
//! for each request.

use super::endpoints::{H2C, Upstream, UpstreamResolver};
use super::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, ProblemKind, excerpt};
use crate::resources::{EndpointPickerRef, FailureMode, InferencePoolSpec, PodSelector, PortNumber};
use crate::snapshot::{Endpoint, LoadBalancing, Locality, Picker, PickerFailureMode, ResourceName};

/// Resolves a pool to one endpoint for each port of each ready pod. Returns `None` and reports a problem if the pool is
/// invalid.
pub(super) fn resolve(
    index: &Index<'_>,
    upstreams: &UpstreamResolver<'_, '_>,
    pool: Entry<'_, InferencePoolSpec>,
    problems: &mut Vec<Problem>,
) -> Option<Upstream> {
    let Entry { loaded, spec } = pool;
    let InferencePoolSpec { selector, target_ports, app_protocol, endpoint_picker_ref } = spec;
    let PodSelector { match_labels } = selector;
    // Whether the pods speak HTTP/2 without TLS (h2c).
    let h2 = match app_protocol.as_deref() {
        None | Some("http") => false,
        Some(protocol) if H2C.contains(&protocol) => true,
        Some(other) => {
            let expected = "http or kubernetes.io/h2c";
            problems.push(loaded.problem("spec.appProtocol", excerpt(other), expected));
            return None;
        }
    };
    let pods = index.ready_pods(&loaded.name.namespace, match_labels);
    let mut endpoints = Vec::new();
    let mut localities = Vec::new();
    for (address, labels) in pods {
        for PortNumber { number } in target_ports {
            endpoints.push(Endpoint::Host { host: address.to_owned(), port: *number });
            // Each endpoint has a locality at the same index, which comes from its pod's labels.
            localities.push(Locality::default().or_from_labels(labels));
        }
    }
    let load_balancing = match endpoint_picker_ref {
        None => LoadBalancing::ByLoad,
        Some(reference) => match picker(upstreams, loaded, reference) {
            Ok(picker) => LoadBalancing::External(picker),
            Err(FieldError { field, value, expected }) => {
                let field = format!("spec.endpointPickerRef{field}");
                problems.push(loaded.problem(&field, excerpt(&value), expected));
                return None;
            }
        },
    };
    Some(Upstream {
        endpoints,
        localities,
        labels: loaded.metadata().labels.clone(),
        h2,
        load_balancing,
        ..Upstream::default()
    })
}

/// Resolves the picker's Service, which must be in the pool's namespace. An error's field is relative to
/// `endpointPickerRef`.
fn picker(
    upstreams: &UpstreamResolver<'_, '_>,
    pool: &Loaded,
    reference: &EndpointPickerRef,
) -> Result<Picker, FieldError> {
    let EndpointPickerRef { group, kind, name, port, failure_mode } = reference;
    if (&**group, &**kind) != ("", "Service") {
        let value = format!("{} of {:?}", &**kind, &**group);
        return Err(FieldError::new(
            ".kind",
            value,
            ProblemKind::WrongKind.expecting("a Service of the core group"),
        ));
    }
    let service = ResourceName::new(&*pool.name.namespace, &**name);
    let port = port.as_ref().map(|PortNumber { number }| *number);
    let upstream = upstreams
        .resolve_service(&service, port, pool)
        .map_err(|expected| FieldError::new(".name", name.to_string(), expected))?;
    let failure_mode = match failure_mode {
        FailureMode::FailClose => PickerFailureMode::FailClose,
        FailureMode::FailOpen => PickerFailureMode::FailOpen,
    };
    Ok(Picker { endpoints: upstream.endpoints, tls: upstream.tls, failure_mode })
}
