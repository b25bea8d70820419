//! What is found, in whole texts and in streams, and how it is masked.

use std::sync::{Arc, LazyLock};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tollgate_api_types::spans::deltas::TextKind;
use tollgate_api_types::spans::splice;

use super::Detector::{CreditCard, Email, Iban, IpAddress, Passwords, Phone, Secrets, UsSsn};
use super::holdback::Holdback;
use super::*;

static SCANNER: LazyLock<Arc<Scanner>> = LazyLock::new(|| {
    let own = Rule {
        patterns: vec![r"\bTCK-\d{4,}".to_owned()],
        words: ["Blue", "blue  whale", "größe"].map(str::to_owned).into(),
        exceptions: vec!["TCK-0+".to_owned()],
        ..Rule::default()
    };
    let built_in = Rule {
        detectors: vec![Secrets, Passwords, Email, Phone, CreditCard, Iban, UsSsn, IpAddress],
        ..Rule::default()
    };
    Scanner::new(&[built_in, own]).unwrap().into()
});

/// Texts in which `«…»` marks each value, and `§` stands for 40 random characters.
#[rustfmt::skip]
const TEXTS: &[(&str, &str)] = &[
    ("SECRET", "key=«sk-proj-§» and «ghp_§», «xai-§»."),
    ("SECRET", "aws_secret_access_key = «§»"),
    ("SECRET", "a «-----BEGIN RSA PRIVATE KEY-----\n§§\n§==\n-----END RSA PRIVATE KEY-----» b"),
    ("", "sk-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx AKIAIOSFODNN7EXAMPLE task-§ \"-----BEGIN PRIVATE KEY-----\""),
    ("SECRET", "\"keys:\\n«ghp_§»\" \x1b[1;32m«ghp_§»\x1b[0m Bearer%20«sk-§» AWS_SESSION_TOKEN=«§§§»"),
    ("EMAIL", "to:\\n«ann@example.org» \\u003c«bo@example.org» «o'brien@example.ie» b'«cy@example.org»' x@self.weight"),
    ("PHONE", "a\\n«+49\u{a0}30\u{a0}1234567», «415\u{2011}555\u{2011}2671» or phone\\t«5552671»"),
    ("CARD", "a\\n«4111111111111111» and «4111\u{202f}1111\u{202f}1111\u{202f}1111»"),
    ("REDACTED", "a\\n«TCK-12345» \\t«blue»"),
    ("EMAIL", "Write to «ann.o+x@mail.example.org». 给«bo@example.cn»写"),
    ("", "icon@2x.png git@example.com:a/b.git react@18.2.0 @decorator.name"),
    ("PHONE", "«+49 30 1234567», «(415) 555-2671 x12», «020 7946 0958» or phone: «5552671»"),
    ("", "2026-12-30 12:00 1700000000 3.14159265358 +0.1234567 1 2 3 4 5 6 7 8 01.02.2026 10"),
    ("CARD", "«4111 1111 1111 1111» 12 27, («378282246310005») and «5555-5555-5555-4444» «4111111111111111» «4111111111111111»"),
    ("", "4111 1111 1111 1112 0.4111111111111111 id_4111111111111111 41111111111111110000000"),
    ("IBAN", "«DE89 3704 0044 0532 0130 00» then «BE68 5390 0754 7034» and more, «GB82WEST12345698765432»"),
    ("", "DE88370400440532013000"),
    ("IBAN", "«DE89-3704-0044-0532-0130-00»"),
    ("IBAN", "«DE89\u{a0}3704\u{a0}0044\u{a0}0532\u{a0}0130\u{a0}00»"),
    ("CARD", "«4111.1111.1111.1111»"),
    ("CARD", "12/27 «4111111111111111», 2026-12-31 «4111 1111 1111 1111» 7, no 1234 «4111 1111 1111 1111»"),
    ("", "1000 2000 4111 1111 1111 1111 3000"),
    ("SSN", "row 17 «536-22-1234» 1980"),
    ("PHONE", "order 12345 «415-555-2671» 2"),
    ("", "4111.1111 1111.1111, 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32 33 020 7946 0958"),
    // Private keys as tools show them.
    ("SECRET", "1 | -----BEGIN PRIVATE KEY-----\n2 | «§§»\n3 | «§§»\n4 | «Ab1+cD==»\n5 | -----END PRIVATE KEY-----"),
    ("SECRET", "id_rsa:1:-----BEGIN DSA PRIVATE KEY-----\nid_rsa:2:«§§»\n\n"),
    ("SECRET", "  7\t-----BEGIN EC PRIVATE KEY-----\n  8\t«§§»\n  9\t-----END EC PRIVATE KEY-----"),
    ("SECRET", "\"-----BEGIN PRIVATE KEY-----\\n\" +\n\"«§§»\\n\" +\n\"-----END PRIVATE KEY-----\""),
    ("SECRET", "tail: «MHcCAQEEI§\n§§» and client-key-data: «LS0tLS1CRUdJTiBSU0EgUFJJVkFURSBLRVktLS0tLQpN§§»"),
    ("", "certificate-authority-data: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1J§§"),
    // Kubernetes
    ("SECRET", "kind: Secret\ndata:\n  user: YWRtaW4x\n  url: «§»\n---\nkind: ConfigMap\ndata:\n  a: §\n\n"),
    ("SECRET", " 1\tapiVersion: v1\n 2\tdata:\n 3\t  a: \"«§»\"\n 4\tkind: Secret\n\n"),
    ("SECRET", "- name: AWS_SECRET_ACCESS_KEY\n  value: \"«§»\"\nAZURE_STORAGE_KEY=«§§==»"),
    ("SECRET", "+kind: Secret\n+data:\n+  a: «§»\n-  b: «§»\n+type: §\n\n"),
    ("SECRET", "k/s.yaml:2:kind: Secret\nk/s.yaml-3-data:\nk/s.yaml-4-  a.yml: «§»\nk/s.yaml:5:  b: «§»\n\n"),
    // URLs and vendors
    ("SECRET", "postgres://app:«t7Qm2x/w9RbK»@db:5432 redis://:«§»@cache «dckr_pat_§» «4820175936:AAq7Lr2Vx9Tb4Nc8Kd1Mf6Pg3Hs5Jw0Yz-_»"),
    ("", "postgres://user:password@db postgres://a:${DB_PW_1}@db http://host:8080/users/@me re_match_object_with_Groups_2"),
    // Generic credentials
    ("PASSWORD", "DB_PASSWORD=«x9$Lq,7w»\npassword: \"«Winter2031!»\" --password «k3Jx8Qw1Zp» <password>«h7$kq2Lm»</password>"),
    ("PASSWORD", "Authorization: Bearer «§», ?api_key=«§»&q=1 curl -u ann:«r8#Tq2Lx» x; mysql -p«r8Tq2Lx0» db"),
    ("", "password = args.password2 password: &[u8]) token=${GH_TOKEN_1} nextPageToken: \"§\" KEY_ID=§ password: \"example-123\""),
    ("PASSWORD", "DB_PW=«k3Jx8Qw1Zp» redis-cli -h a -a «k3Jx8Qw2Zp» auth=(\"bo\", \"«k3Jx8Qw3Zp»\") smtp.login('bo', '«k3Jx8Qw4Zp»') "),
    ("PASSWORD", "variable \"db_password\" {\n  type = string\n  default = \"«k3Jx8Qw5Zp»\"\n} \"SecureString\",\"Value\":\"«k3Jx8Qw6Zp»\" "),
    ("SECRET", "app:«k3Jx8@w1Zp»@tcp(db:3306)/shop jdbc:oracle:thin:scott/«k3Jx8Qw2Zp»@db sqlplus -S scott/«k3Jx8Qw3Zp» https://«§»@host/a"),
    ("", "user:password@tcp(db)/shop %s:%s@tcp(%s) app:${DB_PW_1}@unix(/a) sqlplus scott/tiger@db https://deployment-user-of-the-build-server@host abfss://§@host"),
    ("PASSWORD", "Cookie: theme=dark; sessionid=«§»; _ga=§; connect.sid=«s%3A§»\nSet-Cookie: JSESSIONID=«§»; Path=/ ?PHPSESSID=«§»&a"),
    ("", "session_id=§ sessionId: § SESSIONID=§ Cookie: sessionid=your-session-id-goes-here; lang=en_US.UTF8"),
    ("PASSWORD", "mongosh -u bo -p «k3Jx8Qw1Zp» sqlcmd -U sa -P '«Winter2031!»' ldapsearch -D cn=a -w «k3Jx8Qw2Zp» smbclient -U bo%«k3Jx8Qw3Zp» "),
    ("PASSWORD", "htpasswd -bc users bo «k3Jx8Qw1Zp» rabbitmqctl add_user bo «k3Jx8Qw2Zp» echo 'bo:«k3Jx8Qw3Zp»' | chpasswd; curl -u «§»: "),
    ("PASSWORD", "ConvertTo-SecureString \"«Winter2031!»\" requirepass «Winter2032!» ${DB_PASSWORD:-«Winter2033!»} psk=\"«Winter2034!»\" "),
    ("PASSWORD", "getConnection(url, \"bo\", \"«Winter2031!»\") NetworkCredential(\"bo\", \"«Winter2032!»\") env.DB_PASSWORD || \"«Winter2033!»\" "),
    ("PASSWORD", "Authorization: SSWS «§»\nclient_secret_prod: «§»\n密码：«Winter2031!» Пароль: «Winter2032!» my password was «Winter2033!» ?sig=«§§»&a"),
    ("", "docker run -u root -p 8080:80/tcp a; rsync -u a -P backup2031.tar b; echo $DB_PW_1 | docker login; psk = config.psk256 "),
    // Tables
    ("PHONE", "\n\nid,name,Phone,reference_of_the_order\n1,\"Lee, Ann\",«5552671»,7654321\n2,Bo,«5552672»,7654322\n\n3,Cy,5552673,1\n"),
    ("SSN", "\n\n| Name | SSN |\n|---|---|\n| Ann | «536221234» |\n| Bo | «536221235» |\n\n"),
    ("CARD", "\n\n 1\tcard;the_total_amount_of_the_whole_order\n 2\t«100000000008»;100000000016\n\n"),
    ("PASSWORD", "\n\nuser\tpassword\tcity\nann\t«Winter2031!»\tParis2024!\nbo\t«qZ#xTw&Lp»\tRome\n\n"),
    ("SECRET", "\n\nAccess key ID,Secret access key\nA,«§»\n\n"),
    ("PHONE", "«61 6783-3697», «66-2846-9532», «8 912 345 67 89», «08-890 88 08», «+4798152934»; 12 3456 7890, 08-29-30-49, +1760000000"),
    ("PASSWORD", "kubeadm join h:6443 --token «9a08jv.c0izixklcxtmnze7» and the password for the admin account is «k3Jx8Qw5Zp»."),
    ("SECRET", "\n\napiVersion: v1\nstringData:\n  REDIS_AUTH: «8MR8w0NNHpPC»\nkind: Secret\n\n"),
    ("PHONE", "Téléphone : «0241002693», 电话«18837225294», Телефон «4951234567», «07209/611599», «(11) 91234-5678»"),
    // The fewest hints that a value can have.
    ("SECRET", "a{«AKIAQWERTYUIOPASDFGH»};«-----BEGIN PRIVATE KEY-----\n§\n-----END PRIVATE KEY-----»"),
    ("IP", "[«fd00::a:1»],«1.2.3.4»"),
    ("EMAIL", "<«a@b.de»>"),
    ("SSN", "«536-22-1234» or SSN «536221234»"),
    ("", "000-22-1234 a-536-22-1234 536221234"),
    ("IP", "from «203.0.113.7»:443 and «2001:db8::8a2e:370:7334»."),
    ("", "1.2.3.4.5 127.0.0.1 999.1.1.1 version 1.2.3.4 12:30:45 dead::beef::face"),
    ("REDACTED", "«TCK-12345» «BLUE\nwhale» «blue» «GRÖẞE» bluebird TCK-0000"),
];

/// A text without its marks, and the ranges that they marked.
fn sample(marked: &str, rng: &mut StdRng) -> (String, Vec<std::ops::Range<usize>>) {
    let mut text = String::new();
    let mut ranges = Vec::new();
    for next in marked.chars() {
        match next {
            '«' => ranges.push(text.len()..0),
            '»' => ranges.last_mut().unwrap().end = text.len(),
            '§' => text.extend((0..40).map(|_| char::from(rng.sample(rand::distr::Alphanumeric)))),
            other => text.push(other),
        }
    }
    (text, ranges)
}

/// Several samples, joined so that some run into each other.
fn mixture(rng: &mut StdRng) -> String {
    (0..4)
        .map(|_| {
            sample(TEXTS[rng.random_range(0..TEXTS.len())].1, rng).0
                + ["", " ", "\n", "é"][rng.random_range(0..4)]
        })
        .collect()
}

fn chunks<'t>(mut text: &'t str, rng: &mut StdRng) -> Vec<&'t str> {
    let mut chunks = Vec::new();
    let max = [1, 5, 60][rng.random_range(0..3)];
    while !text.is_empty() {
        let (chunk, rest) = text.split_at(text.ceil_char_boundary(rng.random_range(1..=max)));
        chunks.push(chunk);
        text = rest;
    }
    chunks
}

fn masks(caller: &str) -> Masks {
    Masks::new(b"cluster", caller)
}

fn masked(text: &str, masks: &mut Masks) -> String {
    splice(
        text,
        &masks.mask(text, SCANNER.scan(text).into_iter().map(|finding| (finding, Reach::Client)).collect()),
    )
}

/// Masks a text in fragments, or restores it if `masks` has values.
fn streamed(fragments: &[&str], kind: TextKind, masks: &mut Masks) -> String {
    let is_masked = masks.is_empty();
    let mut text = StreamedText::new(kind, is_masked.then_some((&*SCANNER, 0)).into_iter());
    let mut taken = Vec::new();
    for fragment in fragments.iter().map(Some).chain([None]) {
        match fragment {
            Some(fragment) => text.push(fragment),
            None => text.complete(),
        }
        let (part, findings) = text.next_final(usize::MAX, Some(masks));
        let findings = findings.into_iter().map(|finding| (finding, Reach::Nobody)).collect();
        text.replace(
            part.len(),
            if is_masked { masks.mask(part, findings) } else { masks.restore(part, Reach::Client) },
        );
        while let Some(new) = fragments.get(taken.len()).and_then(|next| text.take(next)) {
            taken.push(new);
        }
    }
    taken.concat()
}

/// JSON in which some characters are escaped without need.
fn arguments(text: &str, rng: &mut StdRng) -> String {
    let write = |char: char| {
        if rng.random_ratio(1, 4) {
            char.encode_utf16(&mut [0; 2])
                .iter()
                .map(|unit| format!("\\u{unit:04X}"))
                .collect::<Vec<_>>()
                .concat()
        } else {
            tollgate_api_types::spans::escaped(&char.to_string())
        }
    };
    format!("{{\"a\": \"{}\"}}", text.chars().map(write).collect::<String>())
}

#[test]
fn values_are_found_and_lookalikes_are_not() {
    for (label, marked) in TEXTS {
        let (text, ranges) = sample(marked, &mut StdRng::seed_from_u64(1));
        let found: Vec<_> =
            SCANNER.scan(&text).into_iter().map(|finding| (finding.label, &text[finding.range])).collect();
        assert_eq!(
            found,
            ranges.into_iter().map(|range| ((*label).into(), &text[range])).collect::<Vec<_>>()
        );
    }
}

#[test]
fn the_end_of_a_private_key_is_found_without_its_start() {
    for marked in [
        "«§§»\n«§§»\n«Ab1+cD==»\n-----END PRIVATE KEY-----\n",
        "Output:\n 26\t«§§»\n 27\t-----END OPENSSH PRIVATE KEY-----\n«§§»\n-----END EC PRIVATE KEY-----",
        "const LAST: &str =\n\"-----END PRIVATE KEY-----\";",
        "§§\n-----END CERTIFICATE-----\n",
    ] {
        let (text, ranges) = sample(marked, &mut StdRng::seed_from_u64(1));
        assert_eq!(
            SCANNER.scan(&text).into_iter().map(|finding| finding.range).collect::<Vec<_>>(),
            ranges,
            "{text}"
        );
    }
}

#[test]
fn a_value_is_found_at_any_offset() {
    for (_, marked) in TEXTS {
        let (text, ranges) = sample(marked, &mut StdRng::seed_from_u64(1));
        for offset in 0..64 {
            assert_eq!(SCANNER.scan(&("\n".repeat(offset) + &text)).len(), ranges.len(), "{offset}: {text}");
        }
    }
}

#[test]
fn a_stream_is_masked_like_its_whole_text() {
    for seed in 0..400 {
        let mut rng = StdRng::seed_from_u64(seed);
        let text = mixture(&mut rng) + "😀";
        let expected = masked(&text, &mut masks("ann"));
        assert_eq!(
            streamed(&chunks(&text, &mut rng), TextKind::Plain, &mut masks("ann")),
            expected,
            "seed {seed}"
        );
        let json =
            streamed(&chunks(&arguments(&text, &mut rng), &mut rng), TextKind::Arguments, &mut masks("ann"));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap()["a"], expected, "seed {seed}");
    }
}

#[test]
fn a_number_in_arguments_is_masked_as_a_string() {
    let json = streamed(&["{\"card\": 41111111", "11111111}"], TextKind::Arguments, &mut masks("ann"));
    assert_eq!(json, format!("{{\"card\": \"{}\"}}", masked("4111111111111111", &mut masks("ann"))));
}

#[test]
fn a_streamed_json_text_stays_json_and_other_text_is_still_masked() {
    for (text, expected) in [
        (
            r#"{"n": 4111111111111111, "a": "x\nann\u0040example.org"}"#,
            r#"{"n": "[CARD]", "a": "x\n[EMAIL]"}"#,
        ),
        ("{ no JSON } for ann@example.org", "{ no JSON } for [EMAIL]"),
    ] {
        let masked = streamed(&[&text[..9], &text[9..]], TextKind::Plain, &mut masks("a"));
        let parts =
            masked.split('_').enumerate().map(|(index, part)| if index == 0 { part } else { &part[12..] });
        assert_eq!(parts.collect::<String>(), expected);
    }
}

#[test]
fn a_masked_value_is_found_again_without_its_context_except_before_signed_thinking() {
    let texts =
        ["5552671", "thinking", "5552671", "5552671 is my phone: 5552671", "It is 5552671, not 15552671."];
    let mut findings = texts.map(|text| SCANNER.scan(text));
    repeats::add(
        &texts.map(|text| repeats::Text { text, is_signed: text == "thinking" }),
        &mut findings,
        |_| true,
    );
    assert_eq!(
        findings.map(|all| all.iter().map(|one| one.range.start).collect::<Vec<_>>()),
        [vec![], vec![], vec![0], vec![0, 21], vec![6]]
    );
}

#[test]
fn a_stream_masks_a_value_again_without_its_context() {
    let whole =
        "My phone is 5552671. As I have said many times before, it is 5552671 and not 15552671. 5552671";
    for seed in 0..100 {
        let mut text = StreamedText::new(TextKind::Plain, [(&*SCANNER, 0)].into_iter());
        let mut found = 0;
        for fragment in chunks(whole, &mut StdRng::seed_from_u64(seed)).into_iter().map(Some).chain([None]) {
            match fragment {
                Some(fragment) => text.push(fragment),
                None => text.complete(),
            }
            text.review(|_| true, |_| true);
            let (part, findings) = text.next_final(usize::MAX, None);
            found += findings.len();
            text.replace(part.len(), Vec::new());
        }
        assert_eq!(found, 3, "seed {seed}");
    }
}

#[test]
fn a_placeholder_is_restored_in_each_form_that_models_give_it() {
    let mut own = masks("ann");
    let exact = masked("ann@example.org", &mut own);
    let bare = exact.trim_matches(['[', ']']);
    let forms = [
        bare.to_owned(),
        bare.to_lowercase(),
        exact.to_uppercase(),
        exact.replace('[', "\\[").replace(']', "\\]").replace('_', "\\_"),
        exact.replace('[', "%5B").replace(']', "%5D"),
        exact.replace('_', " "),
        exact.replace("EMAIL", "CORREO"),
        bare.replace('_', "-"),
    ];
    for (seed, form) in (0..400).zip(forms.iter().cycle()) {
        let text = |value: &str| {
            format!("{}to {value}, [x, {value}] card_0123456789ab {value}", " ".repeat(seed % 13))
        };
        let mut rng = StdRng::seed_from_u64(seed as u64);
        assert_eq!(
            streamed(&chunks(&text(form), &mut rng), TextKind::Plain, &mut own),
            text("ann@example.org"),
            "{seed}"
        );
    }
}

#[test]
fn only_what_may_become_a_value_is_held() {
    let mut holdback = Holdback::new(&SCANNER);
    let released =
        ["Hello, wor", "ld! Call +1 415", " 555", " 2671, now. "].map(|chunk| holdback.push(chunk).text);
    assert_eq!(released, ["Hello, ", "world! Call ", "", "+1 415 555 2671, now. "]);
}

#[test]
fn a_long_run_of_numbers_is_not_held() {
    let mut holdback = Holdback::new(&SCANNER);
    let number = "1798690319000000 ";
    let released: usize = (0..20).map(|_| holdback.push(number).text.len()).sum();
    assert!(released >= 17 * number.len(), "{released}");
}

#[test]
fn masks_are_stable_per_caller_and_restored_across_chunks() {
    for seed in 0..400 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut own = masks("ann");
        let text = format!("[[{}[EMAIL_ ann@example.org [", mixture(&mut rng));
        let [sent, again, other] =
            [&mut own, &mut masks("ann"), &mut masks("bob")].map(|masks| masked(&text, masks));
        assert!(sent == again && sent != other && !sent.contains("ann@"), "seed {seed}");
        assert_eq!(streamed(&chunks(&sent, &mut rng), TextKind::Plain, &mut own), text, "seed {seed}");
        let json = streamed(&chunks(&arguments(&sent, &mut rng), &mut rng), TextKind::Arguments, &mut own);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&json).unwrap()["a"], text, "seed {seed}");
        let hidden =
            String::from_utf8(own.hide(tollgate_api_types::spans::escaped(&json).as_bytes())).unwrap();
        assert!(!hidden.contains("ann@") && !hidden.contains("RSA"), "seed {seed}: {hidden}");
    }
}

#[test]
fn an_invalid_rule_is_named() {
    for (pattern, expected) in
        [("a(", "unclosed group"), ("a*", "matches the empty text"), (r"\w{9999}{99}", "too large")]
    {
        let error = Scanner::new(&[Rule { patterns: vec![pattern.to_owned()], ..Rule::default() }])
            .map(drop)
            .unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn labels_are_whole_words() {
    #[rustfmt::skip]
    let rows: [(&str, usize, &[&str]); 8] = [
        // value         found  after
        ("4155552671",   1, &["Tel.", "telephone", "phoneNumber:", "PHONENUMBER", "home_phone =", "phones", "phone2:", "cellphone",
                              "WhatsApp", "callerId", "Telefonnummer", "TELÉFONO", "phone是", "callback number", "call me at"]),
        ("4155552671",   0, &["Tell me", "TELL ME", "telemetry_ms:", "callback_timeout =", "cellar", "callCount",
                              r#"{"contact_id": 17, "created":"#, "The hotel has confirmed the booking with code"]),
        ("100000000008", 1, &["cardNumber", "Mastercard", "creditcard"]),
        ("100000000008", 0, &["cardinality", "creditor", "payment_id"]),
        ("536221234",    1, &["SSNs", "SSNValue", "socialSecurityNumber"]),
        ("536221234",    0, &["socialist"]),
        ("203.0.113.7",  1, &["versioning server", "sectional"]),
        ("203.0.113.7",  0, &["versions", "versionName"]),
    ];
    for (value, found, contexts) in rows {
        for context in contexts {
            assert_eq!(SCANNER.scan(&format!("{context} {value}")).len(), found, "{context} {value}");
        }
    }
}

/// Each text would take minutes if its time were quadratic.
#[test]
fn texts_that_repeat_a_keyword_or_a_row_are_scanned_once() {
    #[rustfmt::skip]
    let units = [
        "key=", "password: ", "://a:b", "-----BEGIN PRIVATE KEY-----", "-----BEGIN PRIVATE KEY-----\n", "kind: Secret\n", "curl ",
        "apiVersion: v1\n", "phone,key\n", "1234567,", "1234567\n", "TOKEN\n", "a-", "keykey", "0/0 ",
        ":a", "cookie=a=b;", " -u a", "echo ", "getConnection(", "sqlplus -a ",
    ];
    for unit in units {
        assert_eq!(SCANNER.scan(&unit.repeat((128 << 10) / unit.len())), [], "{unit}");
    }
}
