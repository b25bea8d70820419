//! Tests the order of the AWS credential chain, with local mocks of the AWS endpoints.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use tollgate_crds::Sensitive;

use super::{AwsCredentials, CredentialChain};

fn chain_with(variables: &[(&str, &str)]) -> CredentialChain {
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let mut variables: BTreeMap<_, _> = variables.iter().map(own).collect();
    // Instance metadata is disabled unless a test enables it.
    variables.entry("AWS_EC2_METADATA_DISABLED".to_owned()).or_insert_with(|| "true".to_owned());
    CredentialChain::new("eu-west-1", move |name| variables.get(name).cloned())
}

/// Serves `responses` in order. The thread returns each request's first line, the value of `header` and the body.
fn server(
    responses: Vec<(&'static str, String)>,
    header: &'static str,
) -> (String, std::thread::JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let served = std::thread::spawn(move || {
        let serve = |(status, body): (&str, String)| {
            let (mut stream, _) = listener.accept().unwrap();
            let received = request(&mut stream, header);
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
            )
            .unwrap();
            received
        };
        responses.into_iter().map(serve).collect()
    });
    (url, served)
}

fn request(stream: &mut TcpStream, header: &str) -> String {
    let mut bytes = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let read = stream.read(&mut buffer).unwrap();
        bytes.extend_from_slice(&buffer[..read]);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let value = |name: &str| {
                let found = head
                    .lines()
                    .find_map(|line| line.split_once(": ").filter(|(own, _)| own.eq_ignore_ascii_case(name)));
                found.map_or_default(|(_, value)| value.to_owned())
            };
            if read == 0 || body.len() >= value("content-length").parse().unwrap_or(0) {
                return format!("{} [{}] {body}", head.lines().next().unwrap(), value(header));
            }
        }
    }
}

fn shown(found: &AwsCredentials) -> (&str, &str, Option<&str>, Option<u64>) {
    let keys = &found.keys;
    let token = keys.session_token.as_ref().map(Sensitive::expose);
    (&keys.access_key_id, keys.secret_access_key.expose(), token, found.expires_at_s)
}

const CREDENTIALS_JSON: &str = r#"{"Code":"Success","AccessKeyId":"ASIA1","SecretAccessKey":"s1","Token":"t1","Expiration":"2030-01-01T00:00:00Z"}"#;
const UNTIL_S: u64 = 1_893_456_000;

fn write(directory: &Path, name: &str, text: &str) -> String {
    let path = directory.join(name);
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Environment variables, and the expected key ID or error fragment.
type Case<'c> = (Vec<(&'c str, &'c str)>, Result<&'c str, &'c str>);

#[tokio::test]
async fn environment_and_files() {
    let directory = tempfile::tempdir().unwrap();
    let credentials = write(
        directory.path(),
        "credentials",
        "[default]\naws_access_key_id=A1\naws_secret_access_key=s1\n[work]\nregion=x\n",
    );
    let config =
        write(directory.path(), "config", "[profile work]\naws_access_key_id=A2\naws_secret_access_key=s2\n");
    std::fs::create_dir(directory.path().join(".aws")).unwrap();
    std::fs::copy(&credentials, directory.path().join(".aws/credentials")).unwrap();
    let home = directory.path().to_str().unwrap();
    let id = ("AWS_ACCESS_KEY_ID", "A0");
    let secret = ("AWS_SECRET_ACCESS_KEY", "s0");
    let files = [("AWS_SHARED_CREDENTIALS_FILE", &*credentials), ("AWS_CONFIG_FILE", &*config)];
    #[rustfmt::skip]
    let cases: [Case<'_>; 8] = [
        (vec![id, secret, ("AWS_SESSION_TOKEN", "t"), files[0]],          Ok("A0")),  // before files
        (vec![id],                                                        Err("must both be set")),
        (files.to_vec(),                                                  Ok("A1")),
        (vec![files[0], files[1], ("AWS_PROFILE", "work")],               Ok("A2")),  // the other file has its keys
        (vec![files[0], ("AWS_PROFILE", "work")],                         Err("aws_access_key_id")),
        (vec![("AWS_PROFILE", "none"), ("HOME", "/nowhere")],             Err("no shared file")),
        (vec![("HOME", home)],                                            Ok("A1")),
        (vec![("HOME", "/nowhere")],                                      Err("no AWS credentials")),
    ];
    for (variables, expected) in cases {
        let found = chain_with(&variables).resolve().await;
        match (&found, expected) {
            (Ok(found), Ok(id)) => {
                assert_eq!((shown(found).0, found.expires_at_s), (id, None), "{variables:?}");
            }
            (Err(message), Err(word)) => assert!(message.contains(word), "{variables:?}: {message}"),
            (_, _) => panic!("{variables:?}: {found:?}"),
        }
    }
}

#[tokio::test]
async fn assumes_a_role_with_web_identity() {
    let directory = tempfile::tempdir().unwrap();
    let token = write(directory.path(), "token", "ey.J.x+y\n");
    let xml = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>s/1+</SecretAccessKey><SessionToken>t1==</SessionToken><Expiration>2030-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
    let (url, served) = server(
        vec![
            ("200 OK", xml.to_owned()),
            ("403 Forbidden", "<Error><Code>AccessDenied</Code></Error>".to_owned()),
            ("200 OK", "<x/>".to_owned()),
        ],
        "content-type",
    );
    let chain = chain_with(&[
        ("AWS_WEB_IDENTITY_TOKEN_FILE", &token),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/r"),
        ("AWS_ENDPOINT_URL_STS", &url),
    ]);
    let found = chain.resolve().await.unwrap();
    assert_eq!(shown(&found), ("ASIA1", "s/1+", Some("t1=="), Some(UNTIL_S)));
    let refused = chain.resolve().await.unwrap_err();
    assert!(
        refused.contains("403") && refused.contains("AccessDenied") && !refused.contains("ey.J"),
        "{refused}"
    );
    assert!(chain.resolve().await.unwrap_err().contains("has no Expiration"));
    let received = served.join().unwrap();
    assert_eq!(
        received[0],
        "POST / HTTP/1.1 [application/x-www-form-urlencoded] Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fr&RoleSessionName=tollgate&WebIdentityToken=ey.J.x%2By"
    );
}

#[tokio::test]
async fn reads_container_credentials() {
    let directory = tempfile::tempdir().unwrap();
    let token = write(directory.path(), "token", "pod-token\n");
    let (url, served) =
        server(vec![("200 OK", CREDENTIALS_JSON.to_owned()), ("200 OK", "{}".to_owned())], "authorization");
    let full = format!("{url}/v1/credentials");
    let chain = chain_with(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &full),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token),
    ]);
    assert_eq!(shown(&chain.resolve().await.unwrap()), ("ASIA1", "s1", Some("t1"), Some(UNTIL_S)));
    assert!(chain.resolve().await.unwrap_err().contains("returned no keys"));
    assert_eq!(served.join().unwrap()[0], "GET /v1/credentials HTTP/1.1 [pod-token] ");

    // Plain HTTP to a remote host would expose the token.
    let far = self::chain_with(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://keys.example/x"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "t"),
    ]);
    assert!(far.resolve().await.unwrap_err().contains("must use https"));
}

#[tokio::test]
async fn reads_instance_metadata_credentials() {
    let responses = vec![
        ("200 OK", "imds-token".to_owned()),
        ("200 OK", "my-role\n".to_owned()),
        ("200 OK", CREDENTIALS_JSON.to_owned()),
        ("403 Forbidden", String::new()),
    ];
    let (url, served) = server(responses, "x-aws-ec2-metadata-token");
    let chain =
        chain_with(&[("AWS_EC2_METADATA_DISABLED", "false"), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url)]);
    assert_eq!(shown(&chain.resolve().await.unwrap()), ("ASIA1", "s1", Some("t1"), Some(UNTIL_S)));
    assert!(
        chain.resolve().await.unwrap_err().contains("no AWS credentials"),
        "version 1, without a token, is not asked"
    );
    let received = served.join().unwrap();
    assert_eq!(
        received[..3],
        [
            "PUT /latest/api/token HTTP/1.1 [] ".to_owned(),
            "GET /latest/meta-data/iam/security-credentials/ HTTP/1.1 [imds-token] ".to_owned(),
            "GET /latest/meta-data/iam/security-credentials/my-role HTTP/1.1 [imds-token] ".to_owned(),
        ]
    );
}

#[tokio::test]
async fn keys_in_the_environment_never_hide_a_profile_silently() {
    let directory = tempfile::tempdir().unwrap();
    let xml = "<Credentials><AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2030-01-01T00:00:00Z</Expiration></Credentials>";
    let (url, served) = server(vec![("200 OK", xml.to_owned())], "authorization");
    #[rustfmt::skip]
    let rows = [
        // the profile                                         signer   warning
        ("role_arn = r\ncredential_source = Environment",      "ASIA1", ""),
        ("role_arn = r\ncredential_source = EcsContainer",     "A0",    "the role r is skipped"),
        ("sso_session = work",                                 "A0",    "the AWS profile is skipped"),
        ("region = x",                                         "A0",    "AWS_PROFILE=work is not used"),
    ];
    for (settings, signer, warning) in rows {
        let config = write(directory.path(), "config", &format!("[profile work]\n{settings}\n"));
        let chain = chain_with(&[
            ("AWS_ACCESS_KEY_ID", "A0"),
            ("AWS_SECRET_ACCESS_KEY", "s0"),
            ("AWS_PROFILE", "work"),
            ("AWS_CONFIG_FILE", &config),
            ("AWS_ENDPOINT_URL_STS", &url),
        ]);
        assert_eq!(chain.resolve().await.unwrap().keys.access_key_id, signer);
        let warned = chain.warning.lock().clone();
        assert!(warned.starts_with(warning), "{warned}");
        assert_eq!(warned.contains("signed by the access key A0"), signer == "A0", "{warned}");
    }
    assert!(served.join().unwrap()[0].contains("Credential=A0/"));
}
