//! Compiles Guardrails, which check the texts of requests and responses. Each rule either uses the built-in scanner
//! (detectors, patterns and words) or calls an external service.
//!
//! An invalid Guardrail fails closed. It is compiled without rules, and then refuses the requests that it matches, or
//! all requests if its `match` is invalid too. A [`FieldError`] here is shown as "expected …", and its field is
//! relative to `spec.rules`, such as `[0].name`.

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
use crate::snapshot::{Coverage, Guardrail, GuardrailRule, SpecVersion};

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
                let expected =
                    expected.followed_by(" (until then, the requests that it matches are refused)");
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
        version: SpecVersion::of(loaded),
        rules: Vec::new(),
        scanners: Scanners::default(),
        coverage,
    }
}

/// Compiles the rules of a Guardrail, and their scanners.
fn read(
    context: &Context<'_, '_>,
    Entry { loaded, spec }: Entry<'_, GuardrailSpec>,
    problems: &mut Vec<Problem>,
) -> Result<(Vec<Arc<GuardrailRule>>, Scanners), FieldError> {
    let GuardrailSpec { covers: _, rules: specs, scanners } = spec;
    let mut rules = Vec::new();
    for (i, spec) in specs.iter().enumerate() {
        if specs[..i].iter().any(|earlier| *earlier.name == *spec.name) {
            let expected = "a name that no other rule has";
            return Err(FieldError::new(format!("[{i}].name"), spec.name.to_string(), expected));
        }
        validate_rule(i, spec)?;
        rules.push(Arc::new(compile_rule(context, loaded, i, spec, problems)?));
    }

    // Building the scanners is slow, so the spec keeps them for later compilations.
    let build = || Ok([scanner(specs, Phase::Request)?, scanner(specs, Phase::Response)?]);
    let scanners = scanners.get_or_init(build).clone()?;
    Ok((rules, scanners))
}

/// Checks that the settings of rule number `i` fit together.
fn validate_rule(i: usize, spec: &GuardrailRuleSpec) -> Result<(), FieldError> {
    // An empty `field` means the whole rule.
    let invalid = |field: &str, expected: &str| Err(FieldError::new(format!("[{i}]{field}"), "", expected));

    // A rule either calls an external service or uses the built-in scanner. Only the scanner supports `except`.
    let uses_scanner = !(spec.detect.is_empty() && spec.patterns.is_empty() && spec.words.is_empty());
    let has_one_kind =
        if spec.service.is_some() { !uses_scanner && spec.except.is_empty() } else { uses_scanner };
    if !has_one_kind {
        return invalid("", "either service, or any of detect, patterns and words with optional except");
    }
    // Masking replaces a value in the request with a placeholder, and `restore` puts the value back where the response
    // repeats that placeholder.
    let masks_requests = matches!(spec.action, GuardrailAction::Mask | GuardrailAction::Withhold)
        && spec.apply_to.includes(Phase::Request);
    if spec.restore && !masks_requests {
        return invalid(".restore", "a rule that masks requests");
    }
    if spec.unreadable != Unreadable::Allow && spec.action == GuardrailAction::Monitor {
        return invalid(".unreadable", "Allow, because Monitor never blocks");
    }
    Ok(())
}

/// Compiles rule number `i`, apart from its part in the scanners.
fn compile_rule(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    i: usize,
    spec: &GuardrailRuleSpec,
    problems: &mut Vec<Problem>,
) -> Result<GuardrailRule, FieldError> {
    let GuardrailRuleSpec {
        name,
        detect,
        patterns,
        words,
        except: _,
        service,
        action,
        apply_to,
        roles,
        restore,
        unreadable,
    } = spec;

    let roles: Vec<Role> = roles.iter().copied().map(role).collect();
    let has_only_request_roles =
        !roles.is_empty() && roles.iter().all(|role| matches!(role, Role::System | Role::User));
    if has_only_request_roles && !apply_to.includes(Phase::Request) {
        let expected = "a role that responses have, or applyTo: Requests (the rule never reads what a model has written)";
        problems.push(loaded.ignored(&format!("spec.rules[{i}].roles"), expected));
    }

    let mut labels: Vec<_> = detect.iter().map(|name| detector(*name).label()).collect();
    if !patterns.is_empty() || !words.is_empty() {
        labels.push(CUSTOM_LABEL);
    }

    let with_path =
        |error: FieldError| FieldError { field: format!("[{i}].service{}", error.field), ..error };
    let service = match service {
        Some(spec) => Some(guardrail_services::read(context, loaded, i, spec, problems).map_err(with_path)?),
        None => None,
    };
    Ok(GuardrailRule {
        name: format!("{}/{}", loaded.name, &**name).into(),
        action: *action,
        restores: *restore,
        unreadable: *unreadable,
        labels,
        roles,
        service,
        apply_to: *apply_to,
    })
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
