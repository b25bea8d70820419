//! Detects credentials that have no recognizable format, by their name or position, as in `DB_PASSWORD=…`.
//!
//! Each entry of [`KEYWORD_PATTERNS`] pairs a regex with a check, which returns the position of the credential in the
//! match, or nothing if the value does not look like one.

use std::ops::Range;

use super::assignments::{self, Assignment, Style};
use super::values::{is_code, is_password, is_random, is_stand_in, is_token};
use super::{Candidate, KeywordPattern, cookies};

#[rustfmt::skip]
const KEYWORDS: &[&str] = &[
    "pass", "pwd", "secret", "token", "key", "credential", "auth", "bearer", "basic", "ified by", "kennwort", "senha",
    "seña",
];

#[rustfmt::skip]
pub(super) const KEYWORD_PATTERNS: &[KeywordPattern] = &[
    KeywordPattern { keywords: KEYWORDS, expression: assignments::ON_ONE_LINE, check: assigned },
    KeywordPattern { keywords: &["pass", "pwd", "secret", "token", "key"], expression: assignments::ON_NEXT_LINE, check: assigned },
    // The options of common programs
    KeywordPattern { keywords: &["curl "], expression: r#"curl (?:[ -~]{0,120} )?(?:-u|--user) ["']?[A-Za-z0-9._@-]+:[!-~]{6,}"#, check: last_field },
    KeywordPattern { keywords: &["mysql", "sshpass", "docker login"], expression: r#"(?:mysql[a-z]*|sshpass|docker login)(?: [ -~]{0,120})? -p ?["']?[!-~]{6,}"#, check: after_option },
    KeywordPattern { keywords: &["redis-cli"], expression: r#"redis-cli(?: [ -~]{0,120})? -a ["']?[!-~]{6,}"#, check: last_word },
    KeywordPattern { keywords: &["--token "], expression: r"--token [a-z0-9]{6}\.[a-z0-9]{16}", check: last_word },
    // A user and then a password, as in `mongosh`, `sqlcmd`, `az login` and `ldapsearch`
    KeywordPattern { keywords: &["-u ", "-U ", "-D "], expression: r#"(?:-[uU] [!-~]+ (?:-[!-~]+ [!-~]+ )?-[pP]|-D [!-~]+ -w) ["']?[!-~]{8,}"#, check: after_user },
    // Samba's `-U user%password`
    KeywordPattern { keywords: &["-U "], expression: r#"-U ["']?[A-Za-z0-9._\\/-]+%[!-~]{8,}"#, check: after_percent },
    // An API key as the user of basic authentication
    KeywordPattern { keywords: &["-u "], expression: r#"-u ["']?[A-Za-z0-9_-]{20,}:["' \n]"#, check: key_as_user },
    KeywordPattern { keywords: &["pass", "add_user "], expression: r#"(?:passwd -[a-zA-Z]*b[a-zA-Z]* [!-~]+|add_user) [!-~]+ ["']?[!-~]{8,}"#, check: last_argument },
    KeywordPattern { keywords: &["echo "], expression: r#"echo (?:-n )?["']?[!-~]{8,} ?\| ?(?:sudo -S|(?:sudo )?chpasswd|[a-z ]{1,20} login)"#, check: piped },
    KeywordPattern { keywords: &["SecureString"], expression: r#"SecureString (?:-String )?["'][!-~]{8,}"#, check: last_word },
    // The default of a shell's variable
    KeywordPattern { keywords: &["PASS", "SECRET"], expression: r"(?:PASSWORD|SECRET):-[!-|~]{8,}\}", check: shell_default },
    // A scheme of the vendor's own, such as Okta's `SSWS` (RFC 9110, 11.6.2)
    KeywordPattern { keywords: &["auth", "Auth"], expression: r#"[Aa]uthorization["']?: ["']?[A-Za-z-]{3,20} [A-Za-z0-9._~+/=:-]{20,}"#, check: last_token },
    // Wi-Fi's pre-shared key, and "password" in Chinese, Japanese and Russian
    KeywordPattern { keywords: &["psk", "密码", "パスワード", "ароль"], expression: r#"(?:psk|(?u:密码|パスワード|ароль))(?: ?[:=]|(?u:：|是|は)) ?["']?[!-~]{8,}"#, check: after_label },
    cookies::LIST,
    cookies::NAMED,
    // A sentence that names the account
    KeywordPattern { keywords: &["assword for "], expression: r#"assword for (?:[!-~]{1,64} ){1,4}is ["'`]?[!-~]{8,}"#, check: end_of_sentence },
    KeywordPattern { keywords: &["_pw", "_PW"], expression: r#"_(?:PW|pw)(?: ?= ?|"?: )["']?[!-~]{8,}"#, check: after_name },
    // A user and a password as arguments, as in `auth=("ann", "…")`
    KeywordPattern { keywords: &["auth", "Auth", "login(", "Credential"], expression: r#"(?:auth ?= ?|Auth|login|Credentials?)\(["'][A-Za-z0-9._@-]{1,64}["'], ?["'][!-~]{8,}"#, check: second_argument },
    // JDBC's `getConnection(url, user, password)`
    KeywordPattern { keywords: &["getConnection("], expression: r#"getConnection\([!-~--,]{1,200}, ?[!-~--,]{1,64}, ?"[!-~--,]{8,}"#, check: last_string },
    // The default of a Terraform variable
    KeywordPattern { keywords: &["pass", "secret"], expression: r#"(?:password|secret)" \{\r?\n(?: +[a-z]+ += [ -~]*\r?\n){0,3} +default += "[!-~]{8,}"#, check: last_word },
    // A secure parameter of AWS Systems Manager
    KeywordPattern { keywords: &["SecureString"], expression: r#"SecureString",\s{0,16}"Value": ?"[!-~]{8,}"#, check: parameter_value },
    // A line of PostgreSQL's `.pgpass`
    KeywordPattern { keywords: &[":5432:"], expression: r":5432:[A-Za-z0-9_*-]+:[A-Za-z0-9_*-]+:[!-~]{6,}", check: last_field },
    // The signature of a shared access signature of Azure, and of a presigned URL of S3 or Cloud Storage
    KeywordPattern { keywords: &["&sig=", "?sig="], expression: r"[&?]sig=[A-Za-z0-9%+/]{43,}=?", check: signature },
    KeywordPattern { keywords: &["-Signature="], expression: r"-Signature=[0-9a-f]{64,}", check: signature },
];

/// The endings of names for passwords, which people choose.
#[rustfmt::skip]
const PASSWORD_NAMES: [&str; 13] = [
    "masterauth", "password", "passwd", "passwort", "passphrase", "pass", "motdepasse", "pwd", "secret", "identifiedby",
    "kennwort", "senha", "contraseña",
];
/// The settings of Redis and the options of `keytool` that take a password, although they end like common words.
const PASSWORD_SETTINGS: [&str; 3] = ["requirepass", "storepass", "keypass"];
/// The endings of names for tokens and keys, which are generated.
#[rustfmt::skip]
const TOKEN_NAMES: [&str; 34] = [
    "token", "credential", "credentials", "auth", "authorization", "bearer", "basic",
    "apikey", "secretkey", "accesskey", "privatekey", "privkey", "authkey", "licensekey", "masterkey", "signingkey",
    "encryptionkey", "clientkey", "appkey", "applicationkey", "accountkey", "servicekey", "subscriptionkey", "adminkey",
    "writekey", "dbkey", "functionskey", "sharedkey", "hmackey", "jwtkey", "openaikey", "developerkey",
    "integrationkey", "ingestkey",
];
/// The endings of names that are not credentials, although the two lists above would match them.
#[rustfmt::skip]
const OTHER_NAMES: [&str; 15] = [
    "bypass", "compass", "oldpwd", "publickey", "pubkey", "publishablekey", "idempotencykey", "cachekey", "nexttoken",
    "pagetoken", "continuationtoken", "clienttoken", "requesttoken", "synctoken", "publickeytoken",
];

/// Accepts the value of `name = value` if the name and the value both suggest a credential.
fn assigned(candidate: Candidate<'_>) -> Vec<Range<usize>> {
    let may_be_value = |value: &str| is_password(value) || is_passphrase(value);
    let Some(assignment) = Assignment::read(candidate, may_be_value) else { return Vec::new() };
    if is_credential(&assignment, &candidate.text[assignment.value.clone()]) {
        vec![assignment.value]
    } else {
        Vec::new()
    }
}

fn is_credential(Assignment { name, style, is_variable, .. }: &Assignment, value: &str) -> bool {
    let ends_with_any = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
    let is_path = ["/", "./", "~/"].iter().any(|start| value.starts_with(start)) && !is_random(value);
    if is_path || value.contains("://") || ends_with_any(&OTHER_NAMES) {
        return false;
    }

    if ends_with_any(&PASSWORD_NAMES) {
        match style {
            Style::Literal => is_password(value) || (*is_variable && is_passphrase(value)),
            Style::Bare => is_password(value) && !is_code(value),
            Style::Loose => {
                // After the common words `pass` and `secret`, or if it may be an option, the value must look random.
                let is_common_word = ends_with_any(&["pass", "secret"]) && !ends_with_any(&PASSWORD_SETTINGS);
                let is_doubtful = value.starts_with('-') || is_common_word;
                is_password(value)
                    && !is_code(value)
                    && value.len() >= 10
                    && (is_random(value) || !is_doubtful)
            }
        }
    } else {
        let is_key = *is_variable && name.ends_with("key");
        (is_key || ends_with_any(&TOKEN_NAMES))
            && is_token(value)
            && (*style == Style::Literal || !is_code(value))
    }
}

/// Whether `value` is at least four words between hyphens.
fn is_passphrase(value: &str) -> bool {
    let is_word = |word: &str| word.len() >= 3 && word.bytes().all(|byte| byte.is_ascii_alphabetic());
    value.contains('-')
        && value.split('-').count() >= 4
        && value.split('-').all(is_word)
        && !is_stand_in(value)
}

/// Accepts the password after the last colon.
fn last_field(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    text.rfind(':').map_or_else(Vec::new, |colon| password_at(text, colon + 1))
}

/// Accepts the password after the option `-p`.
fn after_option(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    text.rsplit_once(" -p").map_or_else(Vec::new, |(_, rest)| password_starting(text, rest))
}

/// Accepts the password after the last space.
fn last_word(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    text.rsplit_once(' ').map_or_else(Vec::new, |(_, rest)| password_starting(text, rest))
}

/// Like [`last_word`], where the last word may also be a file or a variable.
fn last_argument(candidate: Candidate<'_>) -> Vec<Range<usize>> {
    unless_code(candidate.text, last_word(candidate))
}

/// Like [`last_argument`], but not for `docker run -u root -p 80:80/tcp`.
fn after_user(candidate: Candidate<'_>) -> Vec<Range<usize>> {
    let is_port = |word: &str| word.starts_with(|c: char| c.is_ascii_digit()) && word.contains([':', '/']);
    if candidate.text.rsplit([' ', '"', '\'']).any(is_port) { Vec::new() } else { last_argument(candidate) }
}

fn after_percent(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    text.split_once('%').map_or_else(Vec::new, |(_, rest)| password_starting(text, rest))
}

fn key_as_user(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let end = text.len() - ": ".len();
    last_token(Candidate { before: "", text: &text[..end] })
}

/// Accepts the generated key after the last space or quote.
fn last_token(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let text = text.trim_end_matches('.');
    let start = text.rfind([' ', '"', '\'']).map_or(0, |separator| separator + 1);
    Vec::from_iter(is_token(&text[start..]).then_some(start..text.len()))
}

/// Accepts the password that `echo` writes, alone or after `user:`.
fn piped(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let echo = text.rsplit_once('|').map_or(text, |(echo, _)| echo.trim_end());
    let user_end = echo.find(':').filter(|_| text.ends_with("chpasswd"));
    let Some(separator) = user_end.or_else(|| echo.rfind(' ')) else { return Vec::new() };
    unless_code(text, password_starting(echo, &echo[separator + 1..]))
}

/// Accepts the password in `NAME:-password}`.
fn shell_default(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let text = text.trim_end_matches('}');
    text.split_once(":-").map_or_else(Vec::new, |(_, rest)| password_starting(text, rest))
}

/// Accepts the password after a label that may not be ASCII.
fn after_label(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let text = text.trim_end_matches([',', ';', '.']);
    let Some((_, rest)) = text.split_once([':', '=', '：', '是', 'は']) else { return Vec::new() };
    unless_code(text, password_starting(text, rest))
}

fn last_string(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    text.rsplit_once(',').map_or_else(Vec::new, |(_, rest)| password_starting(text, rest))
}

/// Removes the values that read as an expression or a path.
fn unless_code(text: &str, mut values: Vec<Range<usize>>) -> Vec<Range<usize>> {
    values.retain(|value| !is_code(&text[value.clone()]));
    values
}

/// Accepts the password after the last space, without the punctuation that follows it.
fn end_of_sentence(candidate: Candidate<'_>) -> Vec<Range<usize>> {
    last_word(Candidate { text: candidate.text.trim_end_matches(['.', ',', ';']), ..candidate })
}

/// Accepts the password that is assigned to a name.
fn after_name(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let Some((_, rest)) = text.split_once(['=', ':']) else { return Vec::new() };
    if rest.trim_start().starts_with(['"', '\'']) || !is_code(rest.trim_start()) {
        password_starting(text, rest)
    } else {
        Vec::new()
    }
}

fn second_argument(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    text.split_once(',').map_or_else(Vec::new, |(_, rest)| password_starting(text, rest))
}

fn parameter_value(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    text.split_once(':').map_or_else(Vec::new, |(_, rest)| password_starting(text, rest))
}

/// Accepts the password at the start of `rest`, after any spaces and quotes. `rest` is a suffix of `text`.
fn password_starting(text: &str, rest: &str) -> Vec<Range<usize>> {
    password_at(text, text.len() - rest.trim_start_matches([' ', '"', '\'', '`']).len())
}

fn password_at(text: &str, start: usize) -> Vec<Range<usize>> {
    let password = text[start..].split([' ', '"', '\'', '`']).next().unwrap_or_default();
    Vec::from_iter(is_password(password).then_some(start..start + password.len()))
}

fn signature(Candidate { text, .. }: Candidate<'_>) -> Vec<Range<usize>> {
    let start = text.find('=').map_or(0, |sign| sign + 1);
    Vec::from_iter(is_random(text).then_some(start..text.len()))
}
