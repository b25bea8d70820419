//! Compiles `AWSCredentials` into a signing region and a source of access keys.

use super::certificates::{self, secret};
use super::index::Index;
use super::oidc;
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{
    AI_GROUP, AwsCredentials, AwsCredentialsFile, AwsOidcExchangeToken, OidcExchangeToken,
};
use crate::snapshot::{Aws, AwsFederation, AwsKeys, AwsSource, Sensitive};

/// The Secret key that holds the AWS credentials file.
const SECRET_KEY: &str = "credentials";

/// Returns `None` and reports a problem if the credentials are invalid.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    credentials: Option<&AwsCredentials>,
    problems: &mut Vec<Problem>,
) -> Option<Aws> {
    let AwsCredentials { region, credentials_file, oidc_exchange_token } = credentials?;
    let source = match (credentials_file, oidc_exchange_token) {
        (None, None) => AwsSource::Surroundings,
        (Some(file), None) => AwsSource::Keys(of_file(index, loaded, file, problems)?),
        (None, Some(token)) => federated(index, loaded, token, problems)?,
        (Some(_), Some(_)) => {
            let what = "either credentialsFile or oidcExchangeToken, not both";
            problems.push(loaded.problem("spec.awsCredentials.credentialsFile", "", what));
            return None;
        }
    };
    Some(Aws { region: region.clone(), service: None, source })
}

fn of_file(
    index: &Index<'_>,
    loaded: &Loaded,
    file: &AwsCredentialsFile,
    problems: &mut Vec<Problem>,
) -> Option<AwsKeys> {
    let AwsCredentialsFile { secret_ref, profile } = file;
    let from = (AI_GROUP, "BackendSecurityPolicy", loaded.name.namespace.as_str());
    let keys = secret(index, from, secret_ref).and_then(|secret| {
        let file = certificates::text(secret, SECRET_KEY, problems)?;
        keys(file.expose(), profile).map_err(|what| {
            certificates::unusable(secret.loaded, &secret.spec.field(SECRET_KEY), what, problems)
        })
    });
    keys.map_err(|what| {
        let field = "spec.awsCredentials.credentialsFile.secretRef";
        problems.push(loaded.problem(field, shown(&secret_ref.name), what));
    })
    .ok()
}

fn federated(
    index: &Index<'_>,
    loaded: &Loaded,
    token: &AwsOidcExchangeToken,
    problems: &mut Vec<Problem>,
) -> Option<AwsSource> {
    let AwsOidcExchangeToken { oidc, grant_type, aud, aws_role_arn } = token;
    let exchange = OidcExchangeToken { oidc: oidc.clone(), grant_type: grant_type.clone(), aud: aud.clone() };
    let path = "spec.awsCredentials.oidcExchangeToken";
    let client = oidc::read(index, loaded, (path, &exchange), problems)?;
    Some(AwsSource::Federated(Box::new(AwsFederation { role_arn: aws_role_arn.clone(), client })))
}

/// Reads the keys of `profile` from an AWS CLI credentials file, or from a config file (section `profile NAME`).
/// Errors never quote the file, because its content is secret.
pub fn keys(file: &str, profile: &str) -> Result<AwsKeys, String> {
    let mut found = false;
    let mut inside = false;
    let (mut id, mut secret, mut token) = (None, None, None);
    for line in file.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.split(']').next()) {
            let name = name.trim();
            inside = name.strip_prefix("profile ").map_or(name, str::trim) == profile;
            found |= inside;
            continue;
        }
        let Some((name, value)) = line.split_once('=').filter(|_| inside) else {
            continue;
        };
        let value = Some(value.trim().to_owned()).filter(|value| !value.is_empty());
        match name.trim().to_ascii_lowercase().as_str() {
            "aws_access_key_id" => id = value,
            "aws_secret_access_key" => secret = value,
            "aws_session_token" => token = value,
            _ => {}
        }
    }
    let lacks = |name: &str| format!("profile {profile} to have {name}");
    if !found {
        return Err(format!("a credentials file with the profile [{profile}]"));
    }
    let keys = AwsKeys {
        access_key_id: id.ok_or_else(|| lacks("aws_access_key_id"))?,
        secret_access_key: Sensitive::new(secret.ok_or_else(|| lacks("aws_secret_access_key"))?),
        session_token: token.map(Sensitive::new),
    };
    let token = keys.session_token.iter().map(Sensitive::expose);
    let fits = |text: &str| http::HeaderValue::from_str(text).is_ok();
    if fits(&keys.access_key_id) && token.into_iter().all(fits) {
        Ok(keys)
    } else {
        Err(lacks("keys that are valid HTTP header values"))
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
                (Err(said), None) => {
                    assert!(said.contains(why), "{said}");
                    assert!(!said.contains("AKIA"), "it may be secret: {said}");
                }
                (made, _) => panic!("{profile}: {made:?}"),
            }
        }
    }
}
