//! Compiles `AWSCredentials` into a signing region and a source of access keys.

use super::aws_profiles;
use super::certificates;
use super::credentials::read_secret;
use super::index::Index;
use super::oidc;
use crate::load::Loaded;
use crate::problem::{Problem, Severity};
use crate::resources::{AwsCredentials, AwsCredentialsFile, AwsOidcExchangeToken, OidcExchangeToken};
use crate::snapshot::{Aws, AwsCaller, AwsFederation, AwsSource};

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
            let parse = |file: &str| profile_source(file, profile, index.is_tenant(loaded));
            let ProfileSource { source, role_problem } =
                read_secret(index, loaded, field, secret_ref, problems, |secret, problems| {
                    certificates::parse_text(secret, SECRET_KEY, problems, parse)
                })?;
            if let Some(expected) = role_problem {
                let expected = format!("{expected}; the profile's own access key signs instead");
                let problem =
                    loaded.problem("spec.awsCredentials.credentialsFile.profile", profile, expected);
                problems.push(Problem { severity: Severity::Ignored, ..problem });
            }
            source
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

/// The credentials that a profile provides.
struct ProfileSource {
    source: AwsSource,
    /// Why the profile's role cannot be used, if `source` has fallen back to the profile's own keys.
    role_problem: Option<String>,
}

/// Reads a profile from a credentials file. Its role is used if it has a valid one, and otherwise its keys. An error
/// completes the phrase "expected …".
fn profile_source(file: &str, profile: &str, is_tenant: bool) -> Result<ProfileSource, String> {
    let role = aws_profiles::role(&[file], profile).and_then(|role| match role {
        // A tenant's role must be assumed with the tenant's own keys, not with the node's identity.
        Some(role) if is_tenant && !matches!(role.first_caller(), AwsCaller::Keys(_)) => {
            Err(super::tenants::OWN_CREDENTIALS.to_owned())
        }
        role => Ok(role),
    });
    let keys = aws_profiles::keys(file, profile);
    match role {
        Ok(Some(role)) => Ok(ProfileSource { source: AwsSource::Role(Box::new(role)), role_problem: None }),
        Ok(None) => Ok(ProfileSource { source: AwsSource::Keys(keys?), role_problem: None }),
        Err(problem) => match keys {
            Ok(keys) => Ok(ProfileSource { source: AwsSource::Keys(keys), role_problem: Some(problem) }),
            Err(_) => Err(problem),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_platform_assumes_a_role_with_the_identity_of_the_node() {
        let keys = "aws_access_key_id = A\naws_secret_access_key = s\n";
        let by_node = "[default]\nrole_arn = r\ncredential_source = Ec2InstanceMetadata\n";
        let by_keys = format!("[default]\nrole_arn = r\nsource_profile = own\n[own]\n{keys}");
        #[rustfmt::skip]
        let rows = [
            // file                       tenant  result
            (by_node.to_owned(),          false,  "role"),
            (by_node.to_owned(),          true,   "error"),
            (format!("{by_node}{keys}"),  true,   "keys and a warning"),
            (by_keys,                     true,   "role"),
        ];
        for (file, is_tenant, expected) in rows {
            let result = match profile_source(&file, "default", is_tenant) {
                Ok(ProfileSource { source: AwsSource::Role(_), role_problem: None }) => "role",
                Ok(ProfileSource { source: AwsSource::Keys(_), role_problem: Some(_) }) => {
                    "keys and a warning"
                }
                Ok(_) => "something else",
                Err(_) => "error",
            };
            assert_eq!(result, expected, "{file}");
        }
    }
}
