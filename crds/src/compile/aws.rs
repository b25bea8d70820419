//! Compiles `AWSCredentials` into a signing region and a source of access keys.

use super::certificates;
use super::credentials::read_secret;
use super::index::Index;
use super::oidc;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{AwsCredentials, AwsCredentialsFile, AwsOidcExchangeToken, OidcExchangeToken};
use crate::snapshot::{Aws, AwsFederation, AwsKeys, AwsSource, Sensitive};

/// The Secret key that holds the AWS credentials file.
const SECRET_KEY: &str = "credentials";

/// Compiles the credentials of the policy `loaded`. Returns `None` if there are none, and also reports a problem if
/// they are invalid.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    credentials: Option<&AwsCredentials>,
    problems: &mut Vec<Problem>,
) -> Option<Aws> {
    let AwsCredentials { region, credentials_file, oidc_exchange_token } = credentials?;
    let source = match (credentials_file, oidc_exchange_token) {
        // Without explicit credentials, the node's own AWS identity is used. A tenant, which is a namespace that is not
        // one of the platform's, must not use it.
        (None, None) if index.is_tenant(loaded) => {
            problems.push(loaded.problem("spec.awsCredentials", "", super::tenants::OWN_CREDENTIALS));
            return None;
        }
        (None, None) => AwsSource::DefaultChain,
        (Some(AwsCredentialsFile { secret_ref, profile }), None) => {
            let field = "spec.awsCredentials.credentialsFile.secretRef";
            AwsSource::Keys(read_secret(index, loaded, field, secret_ref, problems, |secret, problems| {
                certificates::parse_text(secret, SECRET_KEY, problems, |file| keys(file, profile))
            })?)
        }
        (None, Some(AwsOidcExchangeToken { oidc, grant_type, aud, aws_role_arn })) => {
            let exchange =
                OidcExchangeToken { oidc: oidc.clone(), grant_type: grant_type.clone(), aud: aud.clone() };
            let path = "spec.awsCredentials.oidcExchangeToken";
            let client = oidc::read(index, loaded, path, &exchange, problems)?;
            AwsSource::Federated(Box::new(AwsFederation { role_arn: aws_role_arn.clone(), client }))
        }
        (Some(_), Some(_)) => {
            let expected = "either credentialsFile or oidcExchangeToken, not both";
            problems.push(loaded.problem("spec.awsCredentials.credentialsFile", "", expected));
            return None;
        }
    };
    // Without a service name, requests are signed for Bedrock.
    Some(Aws { region: region.clone(), service: None, source })
}

/// Reads the keys of `profile` from an AWS CLI credentials file, or from a config file (section `profile NAME`). Errors
/// never quote the file, because its content is secret. An error completes the phrase "expected …".
pub fn keys(file: &str, profile: &str) -> Result<AwsKeys, String> {
    let mut found = false;
    let mut in_profile = false;
    let mut id = None;
    let mut secret = None;
    let mut token = None;
    for line in file.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.split(']').next()) {
            let name = name.trim();
            in_profile = name.strip_prefix("profile ").map_or(name, str::trim) == profile;
            found |= in_profile;
            continue;
        }
        if !in_profile {
            continue;
        }
        let Some((name, value)) = line.split_once('=') else { continue };
        let value = value.trim();
        let value = if value.is_empty() { None } else { Some(value.to_owned()) };
        match name.trim().to_ascii_lowercase().as_str() {
            "aws_access_key_id" => id = value,
            "aws_secret_access_key" => secret = value,
            "aws_session_token" => token = value,
            _ => {}
        }
    }
    let missing = |name: &str| format!("profile {profile} to have {name}");
    if !found {
        return Err(format!("a credentials file with the profile [{profile}]"));
    }
    let keys = AwsKeys {
        access_key_id: id.ok_or_else(|| missing("aws_access_key_id"))?,
        secret_access_key: Sensitive::new(secret.ok_or_else(|| missing("aws_secret_access_key"))?),
        session_token: token.map(Sensitive::new),
    };

    let is_header_value = |text: &str| http::HeaderValue::from_str(text).is_ok();
    let is_token_valid = keys.session_token.as_ref().is_none_or(|token| is_header_value(token.expose()));
    if is_header_value(&keys.access_key_id) && is_token_valid {
        Ok(keys)
    } else {
        Err(missing("keys that are valid HTTP header values"))
    }
}

#[cfg(test)]
mod tests {
    use super::keys;

    #[test]
    fn profiles_are_found() {
        let file = "\u{feff}[default]\naws_access_key_id = AKIA1\n  aws_secret_access_key=s/1+=\n\n; another\n[ work ]\nAWS_ACCESS_KEY_ID=AKIA2\r\naws_secret_access_key = s2\naws_session_token=t2\nregion=x\n[profile team]\naws_access_key_id=AKIA3\naws_secret_access_key=s3\n[half]\naws_access_key_id=AKIA4\n[empty]\naws_access_key_id=\naws_secret_access_key=s\n[ctl]\naws_access_key_id=A\u{1}\naws_secret_access_key=s\n";
        #[rustfmt::skip]
        let cases = [
            // profile    id, secret and token              or what is expected
            ("default",   Some(("AKIA1", "s/1+=", None)),         ""),
            ("work",      Some(("AKIA2", "s2",    Some("t2"))),   ""),
            ("team",      Some(("AKIA3", "s3",    None)),         ""), // as a file of settings has it
            ("half",      None,                                   "aws_secret_access_key"),
            ("empty",     None,                                   "aws_access_key_id"),
            ("absent",    None,                                   "profile [absent]"),
            ("ctl",       None,                                   "valid HTTP header values"),
        ];
        for (profile, expected, why) in cases {
            match (keys(file, profile), expected) {
                (Ok(keys), Some((id, secret, token))) => {
                    let found = keys.session_token.as_ref().map(|token| token.expose().to_owned());
                    assert_eq!((&*keys.access_key_id, keys.secret_access_key.expose()), (id, secret));
                    assert_eq!(found.as_deref(), token);
                }
                (Err(message), None) => {
                    assert!(message.contains(why), "{message}");
                    assert!(!message.contains("AKIA"), "it may be secret: {message}");
                }
                (made, _) => panic!("{profile}: {made:?}"),
            }
        }
    }
}
