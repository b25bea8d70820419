//! Compiles Guardrails. An invalid one refuses the requests that it matches, or all if its `match` is invalid too.

use std::sync::Arc;

use tollgate_guardrails::{CUSTOM_LABEL, Detector, InvalidRule, Phase, Role, Rule, Scanner};

use super::{coverage, guardrail_services};
use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::index::Entry;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{
    DetectorName, GuardrailAction, GuardrailRuleSpec, GuardrailSpec, RoleName, Scanners, Unreadable,
};
use crate::snapshot::{Coverage, Guardrail, GuardrailRule};

/// Compiles the Guardrails, including invalid ones, sorted by name. `checks` collects the patterns that should match a
/// Consumer, which are checked once the Consumers are known.
pub(in crate::compile) fn compile(
    context: &Context<'_, '_>,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Arc<[Arc<Guardrail>]> {
    let index = context.index;
    let mut all = Vec::new();
    for entry @ Entry { loaded, spec } in index.guardrails.iter() {
        let coverage = coverage::compile(context, loaded, &spec.covers, checks, problems);
        let mut guardrail = without_rules(loaded, coverage);
        match read(context, entry, problems) {
            Ok((rules, scanners)) => {
                guardrail.rules = rules;
                guardrail.scanners = scanners;
            }
            Err(FieldError { field, value, expected }) => {
                let expected = format!("{expected} (until then, the requests that it matches are refused)");
                problems.push(loaded.problem(&format!("spec.rules{field}"), excerpt(&value), expected));
            }
        }
        all.push(Arc::new(guardrail));
    }

    // A Guardrail that failed schema validation is not in `index.guardrails`, but must refuse its requests too.
    for loaded in index.all().filter(|loaded| loaded.kind == "Guardrail" && loaded.is_rejected()) {
        all.push(Arc::new(without_rules(loaded, coverage::of_rejected(context, loaded))));
    }

    all.sort_by(|one, other| one.name.cmp(&other.name));
    all.into()
}

/// Returns a Guardrail without rules, which refuses the requests that it covers.
fn without_rules(loaded: &Loaded, coverage: Coverage) -> Guardrail {
    Guardrail {
        name: loaded.name.to_string().into(),
        rules: Vec::new(),
        scanners: Scanners::default(),
        coverage,
    }
}

/// Compiles the rules of a Guardrail, and their scanners. An error's field is below `spec.rules`.
fn read(
    context: &Context<'_, '_>,
    Entry { loaded, spec }: Entry<'_, GuardrailSpec>,
    problems: &mut Vec<Problem>,
) -> Result<(Vec<Arc<GuardrailRule>>, Scanners), FieldError> {
    let GuardrailSpec { covers: _, rules: specs, scanners } = spec;
    let mut rules = Vec::new();
    for (i, spec) in specs.iter().enumerate() {
        let GuardrailRuleSpec {
            name,
            detect,
            patterns,
            words,
            except,
            service,
            action,
            apply_to,
            roles,
            restore,
            unreadable,
        } = spec;
        // Builds the error for a field of this rule. An empty `field` means the whole rule.
        let invalid = |field: &str, expected: &str| {
            let value = if field == ".name" { name.to_string() } else { String::new() };
            Err(FieldError::new(format!("[{i}]{field}"), value, expected))
        };

        // A rule either calls an external service or uses the built-in scanner. Only the scanner supports `except`.
        let is_built_in = !(detect.is_empty() && patterns.is_empty() && words.is_empty());
        let has_one_kind = if service.is_some() { !is_built_in && except.is_empty() } else { is_built_in };
        if specs[..i].iter().any(|earlier| *earlier.name == **name) {
            return invalid(".name", "a name that no other rule has");
        }
        if !has_one_kind {
            return invalid("", "either service, or any of detect, patterns and words with optional except");
        }
        // Masking replaces a value in the request with a placeholder, and `restore` puts the value back where the
        // response repeats that placeholder.
        let masks = matches!(action, GuardrailAction::Mask | GuardrailAction::Withhold);
        if *restore && !(masks && apply_to.includes(Phase::Request)) {
            return invalid(".restore", "a rule that masks requests");
        }
        if *unreadable != Unreadable::Allow && *action == GuardrailAction::Monitor {
            return invalid(".unreadable", "Allow, because Monitor never blocks");
        }

        let listed: Vec<Role> = roles.iter().copied().map(role).collect();
        let is_only_in_requests = |role: &Role| matches!(role, Role::System | Role::User);
        if !apply_to.includes(Phase::Request) && !listed.is_empty() && listed.iter().all(is_only_in_requests)
        {
            let expected = "a role that responses have, or applyTo: Requests (the rule never reads what a model has written)";
            problems.push(loaded.ignored(&format!("spec.rules[{i}].roles"), expected));
        }
        let mut labels: Vec<_> = detect.iter().map(|name| detector(*name).label()).collect();
        if !patterns.is_empty() || !words.is_empty() {
            labels.push(CUSTOM_LABEL);
        }

        let service =
            service.as_ref().map(|spec| guardrail_services::read(context, loaded, i, spec, problems));
        let service = service
            .transpose()
            .map_err(|error| FieldError { field: format!("[{i}].service{}", error.field), ..error })?;
        rules.push(Arc::new(GuardrailRule {
            name: format!("{}/{}", loaded.name, &**name).into(),
            action: *action,
            restores: *restore,
            unreadable: *unreadable,
            labels,
            roles: listed,
            service,
            apply_to: *apply_to,
        }));
    }

    // Building the scanners is slow, so the spec keeps them for later compilations.
    let build = || Ok([scanner(specs, Phase::Request)?, scanner(specs, Phase::Response)?]);
    let scanners = scanners.get_or_init(build).clone()?;
    Ok((rules, scanners))
}

/// Builds the scanner for the built-in rules that apply to `phase`. Returns `None` if there are none.
fn scanner(specs: &[GuardrailRuleSpec], phase: Phase) -> Result<Option<Arc<Scanner>>, FieldError> {
    let applies = |spec: &GuardrailRuleSpec| spec.service.is_none() && spec.apply_to.includes(phase);
    if !specs.iter().any(applies) {
        return Ok(None);
    }

    // The other rules become empty ones, so that a finding has the index of its rule in `specs`.
    let rule = |spec: &GuardrailRuleSpec| Rule {
        detectors: spec.detect.iter().copied().map(detector).collect(),
        patterns: spec.patterns.clone(),
        words: spec.words.clone(),
        exceptions: spec.except.clone(),
    };
    let rules: Vec<Rule> =
        specs.iter().map(|spec| if applies(spec) { rule(spec) } else { Rule::default() }).collect();

    let scanner = Scanner::new(&rules).map_err(|error| match error {
        InvalidRule::Pattern { rule, text, reason } => FieldError::new(
            format!("[{rule}]"),
            text,
            format!("a valid regular expression or word ({reason})"),
        ),
        InvalidRule::TooLarge(reason) => {
            FieldError::new("", "", format!("fewer or smaller patterns and words ({reason})"))
        }
    })?;
    Ok(Some(Arc::new(scanner)))
}

const fn detector(name: DetectorName) -> Detector {
    match name {
        DetectorName::Secrets => Detector::Secrets,
        DetectorName::Passwords => Detector::Passwords,
        DetectorName::Email => Detector::Email,
        DetectorName::Phone => Detector::Phone,
        DetectorName::CreditCard => Detector::CreditCard,
        DetectorName::Iban => Detector::Iban,
        DetectorName::UsSsn => Detector::UsSsn,
        DetectorName::IpAddress => Detector::IpAddress,
    }
}

const fn role(name: RoleName) -> Role {
    match name {
        RoleName::System => Role::System,
        RoleName::User => Role::User,
        RoleName::Assistant => Role::Assistant,
        RoleName::ToolDefinition => Role::ToolDefinition,
        RoleName::ToolCall => Role::ToolCall,
        RoleName::ToolResult => Role::ToolResult,
        RoleName::File => Role::File,
        RoleName::Other => Role::Other,
        RoleName::Parameter => Role::Parameter,
    }
}
