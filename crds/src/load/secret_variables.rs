//! Fills a Secret from environment variables, as Envoy AI Gateway's `aigw run` does: the annotation
//! `substitution.aigw.run/env/KEY: NAME` sets `KEY` to the value of the variable `NAME`.

use serde_json::{Map, Value};

use super::yaml::{DocumentError, Tree};

const PREFIX: &str = "substitution.aigw.run/";

/// Applies a Secret's annotations. Returns a warning for each one that has no effect.
pub(super) fn substitute(
    (object, lines): &mut Tree,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Vec<DocumentError> {
    if object["kind"] != "Secret" {
        return Vec::new();
    }

    let annotations = object["metadata"]["annotations"].as_object();
    let mut values = Map::new();
    let mut warnings = Vec::new();
    for (annotation, name) in annotations.into_iter().flatten() {
        let (Some(source), Some(name)) = (annotation.strip_prefix(PREFIX), name.as_str()) else { continue };
        let mut warn = |expected: String| {
            let field = format!("metadata.annotations[{annotation}]");
            let (line, _) = lines.find(&field);
            warnings.push(DocumentError { line, field, value: String::new(), expected });
        };
        let Some(key) = source.strip_prefix("env/") else {
            warn(format!("{PREFIX}env/KEY (values cannot come from files)"));
            continue;
        };
        let Some(value) = variable(name) else {
            warn(format!("the variable {name} to be set (the Secret keeps its own value)"));
            continue;
        };
        values.insert(key.to_owned(), value.into());
    }
    if let Value::Object(object) = object
        && !values.is_empty()
        && let Value::Object(data) = object.entry("stringData").or_insert_with(|| Map::new().into())
    {
        data.extend(values);
    }
    warnings
}

#[cfg(test)]
mod tests {
    use crate::{Severity, parse};

    #[test]
    fn an_annotation_sets_a_key_or_warns() {
        let text = "{apiVersion: v1, kind: Secret, stringData: {apiKey: placeholder},
                     metadata: {name: a, annotations: {substitution.aigw.run/env/apiKey: TOKEN}}}";
        let (loaded, problems) = parse("a.yaml", text, &|name| (name == "TOKEN").then(|| "real".to_owned()));
        assert_eq!(
            (loaded[0].json()["stringData"]["apiKey"].as_str(), &problems[..]),
            (Some("real"), &[][..])
        );
        let (loaded, problems) = parse("a.yaml", text, &|_| None);
        assert_eq!(loaded[0].json()["stringData"]["apiKey"], "placeholder");
        assert!(problems[0].severity == Severity::Ignored && problems[0].expected.contains("TOKEN"));
    }
}
