//! Reads the profiles of the AWS CLI's credentials file and config file, as botocore's `AssumeRoleProvider` does.
//!
//! Errors never quote a file, because its content is secret. An error completes the phrase "expected …".

use std::collections::BTreeMap;

use crate::snapshot::{AwsCaller, AwsKeys, AwsRole, Sensitive};

/// The settings that need a person or another program.
const UNSUPPORTED: [&str; 5] =
    ["sso_session", "sso_start_url", "login_session", "credential_process", "mfa_serial"];
/// A longer chain of roles is taken for a loop.
const MAX_ROLES: usize = 5;

/// The settings of one profile that have a value, by lowercase name.
type Settings<'f> = BTreeMap<String, &'f str>;

/// Reads the keys of `profile` from one file.
pub fn keys(file: &str, profile: &str) -> Result<AwsKeys, String> {
    let settings =
        settings(file, profile).ok_or_else(|| format!("a credentials file with the profile [{profile}]"))?;
    let missing = |name: &str| format!("profile {profile} to have {name}");
    let required = |name: &str| settings.get(name).copied().ok_or_else(|| missing(name));
    let keys = AwsKeys {
        access_key_id: required("aws_access_key_id")?.to_owned(),
        secret_access_key: Sensitive::new(required("aws_secret_access_key")?),
        session_token: settings.get("aws_session_token").copied().map(Sensitive::new),
    };

    let is_header_value = |text: &str| http::HeaderValue::from_bytes(text.as_bytes()).is_ok();
    let is_token_valid = keys.session_token.as_ref().is_none_or(|token| is_header_value(token.expose()));
    if is_header_value(&keys.access_key_id) && is_token_valid {
        Ok(keys)
    } else {
        Err(missing("keys that are valid HTTP header values"))
    }
}

/// Reads the role that `profile` names, if any. The earlier files take precedence. Fails if the profile has a source
/// of credentials that is invalid or not supported.
pub fn role(files: &[&str], profile: &str) -> Result<Option<AwsRole>, String> {
    role_within(files, profile, MAX_ROLES)
}

/// Like [`role`], but fails if the chain of source profiles has more than `roles_left` roles.
fn role_within(files: &[&str], profile: &str, roles_left: usize) -> Result<Option<AwsRole>, String> {
    let merged: Settings<'_> =
        files.iter().rev().filter_map(|file| settings(file, profile)).flatten().collect();
    if let Some(name) = UNSUPPORTED.iter().find(|name| merged.contains_key(**name)) {
        return Err(format!("profile {profile} to have keys or a role, because {name} is not supported"));
    }
    let setting = |name: &str| merged.get(name).map(|value| (*value).to_owned());
    let Some(arn) = setting("role_arn") else { return Ok(None) };
    let roles_left = roles_left.checked_sub(1).ok_or("profiles without a loop of source_profile")?;

    let caller = match (
        setting("source_profile"),
        setting("credential_source"),
        setting("web_identity_token_file"),
    ) {
        (_, _, Some(path)) => AwsCaller::WebIdentity(path),
        (Some(source), None, None) => source_profile(files, &source, roles_left)?,
        (None, Some(source), None) => credential_source(&source)?,
        (_, _, None) => {
            return Err(format!(
                "profile {profile} to have exactly one of source_profile, credential_source and web_identity_token_file"
            ));
        }
    };
    let duration_s = setting("duration_seconds").map(|seconds| seconds.parse()).transpose();
    Ok(Some(AwsRole {
        arn,
        caller,
        external_id: setting("external_id"),
        session_name: setting("role_session_name"),
        duration_s: duration_s
            .map_err(|_| format!("profile {profile} to have a number in duration_seconds"))?,
    }))
}

/// The credentials of a `source_profile`, with which another role is assumed. The profile's keys take precedence over
/// its role, so a profile can be its own source.
fn source_profile(files: &[&str], profile: &str, roles_left: usize) -> Result<AwsCaller, String> {
    if let Some(keys) = files.iter().find_map(|file| keys(file, profile).ok()) {
        return Ok(AwsCaller::Keys(keys));
    }
    let role = role_within(files, profile, roles_left)?;
    let role = role.ok_or_else(|| format!("profile {profile} to have keys or a role"))?;
    Ok(AwsCaller::Role(Box::new(role)))
}

fn credential_source(name: &str) -> Result<AwsCaller, String> {
    match name.to_ascii_lowercase().as_str() {
        "environment" => Ok(AwsCaller::Environment),
        "ecscontainer" => Ok(AwsCaller::Container),
        "ec2instancemetadata" => Ok(AwsCaller::Instance),
        _ => Err("a credential_source of Environment, EcsContainer or Ec2InstanceMetadata".to_owned()),
    }
}

/// Reads the section `[NAME]` or `[profile NAME]`, if the file has one.
fn settings<'f>(file: &'f str, profile: &str) -> Option<Settings<'f>> {
    let mut found = None;
    let mut is_in_profile = false;
    for line in file.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.split(']').next()) {
            let name = name.trim();
            is_in_profile = name.strip_prefix("profile ").map_or(name, str::trim) == profile;
        }
        if !is_in_profile {
            continue;
        }
        let settings: &mut Settings<'_> = found.get_or_insert_default();
        if let Some((name, value)) = line.split_once('=')
            && !line.starts_with(['#', ';', '['])
            && !value.trim().is_empty()
        {
            settings.insert(name.trim().to_ascii_lowercase(), value.trim());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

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

    /// The chain of roles, from the one that signs to the identity that starts it.
    fn chain(role: &AwsRole) -> String {
        let caller = match &role.caller {
            AwsCaller::Role(role) => chain(role),
            AwsCaller::Keys(keys) => keys.access_key_id.clone(),
            other @ (AwsCaller::Environment
            | AwsCaller::Container
            | AwsCaller::Instance
            | AwsCaller::WebIdentity(_)) => {
                format!("{other:?}")
            }
        };
        format!("{} by {caller}", role.arn)
    }

    #[test]
    fn roles_are_followed_to_their_first_caller() {
        let credentials = "[base]\naws_access_key_id=A1\naws_secret_access_key=s\n[self]\naws_access_key_id=A2\naws_secret_access_key=s\n";
        #[rustfmt::skip]
        let rows = [
            // the profile `self` in the config file                          the chain, or a part of the error
            ("region = x",                                                    Ok("")),
            ("role_arn = r\nsource_profile = base",                           Ok("r by A1")),
            ("role_arn = r\nsource_profile = self",                           Ok("r by A2")),
            ("role_arn = r\ncredential_source = EcsContainer",                Ok("r by Container")),
            ("role_arn = r\ncredential_source = ec2instancemetadata",         Ok("r by Instance")),
            ("role_arn = r\nsource_profile = b\n[profile b]\nrole_arn = q\nweb_identity_token_file = /t", Ok("r by q by WebIdentity(\"/t\")")),
            ("role_arn = r\nsource_profile = b\n[profile b]\nrole_arn = q\nsource_profile = b", Err("a loop")),
            ("role_arn = r\nsource_profile = b\n[profile b]\nsso_session = x", Err("sso_session")),
            ("role_arn = r\nsource_profile = absent",                         Err("profile absent to have keys")),
            ("role_arn = r",                                                  Err("exactly one of")),
            ("role_arn = r\nsource_profile = base\nmfa_serial = m",           Err("mfa_serial")),
            ("role_arn = r\nsource_profile = base\nduration_seconds = 1h",    Err("duration_seconds")),
            ("credential_process = /bin/keys",                                Err("credential_process")),
        ];
        for (settings, expected) in rows {
            let config = format!("[profile self]\n{settings}\n");
            match (role(&[credentials, &config], "self"), expected) {
                (Ok(found), Ok(expected)) => {
                    assert_eq!(found.as_ref().map_or_default(chain), expected);
                }
                (Err(message), Err(part)) => assert!(message.contains(part), "{settings}: {message}"),
                (found, _) => panic!("{settings}: {found:?}"),
            }
        }
    }
}
