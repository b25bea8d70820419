//! Parses a failure script. The grammar is in the parent module.
//!
//! The private functions fail with a description of what they expected, which [`ScriptError`] puts into a message.

use std::str::FromStr;

use tollgate_runtime::clock::duration;

use super::super::options::MAX_TOKENS;
use super::{Action, BodyFault, FaultKind, RandomStep, Refusal, ResponseOptions, Script, Step};

/// The largest number allowed in a script: more chunks, tokens or requests than any test needs.
const MAX_NUMBER: u64 = 1_000_000_000;

/// An invalid script item, and what was expected instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("bad failure script at {item:?}: expected {expected}")]
pub(crate) struct ScriptError {
    item: String,
    expected: &'static str,
}

impl FromStr for Script {
    type Err = ScriptError;

    fn from_str(text: &str) -> Result<Self, ScriptError> {
        let mut script = Self::default();
        if text.trim().is_empty() {
            return Ok(script);
        }
        for item in text.split(',') {
            let item = item.trim();
            read(item, &mut script).map_err(|expected| ScriptError { item: item.to_owned(), expected })?;
        }
        Ok(script)
    }
}

fn read(item: &str, script: &mut Script) -> Result<(), &'static str> {
    if read_option(item, &mut script.options)? {
        return Ok(());
    }
    let (item, times) = match item.rsplit_once('*') {
        Some((item, times)) => (item, Some(number(times)?)),
        None => (item, None),
    };
    let (action, chance) = read_action(item)?;
    match chance {
        None => script.steps.push(Step { action, times }),
        Some(_) if times.is_some() => return Err("a probability or a count, not both"),
        Some(probability) => script.random_steps.push(RandomStep { action, probability }),
    }
    Ok(())
}

/// Parses a response option. Returns false if the item is not one.
fn read_option(item: &str, options: &mut ResponseOptions) -> Result<bool, &'static str> {
    match item.split_once('=') {
        None if item == "comments" => options.comments = true,
        None if item == "crlf" => options.crlf = true,
        None if item == "ignore-disconnect" => options.ignores_disconnect = true,
        Some(("slow", value)) => options.slow = duration(value)?,
        Some(("latency", value)) => options.latency = Some(duration(value)?),
        Some(("tokens", value)) => options.tokens = Some(tokens(value)?),
        Some(("reasoning", value)) => options.hidden.reasoning_tokens = tokens(value)?,
        Some(("media", value)) => options.hidden.media_tokens = tokens(value)?,
        Some(("tool-uses", value)) => options.hidden.tool_uses = number(value)?,
        Some(("tool-tokens", value)) => options.hidden.tool_tokens = tokens(value)?,
        Some(("bytes", value)) => {
            let bytes = usize::try_from(number(value)?).map_err(|_| "a smaller number")?;
            options.chunk_bytes = Some(bytes.max(1));
        }
        Some(("as", "")) => return Err("a name after as="),
        Some(("as", name)) => options.counted_as = Some(name.to_owned()),
        None | Some(_) => return Ok(false),
    }
    Ok(true)
}

/// Parses an action such as `reset@5@0.1` or `429:retry-after=1`. Also returns its probability, if it has one.
fn read_action(item: &str) -> Result<(Action, Option<f64>), &'static str> {
    let (head, options) = item.split_once(':').unwrap_or((item, ""));
    let mut words = head.split('@');
    let name = words.next().unwrap_or_default();
    let action = match (name, fault_kind(name)) {
        (_, Some(kind)) => {
            let chunks = words.next().ok_or("a number of chunks, as in reset@5")?;
            Action::Fault(BodyFault { kind, after_chunks: number(chunks)? })
        }
        ("ok", None) => Action::Respond,
        ("drop", None) => Action::Drop,
        ("hang", None) => Action::Hang,
        (name, None) => match name.strip_prefix("html") {
            Some(code) => Action::Html(status(code)?),
            None => Action::Refuse(refusal(name, options)?),
        },
    };
    if !options.is_empty() && !matches!(action, Action::Refuse(_)) {
        return Err("options (:name=value) only after a status");
    }
    let chance = words.next().map(probability).transpose()?;
    match words.next() {
        None => Ok((action, chance)),
        Some(_) => Err("no further @"),
    }
}

fn fault_kind(name: &str) -> Option<FaultKind> {
    Some(match name {
        "reset" => FaultKind::Reset,
        "cut" => FaultKind::Cut,
        "error" => FaultKind::Error,
        "stall" => FaultKind::Stall,
        "garbage" => FaultKind::Garbage,
        _ => return None,
    })
}

fn refusal(name: &str, options: &str) -> Result<Refusal, &'static str> {
    let mut refusal = Refusal { status: status(name)?, code: None, headers: Vec::new() };
    for option in options.split(':').filter(|option| !option.is_empty()) {
        let (name, value) = option.split_once('=').ok_or("an option such as :retry-after=1")?;
        if name == "code" {
            refusal.code = Some(value.to_owned());
            continue;
        }
        let name = name.parse().map_err(|_| "a header's name before the =")?;
        let value = value.parse().map_err(|_| "a header's value after the =")?;
        refusal.headers.push((name, value));
    }
    Ok(refusal)
}

fn status(text: &str) -> Result<http::StatusCode, &'static str> {
    const EXPECTED: &str = "ok, a status from 400 to 599, html502, drop, hang, reset@N, cut@N, error@N, \
                            stall@N, garbage@N, slow=, latency=, tokens=, bytes=, as=, reasoning=, media=, \
                            tool-uses=, tool-tokens=, ignore-disconnect, comments or crlf";
    match http::StatusCode::from_bytes(text.as_bytes()) {
        Ok(status) if (400..600).contains(&status.as_u16()) => Ok(status),
        Ok(_) | Err(_) => Err(EXPECTED),
    }
}

fn number(text: &str) -> Result<u64, &'static str> {
    match text.parse() {
        Ok(number) if number <= MAX_NUMBER => Ok(number),
        Ok(_) | Err(_) => Err("a whole number of at most 1,000,000,000"),
    }
}

fn tokens(text: &str) -> Result<u64, &'static str> {
    let tokens = number(text)?;
    if tokens > MAX_TOKENS {
        return Err("at most 1,000,000 tokens");
    }
    Ok(tokens)
}

fn probability(text: &str) -> Result<f64, &'static str> {
    match text.parse::<f64>() {
        Ok(number) if (0.0..=1.0).contains(&number) => Ok(number),
        Ok(_) | Err(_) => Err("a probability from 0 to 1 after the @"),
    }
}
