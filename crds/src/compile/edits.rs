//! Merges the header and body mutations of a backend with those of a route's backend reference. The route takes
//! precedence. Within one level, `set` takes precedence over `remove`.

use http::{HeaderName, HeaderValue};
use serde::de::IgnoredAny;
use tollgate_api_types::edit::BodyEdits;

use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{BodyMutation, HeaderMutation};
use crate::snapshot::HeaderEdits;

/// The validated mutations of one level: a backend, or a route's reference to it.
#[derive(Clone, Debug, Default)]
pub(super) struct Edits {
    headers: HeaderEdits,
    /// The body fields to set, each with its value as JSON text.
    set_fields: Vec<(String, String)>,
    /// The body fields to remove.
    remove_fields: Vec<String>,
}

/// Validates the mutations under `path` in a resource. Returns `None` if any is invalid.
pub(super) fn read(
    loaded: &Loaded,
    path: &str,
    headers: Option<&HeaderMutation>,
    body: Option<&BodyMutation>,
    problems: &mut Vec<Problem>,
) -> Option<Edits> {
    let before = problems.len();
    let mut edits = Edits::default();
    if let Some(mutation) = headers {
        edits.headers = read_headers(loaded, &format!("{path}.headerMutation"), mutation, problems);
    }
    if let Some(BodyMutation { set, remove }) = body {
        for (index, field) in set.iter().enumerate() {
            if let Err(error) = serde_json::from_str::<IgnoredAny>(&field.value) {
                let value_path = format!("{path}.bodyMutation.set[{index}].value");
                let expected = format!("a JSON literal, such as \"\\\"text\\\"\" or \"42\" ({error})");
                problems.push(loaded.problem(&value_path, excerpt(&field.value), expected));
            }
            edits.set_fields.push((field.path.clone(), field.value.clone()));
        }
        edits.remove_fields.clone_from(remove);
    }
    (problems.len() == before).then_some(edits)
}

/// Merges both levels. The route takes precedence.
pub(super) fn merge(route: &Edits, backend: &Edits) -> (HeaderEdits, BodyEdits) {
    let (set, remove) = merge_level(
        (&route.headers.set, &route.headers.remove),
        (&backend.headers.set, &backend.headers.remove),
    );
    let headers = HeaderEdits { set, remove };
    let (set, remove) =
        merge_level((&route.set_fields, &route.remove_fields), (&backend.set_fields, &backend.remove_fields));
    let body = BodyEdits::new(set, remove).expect("every JSON literal was validated in `read`");
    (headers, body)
}

/// The names and values to set, and the names to remove.
type Level<'a, N, V> = (&'a [(N, V)], &'a [N]);

/// Merges one kind of mutation. If both levels mention a name, the route's mutation applies.
fn merge_level<N: Clone + PartialEq, V: Clone>(
    route: Level<'_, N, V>,
    backend: Level<'_, N, V>,
) -> (Vec<(N, V)>, Vec<N>) {
    let (route_set, route_remove) = route;
    let (backend_set, backend_remove) = backend;

    let is_in_route =
        |name: &N| route_set.iter().any(|(other, _)| other == name) || route_remove.contains(name);
    let inherited = backend_set.iter().filter(|(name, _)| !is_in_route(name));
    let set: Vec<(N, V)> = route_set.iter().chain(inherited).cloned().collect();

    // A name is removed only if the merged result does not set it.
    let mut remove: Vec<N> = Vec::new();
    for name in route_remove.iter().chain(backend_remove) {
        if !set.iter().any(|(other, _)| other == name) && !remove.contains(name) {
            remove.push(name.clone());
        }
    }
    (set, remove)
}

fn read_headers(
    loaded: &Loaded,
    path: &str,
    mutation: &HeaderMutation,
    problems: &mut Vec<Problem>,
) -> HeaderEdits {
    let HeaderMutation { set, remove } = mutation;
    let mut edits = HeaderEdits::default();
    let mut report = |field: &str, value: &str, expected: &str| {
        problems.push(loaded.problem(&format!("{path}.{field}"), excerpt(value), expected));
    };
    for (index, header) in set.iter().enumerate() {
        match (
            HeaderName::from_bytes(header.name.as_bytes()),
            HeaderValue::from_bytes(header.value.as_bytes()),
        ) {
            (Ok(name), Ok(value)) => edits.set.push(marked_as_secret(name, value)),
            (Err(_), _) => report(&format!("set[{index}].name"), &header.name, "a valid header name"),
            (_, Err(_)) => {
                let expected = "a valid header value, without control characters";
                report(&format!("set[{index}].value"), &header.value, expected);
            }
        }
    }
    for (index, name) in remove.iter().enumerate() {
        match HeaderName::from_bytes(name.as_bytes()) {
            Ok(name) => edits.remove.push(name),
            Err(_) => report(&format!("remove[{index}]"), name, "a valid header name"),
        }
    }
    edits
}

/// Marks a configured header as sensitive, which keeps its value out of error messages. Only the headers that never
/// hold a credential stay unmarked.
pub(super) fn marked_as_secret(name: HeaderName, mut value: HeaderValue) -> (HeaderName, HeaderValue) {
    const PUBLIC: [&str; 7] = [
        "accept",
        "anthropic-beta",
        "anthropic-version",
        "content-type",
        "host",
        "openai-beta",
        "user-agent",
    ];
    value.set_sensitive(!PUBLIC.contains(&name.as_str()));
    (name, value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_upper_level_wins() {
        #[rustfmt::skip]
        let rows = [
            // upper set, remove        lower set, remove          set                       remove
            (vec![("a", 1)], vec![],    vec![("a", 2)], vec![],    vec![("a", 1)],           vec![]),    // its value
            (vec![], vec!["a"],         vec![("a", 2)], vec![],    vec![],                   vec!["a"]), // its removal
            (vec![("a", 1)], vec![],    vec![], vec!["a"],         vec![("a", 1)],           vec![]),    // over a removal
            (vec![("a", 1)], vec!["a"], vec![], vec![],            vec![("a", 1)],           vec![]),    // set over removed
            (vec![("a", 1)], vec!["b"], vec![("c", 3)], vec!["b"], vec![("a", 1), ("c", 3)], vec!["b"]), // the rest adds up
        ];
        for (route_set, route_remove, backend_set, backend_remove, set, remove) in rows {
            let got = merge_level((&route_set, &route_remove), (&backend_set, &backend_remove));
            assert_eq!(
                got,
                (set, remove),
                "{route_set:?} {route_remove:?} over {backend_set:?} {backend_remove:?}"
            );
        }
    }
}
