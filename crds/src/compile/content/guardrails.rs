//! Compiles Guardrails. An invalid one refuses the requests that it matches, or all if its `match` is invalid too.

use std::sync::Arc;

use tollgate_guardrails::{Detector, InvalidRule, Phase, Rule, Scanner};

use super::{coverage, guardrail_services};
use crate::compile::consumers::ConsumerCheck;
use crate::compile::context::Context;
use crate::compile::index::Entry;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{
    DetectorName, GuardrailAction, GuardrailRuleSpec, GuardrailSpec, Scanners, Unreadable,
};
use crate::snapshot::{Coverage, Guardrail, GuardrailRule};

/// The Guardrails by name.
pub(in crate::compile) fn compile(
    context: &Context<'_, '_>,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> Arc<[Arc<Guardrail>]> {
    let index = context.index;
    let mut all = Vec::new();
    for entry @ Entry { loaded, spec } in index.guardrails.iter() {
        let empty =
            without_rules(loaded, coverage::compile(context, (loaded, &spec.covers), checks, problems));
        let (rules, scanners) = read(context, entry, problems).unwrap_or_else(|(field, value, expected)| {
            let expected = format!("{expected} (until then, the requests that it matches are refused)");
            problems.push(loaded.problem(&format!("spec.rules{field}"), excerpt(&value), expected));
            Default::default()
        });
        all.push(Arc::new(Guardrail { rules, scanners, ..empty }));
    }
    for loaded in index.all().filter(|loaded| loaded.kind == "Guardrail" && loaded.is_rejected()) {
        all.push(Arc::new(without_rules(loaded, coverage::of_rejected(context, loaded))));
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all.into()
}

fn without_rules(loaded: &Loaded, coverage: Coverage) -> Guardrail {
    Guardrail {
        name: loaded.name.to_string().into(),
        rules: Vec::new(),
        scanners: Scanners::default(),
        coverage,
    }
}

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
            restore,
            unreadable,
        } = spec;
        let invalid = |field: &str, expected: &str| {
            let value = if field == ".name" { name.to_string() } else { String::new() };
            Err((format!("[{i}]{field}"), value, expected.to_owned()))
        };
        let is_built_in = !(detect.is_empty() && patterns.is_empty() && words.is_empty());
        let blocks_unreadable = *unreadable == Unreadable::Block;
        if specs[..i].iter().any(|earlier| *earlier.name == **name) {
            return invalid(".name", "a name that no other rule has");
        } else if is_built_in == service.is_some() || service.is_some() && !except.is_empty() {
            return invalid("", "either service, or any of detect, patterns and words with optional except");
        } else if *restore && (*action != GuardrailAction::Mask || !apply_to.includes(Phase::Request)) {
            return invalid(".restore", "a rule that masks requests");
        } else if blocks_unreadable && *action == GuardrailAction::Monitor {
            return invalid(".unreadable", "Allow, because Monitor never blocks");
        }
        let service =
            service.as_ref().map(|spec| guardrail_services::read(context, (loaded, i), spec, problems));
        let located = |(field, value, expected)| (format!("[{i}].service{field}"), value, expected);
        rules.push(Arc::new(GuardrailRule {
            name: format!("{}/{}", loaded.name, &**name).into(),
            action: *action,
            restores: *restore,
            blocks_unreadable,
            service: service.transpose().map_err(located)?,
            apply_to: *apply_to,
        }));
    }
    let both = || Ok([scanner(specs, Phase::Request)?, scanner(specs, Phase::Response)?]);
    Ok((rules, scanners.get_or_init(both).clone()?))
}

fn scanner(specs: &[GuardrailRuleSpec], phase: Phase) -> Result<Option<Arc<Scanner>>, FieldError> {
    let applies = |spec: &GuardrailRuleSpec| spec.service.is_none() && spec.apply_to.includes(phase);
    let rule = |spec: &GuardrailRuleSpec| Rule {
        detectors: spec.detect.iter().copied().map(detector).collect(),
        patterns: spec.patterns.clone(),
        words: spec.words.clone(),
        exceptions: spec.except.clone(),
    };
    let rules: Vec<Rule> =
        specs.iter().map(|spec| if applies(spec) { rule(spec) } else { Rule::default() }).collect();
    let scanner = specs.iter().any(applies).then(|| Scanner::new(&rules).map(Arc::new));
    scanner.transpose().map_err(|error| match error {
        InvalidRule::Pattern { rule, text, reason } => {
            (format!("[{rule}]"), text, format!("a valid regular expression or word ({reason})"))
        }
        InvalidRule::TooLarge(reason) => {
            (String::new(), String::new(), format!("fewer or smaller patterns and words ({reason})"))
        }
    })
}

const fn detector(name: DetectorName) -> Detector {
    match name {
        DetectorName::Secrets => Detector::Secrets,
        DetectorName::Email => Detector::Email,
        DetectorName::Phone => Detector::Phone,
        DetectorName::CreditCard => Detector::CreditCard,
        DetectorName::Iban => Detector::Iban,
        DetectorName::UsSsn => Detector::UsSsn,
        DetectorName::IpAddress => Detector::IpAddress,
    }
}
