//! Resolves InferencePools to their pod endpoints and their endpoint picker.

use super::endpoints::{H2C, Site, Sites};
use super::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{EndpointPickerRef, FailureMode, InferencePoolSpec, PodSelector, PortNumber};
use crate::snapshot::{Endpoint, Locality, Picker, Picking, ResourceName, WhenSilent};

/// Resolves a pool to one endpoint for each port of each ready pod. Returns `None` and reports a problem if the pool is
/// invalid.
pub(super) fn site(
    (index, sites): (&Index<'_>, &Sites<'_, '_>),
    pool: Entry<'_, InferencePoolSpec>,
    problems: &mut Vec<Problem>,
) -> Option<Site> {
    let Entry { loaded, spec } = pool;
    let InferencePoolSpec { selector, target_ports, app_protocol, endpoint_picker_ref } = spec;
    let PodSelector { match_labels } = selector;
    let h2 = match app_protocol.as_deref() {
        None | Some("http") => false,
        Some(protocol) if H2C.contains(&protocol) => true,
        Some(other) => {
            let what = "http or kubernetes.io/h2c";
            problems.push(loaded.problem("spec.appProtocol", shown(other), what));
            return None;
        }
    };
    let pods = index.ready_pods(&loaded.name.namespace, match_labels);
    let each = pods.iter().flat_map(|(address, labels)| {
        let ports = target_ports.iter().map(|PortNumber { number }| *number);
        ports.map(|port| {
            (Endpoint::Host { host: (*address).to_owned(), port }, Locality::default().or_labelled(labels))
        })
    });
    let (endpoints, localities) = each.unzip();
    let picking = match endpoint_picker_ref {
        None => Picking::ByLoad,
        Some(reference) => match picker(sites, loaded, reference) {
            Ok(picker) => Picking::Asked(picker),
            Err((field, value, what)) => {
                let field = format!("spec.endpointPickerRef{field}");
                problems.push(loaded.problem(&field, shown(&value), what));
                return None;
            }
        },
    };
    Some(Site { localities, h2, picking, ..Site::at(endpoints) })
}

/// An invalid `endpointPickerRef`: the field, its value, and what was expected.
type Fault = (&'static str, String, String);

fn picker(sites: &Sites<'_, '_>, pool: &Loaded, reference: &EndpointPickerRef) -> Result<Picker, Fault> {
    let EndpointPickerRef { group, kind, name, port, failure_mode } = reference;
    if (&**group, &**kind) != ("", "Service") {
        return Err((
            ".kind",
            format!("{} of {:?}", &**kind, &**group),
            "a Service of the core group".to_owned(),
        ));
    }
    let service = ResourceName::new(&*pool.name.namespace, &**name);
    let port = port.as_ref().map(|PortNumber { number }| *number);
    let site = sites.of_service(&service, (port, pool)).map_err(|what| (".name", name.to_string(), what))?;
    let when_silent = match failure_mode {
        FailureMode::FailClose => WhenSilent::Refuse,
        FailureMode::FailOpen => WhenSilent::Pick,
    };
    Ok(Picker { endpoints: site.endpoints, tls: site.tls, when_silent })
}
