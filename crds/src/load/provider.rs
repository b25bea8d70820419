//! Expands `provider` in an AIServiceBackend into the `url`, `schema` and `apiKey` that the manifest leaves out.

use serde_json::{Map, Value, json};

use super::inline_backend::KIND;
use super::yaml::{DocumentError, Tree};
use crate::problem::excerpt;
use crate::providers::{self, Api, PROVIDERS, Provider};

/// The known provider that an AIServiceBackend names. Call this before [`expand`], which removes the field.
pub(super) fn preset((object, _): &Tree) -> Option<&'static Provider> {
    if object["kind"] != KIND {
        return None;
    }
    providers::named(object["spec"]["provider"].as_str()?)
}

/// Replaces `spec.provider` in an AIServiceBackend. Returns an error if the provider is unknown, or needs a setting
/// that is missing. `variable` looks up a variable, such as the one with the provider's API key.
pub(super) fn expand(
    (object, lines): &mut Tree,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Option<DocumentError> {
    if object["kind"] != KIND {
        return None;
    }
    let spec = object.get_mut("spec")?.as_object_mut()?;
    let provider = spec.remove("provider")?;
    let name = provider.as_str().unwrap_or_default();

    let Err(expected) = complete(spec, name, variable) else { return None };
    let field = "spec.provider".to_owned();
    let (line, _) = lines.find(&field);
    Some(DocumentError { line, field, value: excerpt(name), expected })
}

/// Adds the fields that `spec` lacks for the provider `name`. An error is the `expected` text of a problem.
fn complete(
    spec: &mut Map<String, Value>,
    name: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<(), String> {
    let Some(provider) = providers::named(name) else {
        let usable = PROVIDERS.iter().filter(|provider| provider.is_offered());
        let names: Vec<_> = usable.map(providers::Provider::name).collect();
        return Err(format!("one of {}", names.join(", ")));
    };
    // The clouds, such as Bedrock, have no schema here, because a URL and a key are not enough for them.
    let schema_name = provider.api.schema();
    let schema_name =
        schema_name.ok_or("schema and a BackendSecurityPolicy instead (a cloud needs more than a key)")?;

    let mut schema = json!({"name": schema_name});
    if !spec.contains_key("url") && !spec.contains_key("backendRef") {
        let base = provider.default_url.ok_or(format!("a url next to it ({name} has no public address)"))?;
        let url = format!("{base}{}", provider.suffix);
        // The two slashes are those of `://`. Without a prefix of `/`, the schema's default such as `/v1` would apply.
        let has_no_path = url.matches('/').count() == 2;
        if has_no_path {
            schema["prefix"] = "/".into();
        }
        spec.insert("url".to_owned(), url.into());
    }
    spec.entry("schema").or_insert(schema);

    if !spec.contains_key("apiKey") {
        let mut keys = provider.key_variables.iter().filter_map(|name| variable(name));
        match keys.find(|key| !key.is_empty()) {
            Some(key) => {
                spec.insert("apiKey".to_owned(), key.into());
            }
            // A local server needs no key.
            None if provider.api == Api::Local => {}
            None => {
                return Err(format!(
                    "the variable {} to be set, or an apiKey",
                    provider.key_variables.join(" or ")
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Audience, compile, parse};

    /// The backend's address, prefix, key and vendor, or the problem.
    fn load(spec: &str, key: Option<&str>) -> String {
        let text = format!("kind: AIServiceBackend\nmetadata: {{name: a}}\nspec: {{{spec}}}");
        let (loaded, problems) = parse("a.yaml", &text, &|_| key.map(str::to_owned));
        assert!(!loaded[0].source().redacted(Audience::Admins).to_string().contains("sk-1"));
        // Other nodes load it from its source, without the variable.
        let (snapshot, _) = compile(&Vec::from_iter(loaded[0].source().load().0));
        let Some(backend) = snapshot.backends.first() else { return problems[0].expected.clone() };
        let key = backend.credential.as_ref().map(|credential| credential.keys[0].secret.expose());
        let details = [backend.prefix.as_deref(), key, backend.vendor()].map(|text| text.unwrap_or("-"));
        format!("{} {}", backend.endpoints[0], details.join(" "))
    }

    #[test]
    fn a_provider_gives_the_url_the_key_and_the_prices() {
        #[rustfmt::skip]
        let rows = [
            ("provider: groq",                               Some("sk-1"), "api.groq.com:443 /openai/v1 sk-1 groq"),
            ("provider: together, apiKey: own",              Some("sk-1"), "api.together.ai:443 /v1 own together"),
            ("provider: anthropic",                          Some("sk-1"), "api.anthropic.com:443 /v1 sk-1 anthropic"),
            ("provider: perplexity",                         Some("sk-1"), "api.perplexity.ai:443 / sk-1 -"),
            ("provider: ollama",                             None,         "localhost:11434 /v1 - -"),
            ("provider: vllm, url: 'http://a.test:8000/v1'", None,         "a.test:8000 /v1 - -"),
            ("provider: vllm",                               None,         "a url next to it"),
            ("provider: groq",                               Some(""),     "the variable GROQ_API_KEY to be set"),
            ("provider: grok",                               None,         "one of openai, anthropic"),
            ("provider: bedrock",                            None,         "schema and a BackendSecurityPolicy"),
        ];
        for (spec, key, expected) in rows {
            assert!(load(spec, key).starts_with(expected), "{spec}: {}", load(spec, key));
        }
        for provider in PROVIDERS.iter().filter(|one| one.api.schema().and(one.default_url).is_some()) {
            assert!(
                load(&format!("provider: {}", provider.name()), Some("sk-1")).contains(" sk-1 "),
                "{provider:?}"
            );
        }
    }
}
