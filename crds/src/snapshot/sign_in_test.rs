//! Tests the mapping from claims to roles, and the validation of SignIns and AdminTokens.

use serde_json::json;

use super::*;
use crate::{CompileSettings, compile, compile_with, parse_as_is};

const SIGN_IN: &str = r#"
apiVersion: tollgate.dev/v1alpha1
kind: SignIn
metadata: {name: company}
spec:
  issuer: https://login.example.com
  clientID: tollgate
  url: https://tollgate.example.com/
  claims: {team: hr.department, organization: "https://example.com/org"}
  roles:
  - {group: platform, role: admin}
  - {group: finance, role: read-only}
  - {group: "lead-*", role: team-admin, team: "*"}
  - {group: managers, role: team-admin}
  - {group: "team-*", role: member, team: "*"}
  - {user: "*@Staff.example.com", role: member}
"#;

fn authorize(claims: &Value, team: Option<&str>) -> Result<Authorization, String> {
    let mut all = json!({"sub": "1", "email": "A@example.com"});
    all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
    let sign_in = compile(&parse_as_is("test", SIGN_IN).0).0.sign_in.unwrap();
    sign_in.authorize(&sign_in.person(&all, team.map(str::to_owned))?)
}

#[test]
#[rustfmt::skip]
fn claims_give_a_role_and_a_team() {
    let many: Vec<String> = (0..5_000).map(|n| format!("team-{n}")).chain(["lead-z".to_owned()]).collect();
    let rows = [
        (json!({"groups": ["team-a"]}),                            None,         Ok("member a calls")),
        (json!({"groups": "team-a"}),                              None,         Ok("member a calls")),
        (json!({"groups": ["team-a", "lead-b"]}),                  None,         Ok("team-admin b calls")),
        (json!({"groups": ["team-a", "lead-b"]}),                  Some("a"),    Ok("member a calls")),
        (json!({"groups": ["team-a"]}),                            Some("b"),    Err("not in the team b")),
        (json!({"groups": ["finance"]}),                           None,         Ok("read-only - ")),
        (json!({"groups": ["finance", "lead-a"]}),                 None,         Ok("read-only a calls")),
        (json!({"groups": ["finance", "lead-a"]}),                 Some("a"),    Ok("team-admin a calls")),
        (json!({"groups": ["platform", "team-a"]}),                Some("a"),    Ok("admin a calls")),
        (json!({"groups": ["managers"], "hr": {"department": 7}}), None,         Ok("team-admin 7 calls")),
        (json!({"groups": ["managers"]}),                          None,         Err("matches no rule")),
        (json!({"groups": ["lead-*", "lead-"]}),                   None,         Err("matches no rule")),
        (json!({"email": "b@staff.example.com"}),                  None,         Ok("member - calls")),
        (json!({"groups": many}),                                  None,         Ok("team-admin z calls")),
        (json!({"groups": many}),                                  Some("4999"), Ok("member 4999 calls")),
        (json!({"groups": ["team-a"], "email_verified": false}),   None,         Err("has not verified")),
        (json!({"groups": ["team-a"], "email": null}),             None,         Err("no claim `email`")),
        (json!({"groups": ["team-a"], "email": "*"}),              None,         Err("without `*`")),
        (json!({"groups": ["managers"], "hr": {"department": "*"}}), None,       Err("without `*`")),
        (json!({"_claim_names": {"groups": "src1"}}),              None,         Err("too many")),
    ];
    for (row, (claims, team, want)) in rows.into_iter().enumerate() {
        let got = authorize(&claims, team).map(|Authorization { grant, may_call_models, .. }| {
            format!("{} {} {}", grant.role, grant.team.as_deref().unwrap_or("-"), if may_call_models { "calls" } else { "" })
        });
        match (&got, want) {
            (Err(got), Err(want)) => assert!(got.contains(want), "row {row}: {got}"),
            _ => assert_eq!(got.as_deref().ok(), Some(want.unwrap_or("an error")), "row {row}: {got:?}"),
        }
    }
    let grant = authorize(&json!({"groups": ["team-a"], "https://example.com/org": "acme"}), None).unwrap().grant;
    assert_eq!((grant.user.as_deref(), grant.organization.as_deref()), (Some("a@example.com"), Some("acme")));
}

#[test]
#[rustfmt::skip]
fn an_invalid_sign_in_admits_nobody_and_keeps_authentication_on() {
    let rows = [
        ("https://login",           "http://login",                    "spec.issuer"),
        ("example.com/\n",          "example.com/?a=b\n",              "spec.url"),
        ("  roles:",                "  tokenLifetime: 48h\n  roles:",  "spec.tokenLifetime"),
        ("  roles:",                "  clientSecretRef: {name: a, key: b}\n  roles:", "spec.clientSecretRef"),
        ("  roles:",                "  confirmWithin: 59m\n  roles:",  "spec.confirmWithin"),
        ("group: \"lead-*\"",       "group: leads",                    "spec.roles[2].team"),
        ("team: hr.department, ",   "",                                "spec.roles[3].team"),
        ("role: admin",             "role: root",                      "spec.roles[0].role"),
        ("{group: platform",        "{grup: platform",                 "spec.roles[0].grup"),
    ];
    for (right, wrong, field) in rows {
        let (loaded, mut problems) = parse_as_is("test", &SIGN_IN.replace(right, wrong));
        let (snapshot, found) = compile(&loaded);
        problems.extend(found);
        assert!(problems.iter().any(|problem| problem.field == field), "{field}: {problems:?}");
        assert!(snapshot.sign_in.is_none() && !snapshot.consumers.allows_anonymous(), "{field}");
        assert!(snapshot.sign_in_for("https://login.example.com").is_err(), "{field}");
        assert_eq!(snapshot.sign_in_for("https://other.example.com").is_err(), field == "spec.issuer");
    }
}

#[test]
fn only_platform_namespaces_grant_roles() {
    let token = format!(
        "apiVersion: tollgate.dev/v1alpha1\nkind: AdminToken\nmetadata: {{name: t}}\nspec: {{role: admin, hash: 'sha256:{}'}}",
        "0".repeat(64)
    );
    let (loaded, _) = parse_as_is(crate::API_SERVER, &format!("{SIGN_IN}---\n{token}"));
    for (platform, is_trusted) in [(None, false), (Some("other"), false), (Some("default"), true)] {
        let platform_namespaces = platform.into_iter().map(str::to_owned).collect();
        let (snapshot, _) =
            compile_with(&loaded, &CompileSettings { platform_namespaces, ..CompileSettings::NONE });
        let accepted = (snapshot.sign_in.is_some(), snapshot.admin_tokens.all().count() == 1);
        assert_eq!(accepted, (is_trusted, is_trusted), "{platform:?}");
    }
}

#[test]
fn a_budget_can_match_a_team_that_has_no_consumer() {
    let budget = "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: b}\n\
        spec: {match: {team: search}, unit: requests, limit: 1, window: {lifetime: true}}";
    let is_reported =
        |text: &str| compile(&parse_as_is("test", text).0).1.iter().any(|one| one.field == "spec.match.team");
    assert_eq!((is_reported(budget), is_reported(&format!("{SIGN_IN}{budget}"))), (true, false));
}
