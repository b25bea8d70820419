//! Substitutes variables in scalars and types unquoted scalars by the YAML 1.2 core schema. Substitution runs after
//! parsing, so a variable's value cannot inject YAML.

use serde_json::{Number, Value};

use super::Variables;

/// A string after variable substitution.
pub(super) struct Substituted {
    pub(super) text: String,
    /// At least one variable was substituted.
    pub(super) has_variable: bool,
}

/// A variable that is unset or malformed: what was found and what was expected.
pub(super) struct VariableError {
    pub(super) value: String,
    pub(super) expected: String,
}

/// Substitutes `${NAME}` and `${NAME:-default}`. `$$` is an escaped `$`, and any other `$` is literal. If `variables`
/// is `None`, substitution is disabled and the text is returned as it is.
pub(super) fn substitute(text: &str, variables: Variables<'_>) -> Result<Substituted, VariableError> {
    let Some(variables) = variables else {
        return Ok(Substituted { text: text.to_owned(), has_variable: false });
    };
    let mut out = String::with_capacity(text.len());
    let mut has_variable = false;
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        out.push_str(&rest[..at]);
        let after = &rest[at + 1..];
        if let Some(tail) = after.strip_prefix('$') {
            out.push('$');
            rest = tail;
        } else if let Some(inner) = after.strip_prefix('{') {
            let (inside, tail) = inner.split_once('}').ok_or_else(|| malformed(after))?;
            out.push_str(&lookup(inside, variables)?);
            has_variable = true;
            rest = tail;
        } else {
            out.push('$');
            rest = after;
        }
    }
    out.push_str(rest);
    Ok(Substituted { text: out, has_variable })
}

/// Escapes all text in a value, so that substitution gives it back. A lone `$`, as in `$100`, needs no escape.
pub fn escape_variables(value: &mut Value) {
    let escape = |text: &str| {
        if text.contains("${") || text.contains("$$") { text.replace('$', "$$") } else { text.to_owned() }
    };
    match value {
        Value::String(text) => *text = escape(text),
        Value::Array(items) => items.iter_mut().for_each(escape_variables),
        Value::Object(fields) => {
            for (name, mut field) in std::mem::take(fields) {
                escape_variables(&mut field);
                fields.insert(escape(&name), field);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Whether the text is exactly one variable.
pub(super) fn is_one_variable(text: &str) -> bool {
    text.strip_prefix("${")
        .and_then(|rest| rest.strip_suffix('}'))
        .is_some_and(|inside| !inside.contains(['$', '}']))
}

/// Resolves the text between `${` and `}`. As in a shell, the default also replaces an empty value.
fn lookup(inside: &str, variables: &dyn Fn(&str) -> Option<String>) -> Result<String, VariableError> {
    let (name, default) = match inside.split_once(":-") {
        Some((name, default)) => (name, Some(default)),
        None => (inside, None),
    };
    let is_identifier = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if name.is_empty() || !is_identifier || name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(malformed(&format!("{{{inside}}}")));
    }
    match (variables(name), default) {
        (Some(value), None) => Ok(value),
        (Some(value), Some(_)) if !value.is_empty() => Ok(value),
        (_, Some(default)) => Ok(default.to_owned()),
        (None, None) => Err(VariableError {
            value: format!("${{{name}}}"),
            expected: format!("the variable {name} to be set, or a default: ${{{name}:-…}}"),
        }),
    }
}

/// The error for an invalid variable. `found` is the text after its `$`.
fn malformed(found: &str) -> VariableError {
    VariableError {
        value: crate::problem::excerpt(&format!("${found}")),
        expected: "${NAME} or ${NAME:-default} (write $${ for a literal ${)".to_owned(),
    }
}

/// Types an unquoted scalar by the core schema (YAML 1.2.2, section 10.3.2). Numbers that JSON cannot hold stay
/// strings.
pub(super) fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ => number(text).map_or_else(|| Value::String(text.to_owned()), Value::Number),
    }
}

/// Parses a hexadecimal, octal or decimal integer, or a float. A decimal integer beyond 64 bits becomes a float.
fn number(text: &str) -> Option<Number> {
    let radix = |prefix: &str, radix| {
        let digits = text.strip_prefix(prefix)?;
        // `from_str_radix` would also accept a sign.
        if !digits.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return None;
        }
        u64::from_str_radix(digits, radix).ok().map(Number::from)
    };
    if let Some(number) = radix("0x", 16).or_else(|| radix("0o", 8)) {
        return Some(number);
    }
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    // This keeps words such as `inf` and `nan` from the float parser.
    if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        || !unsigned.contains(|c: char| c.is_ascii_digit())
    {
        return None;
    }
    if unsigned.bytes().all(|byte| byte.is_ascii_digit()) {
        let integer = text.strip_prefix('+').unwrap_or(text);
        if let Ok(number) = integer.parse::<i64>() {
            return Some(number.into());
        }
        if let Ok(number) = integer.parse::<u64>() {
            return Some(number.into());
        }
    }
    let is_float = unsigned.bytes().all(|byte| byte.is_ascii_digit() || b".eE+-".contains(&byte));
    if !is_float {
        return None;
    }
    Number::from_f64(text.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn plain_scalars_are_parsed() {
        #[rustfmt::skip]
        let rows = [
            ("12", json!(12)), ("-3", json!(-3)), ("+3", json!(3)), ("0x1F", json!(31)), ("0o17", json!(15)),
            ("1.5", json!(1.5)), ("1e3", json!(1000.0)), (".5", json!(0.5)),
            ("18446744073709551615", json!(u64::MAX)),
            ("true", json!(true)), ("~", json!(null)),
            ("yes", json!("yes")),           // YAML 1.2 knows true and false alone
            ("1.2.3.4", json!("1.2.3.4")),   // an address is no number
            ("2024-01-01", json!("2024-01-01")),
            (".", json!(".")), ("-", json!("-")), ("1-2", json!("1-2")), (".inf", json!(".inf")), ("0x+1", json!("0x+1")),
            ("1e999", json!("1e999")),       // no number of JSON's
        ];
        for (text, want) in rows {
            assert_eq!(plain(text), want, "{text}");
        }
    }

    #[test]
    fn variables_are_substituted() {
        let variables = |name: &str| match name {
            "A" => Some("a: [b]".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        #[rustfmt::skip]
        let rows = [
            ("x${A}y",        Ok("xa: [b]y")),  // as it is
            ("${B:-b}",       Ok("b")),         // the default
            ("${EMPTY:-b}",   Ok("b")),         // also for an empty one
            ("${EMPTY}",      Ok("")),          // empty is set
            ("${B:-}",        Ok("")),          // an empty default
            ("$${A} $$5 $5 ^x$", Ok("${A} $5 $5 ^x$")), // escapes; other dollars stay
            ("${B}",          Err("${B}")),     // not set
            ("${B",           Err("${B")),      // not closed
            ("${1B}",         Err("${1B}")),    // no name
            ("${}",           Err("${}")),      // no name
        ];
        for (text, want) in rows {
            let got = substitute(text, Some(&variables));
            let got = got.as_ref().map(|got| got.text.as_str()).map_err(|unset| unset.value.as_str());
            assert_eq!(got, want, "{text}");
        }
        assert_eq!(substitute("${B}", None).ok().map(|got| got.text).as_deref(), Some("${B}"));
    }
}
