//! Drops the matches of a tenant's route that would take requests from another namespace on a shared listener.
//!
//! Gateway API prefers the more specific match, so a newer route could otherwise take any request. Here the platform's
//! routes come first, and then the older route.
//!
//! A tenant is a namespace that is not one of the platform's. Without platform namespaces, there are no tenants.

use std::collections::{HashMap, HashSet};

use super::ROUTE_KINDS;
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::{Problem, ProblemKind, excerpt, report_once};
use crate::snapshot::{
    Attachment, HeaderMatch, MODEL_HEADER, NewEntry, NewHttpEntry, PathCondition, ResourceName, ValueMatch,
};

/// One match of one route rule.
struct Claim<'a> {
    /// The index of the match in its list of table entries.
    position: usize,
    route: &'a Loaded,
    /// The listeners and hosts on which the match is served.
    attachments: &'a [Attachment],
    subject: Subject<'a>,
}

/// What a match selects. Its other conditions are ignored, because any client can meet them.
#[derive(Clone, Copy)]
enum Subject<'a> {
    /// One model, by its exact name.
    Model(&'a str),
    /// The models that match a pattern. `None` matches all models.
    Models(Option<&'a ValueMatch>),
    Path(&'a PathCondition),
}

/// Removes the conflicting entries, and reports them on their routes. `models` are the matches of AIGatewayRoutes, and
/// `paths` those of HTTPRoutes and MCPRoutes.
pub(in crate::compile) fn remove_conflicts(
    index: &Index<'_>,
    models: &mut Vec<NewEntry>,
    paths: &mut Vec<NewHttpEntry>,
    problems: &mut Vec<Problem>,
) {
    if index.settings.platform_namespaces.is_empty() {
        return;
    }
    let routes = |is_model_route: bool| -> HashMap<&ResourceName, &Loaded> {
        let all = index.all().filter(|loaded| ROUTE_KINDS.contains(&loaded.kind));
        let of_kind = all.filter(|loaded| (loaded.kind == "AIGatewayRoute") == is_model_route);
        of_kind.map(|loaded| (&loaded.name, loaded)).collect()
    };
    let model_routes = routes(true);
    let path_routes = routes(false);

    let claims = models.iter().enumerate().map(|(position, entry)| Claim {
        position,
        route: model_routes[&entry.rule.route],
        attachments: &entry.attachments,
        subject: Subject::from_headers(&entry.headers),
    });
    let conflicting = conflicts(index, claims.collect(), problems);
    remove(models, &conflicting);

    let claims = paths.iter().enumerate().map(|(position, (matches, rule, attachments))| Claim {
        position,
        route: path_routes[&rule.rule.route],
        attachments,
        subject: Subject::Path(&matches.path),
    });
    let conflicting = conflicts(index, claims.collect(), problems);
    remove(paths, &conflicting);
}

fn remove<T>(entries: &mut Vec<T>, positions: &HashSet<usize>) {
    let mut position = 0;
    entries.retain(|_| {
        let is_kept = !positions.contains(&position);
        position += 1;
        is_kept
    });
}

/// The positions of the tenants' claims that overlap an earlier claim of another namespace.
fn conflicts(index: &Index<'_>, mut claims: Vec<Claim<'_>>, problems: &mut Vec<Problem>) -> HashSet<usize> {
    claims.sort_by_cached_key(|claim| index.precedence(claim.route));

    let mut accepted = Accepted::default();
    let mut conflicting = HashSet::new();
    for claim in &claims {
        // The platform's claims are always accepted.
        if index.is_tenant(claim.route)
            && let Some(owner) = accepted.first_overlap(claim)
        {
            let expected = format!(
                "a model, path or hostname that {} {} does not serve on the same listener (this match is not served)",
                owner.route.kind, owner.route.name
            );
            let expected = ProblemKind::TakenBy(owner.route.name.to_string()).expecting(expected);
            report_once(
                problems,
                claim.route.problem("spec.rules", excerpt(&claim.subject.text()), expected),
            );
            conflicting.insert(claim.position);
            continue;
        }
        accepted.add(claim);
    }
    conflicting
}

/// The claims accepted so far. Each is in `all`, and also in one of the other two fields, so that a claim of an exact
/// model need not be compared with those of other exact models.
#[derive(Default)]
struct Accepted<'a> {
    all: Vec<&'a Claim<'a>>,
    by_exact_model: HashMap<&'a str, Vec<&'a Claim<'a>>>,
    without_exact_model: Vec<&'a Claim<'a>>,
}

impl<'a> Accepted<'a> {
    fn add(&mut self, claim: &'a Claim<'a>) {
        self.all.push(claim);
        match claim.subject {
            Subject::Model(model) => self.by_exact_model.entry(model).or_default().push(claim),
            Subject::Models(_) | Subject::Path(_) => self.without_exact_model.push(claim),
        }
    }

    /// An accepted claim that `claim` would take requests from.
    fn first_overlap(&self, claim: &Claim<'a>) -> Option<&'a Claim<'a>> {
        let overlaps = |earlier: &&Claim<'_>| claim.overlaps(earlier);
        match claim.subject {
            Subject::Model(model) => {
                let same_model = self.by_exact_model.get(model).into_iter().flatten();
                same_model.chain(&self.without_exact_model).copied().find(overlaps)
            }
            Subject::Models(_) | Subject::Path(_) => self.all.iter().copied().find(overlaps),
        }
    }
}

impl Claim<'_> {
    /// Whether the two claims are of different namespaces, and one request could match both.
    fn overlaps(&self, other: &Self) -> bool {
        // An attachment without a host serves all hosts.
        let shares_hosts = |own: &Attachment, other: &Attachment| {
            let hosts = own.host.as_ref().zip(other.host.as_ref());
            own.listener_id == other.listener_id
                && hosts.is_none_or(|(own, other)| own.intersection(other).is_some())
        };
        self.route.name.namespace != other.route.name.namespace
            && self
                .attachments
                .iter()
                .any(|own| other.attachments.iter().any(|other| shares_hosts(own, other)))
            && self.subject.overlaps(other.subject)
    }
}

impl<'a> Subject<'a> {
    fn from_headers(headers: &'a [HeaderMatch]) -> Self {
        if let Some(model) = headers.iter().find_map(HeaderMatch::exact_model) {
            return Self::Model(model);
        }
        let model_header = headers.iter().find(|header| header.name == MODEL_HEADER);
        Self::Models(model_header.map(|header| &header.value))
    }

    /// Whether a request could match both. Two regular expressions always count as overlapping.
    fn overlaps(self, other: Self) -> bool {
        use PathCondition::{Exact, Pattern, Prefix};
        match (self, other) {
            (Self::Model(one), Self::Model(other)) => one == other,
            (Self::Model(model), Self::Models(pattern)) | (Self::Models(pattern), Self::Model(model)) => {
                pattern.is_none_or(|pattern| pattern.matches(model.as_bytes()))
            }
            (Self::Path(Exact(path)), Self::Path(other)) | (Self::Path(other), Self::Path(Exact(path))) => {
                other.match_path(path).is_some()
            }
            (Self::Path(one @ Prefix(first)), Self::Path(other @ Prefix(second))) => {
                // Two prefixes overlap if one of them is below the other.
                one.match_path(second).or_else(|| other.match_path(first)).is_some()
            }
            (Self::Models(_), Self::Models(_))
            | (Self::Path(Pattern(_)), Self::Path(_))
            | (Self::Path(_), Self::Path(Pattern(_))) => true,
            (Self::Path(_), _) | (_, Self::Path(_)) => false,
        }
    }

    fn text(self) -> String {
        match self {
            Self::Model(model) => model.to_owned(),
            Self::Models(None) => "any model".to_owned(),
            Self::Models(Some(pattern)) => format!("models {pattern}"),
            Self::Path(PathCondition::Exact(path)) => path.clone(),
            Self::Path(PathCondition::Prefix(prefix)) => format!("{prefix}/"),
            Self::Path(PathCondition::Pattern(pattern)) => pattern.to_string(),
        }
    }
}
