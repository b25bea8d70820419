//! Warns about credentials that look like a variable which was never substituted, such as `$API_KEY` written for
//! `${API_KEY}`. A warning never shows the value, because it may be a real credential.

use serde_json::Value;

use super::Loaded;
use crate::problem::Problem;
use crate::resources::Resource;
use crate::schema::{push_index, push_key};
use crate::variable_names::{is_unexpanded_variable, name_in};

/// The fields under `spec` that can hold a credential in plain text.
const CREDENTIAL_FIELDS: [&str; 3] = ["key", "apiKey", "inline"];

/// A credential field whose value looks like the name of a variable.
pub(super) struct Suspect {
    field: String,
    expected: &'static str,
}

/// Finds the suspect fields of a spec. Call it before the short forms are expanded, which replaces keys with hashes.
pub(super) fn in_spec(spec: &Value) -> Vec<Suspect> {
    let mut suspects = Vec::new();
    search(spec, &mut "spec".to_owned(), &mut suspects);
    suspects
}

/// Returns the warnings for these fields, and for the values of a Secret.
pub(super) fn warnings(loaded: &Loaded, mut suspects: Vec<Suspect>) -> Vec<Problem> {
    if let Resource::Secret(secret) = &loaded.resource {
        for key in secret.keys() {
            let Ok(text) = secret.text(key) else { continue };
            suspects.extend(check(&secret.field_path(key), text.expose()));
        }
    }
    suspects.iter().map(|suspect| loaded.ignored(&suspect.field, suspect.expected)).collect()
}

/// Searches `value` recursively. `path` is its path, which is extended for each child and then restored.
fn search(value: &Value, path: &mut String, suspects: &mut Vec<Suspect>) {
    let length = path.len();
    for (name, field) in value.as_object().into_iter().flatten() {
        push_key(path, name);
        match field.as_str() {
            Some(text) if CREDENTIAL_FIELDS.contains(&name.as_str()) => suspects.extend(check(path, text)),
            Some(_) | None => search(field, path, suspects),
        }
        path.truncate(length);
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        push_index(path, index);
        search(item, path, suspects);
        path.truncate(length);
    }
}

fn check(field: &str, text: &str) -> Option<Suspect> {
    // Only a text that looks like the name of a variable is suspect.
    name_in(text)?;
    let expected = if is_unexpanded_variable(text) {
        "a secret instead of a variable's name, which authenticates nobody (only ${NAME} in a file is expanded)"
    } else {
        "${NAME} in a file, if a variable is meant (this value is used as it is written)"
    };
    Some(Suspect { field: field.to_owned(), expected })
}

#[cfg(test)]
mod tests {
    use crate::{Severity, compile, parse};

    const MANIFEST: &str = "
{kind: Consumer, metadata: {name: a}, spec: {apiKeys: [{key: 'VALUE'}, {key: sk-other}]}}
---
{kind: Secret, metadata: {name: a}, stringData: {token: 'VALUE'}}
---
{kind: AdminToken, metadata: {name: a}, spec: {role: admin, secretRef: {name: a, key: token}}}
---
{kind: AIServiceBackend, metadata: {name: a}, spec: {url: 'http://models.test/v1', apiKey: 'VALUE'}}
";

    #[test]
    fn a_variables_name_is_reported_and_authenticates_nobody() {
        #[rustfmt::skip]
        let rows = [
            // value                      warns  works
            ("$ALICE_KEY",                true,  false),
            ("${ALICE_KEY}",              true,  false), // Kubernetes leaves this as it is.
            ("$(ADMIN_TOKEN)",            true,  false),
            ("%ALICE_KEY%",               true,  false),
            ("$env:ALICE_KEY",            true,  false),
            ("${{ secrets.ALICE_KEY }}",  true,  false),
            ("os.environ/ALICE_KEY",      true,  false),
            ("$ALICE_KEY2",               true,  false),
            ("$alice_password",           true,  false),
            ("$ecret42",                  true,  true),  // This may be a real password.
            ("$2b$10$abcdef",             false, true),
            ("ALICE_KEY",                 false, true),
        ];
        for (value, warns, works) in rows {
            let text = MANIFEST.replace("VALUE", &value.replace("${", "$${"));
            let (loaded, problems) = parse("a.yaml", &text, &|_| None);
            let fields: Vec<&str> = problems.iter().map(|problem| &*problem.field).collect();
            let expected = if warns { "spec.apiKeys[0].key stringData.token spec.apiKey" } else { "" };
            assert_eq!(fields.join(" "), expected, "{problems:?}");
            for problem in &problems {
                assert!(problem.severity == Severity::Ignored && !problem.to_string().contains(value));
            }
            let (snapshot, _) = compile(&loaded);
            assert_eq!(snapshot.consumers.find(value.as_bytes(), 0).is_ok(), works, "{value}");
            assert_eq!(snapshot.admin_tokens.find(value).is_some(), works, "{value}");
            assert!(snapshot.consumers.find(b"sk-other", 0).is_ok());
        }
    }
}
