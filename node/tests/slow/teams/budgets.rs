//! The budgets of many teams, and grants.

use serde_json::{Value, json};
use tollgate_harness::until;

use super::{ADMIN, World};

#[tokio::test]
async fn forty_teams_are_all_listed_with_what_they_have_left() {
    let teams = (0..40).map(|n| format!("---\nkind: Consumer\nmetadata: {{name: c{n}}}\nspec: {{team: t{n:02}, apiKeys: [{{key: sk-{n}}}]}}\n"));
    let teams = teams.collect::<Vec<_>>().concat();
    let world = World::with(|manifest| manifest.replace("limit: 20,", "limit: 1000,") + &teams).await;
    for n in 0..39 {
        assert_eq!(world.chat(&format!("sk-{n}"), "small").await, 200);
    }
    until("every request in its bucket", async || {
        let found = world.get(ADMIN, "/v1/budgets/forecast?search=teams").await["buckets"].take();
        (found.as_array()?.iter().filter(|bucket| bucket["spent"] == 1).count() == 39).then_some(())
    })
    .await;
    let forecast = world.run(ADMIN, "budget forecast teams --limit 30", 0).await;
    assert!(forecast.matches("team=t").count() == 30 && forecast.contains("9 more buckets"), "{forecast}");
    let metrics = world.send(ADMIN, "GET /metrics", &Value::Null).await;
    assert_eq!(metrics.text().matches(r#"tollgate_budget_left{budget="default/teams""#).count(), 39);

    let shown = world.run(ADMIN, "budget show teams", 0).await + &world.run(ADMIN, "budget list", 0).await;
    let cells = |start: &str| {
        shown.lines().find(|line| line.starts_with(start)).unwrap().split_whitespace().collect::<Vec<_>>()
    };
    assert_eq!(
        (cells("team=t38")[5], cells("default/teams ")[6]),
        ("99", "99"),
        "leases are not spent: {shown}"
    );

    let names = async |query: &str| {
        let found = world.get(ADMIN, &format!("/v1/budgets/forecast?unused=true&{query}")).await;
        json!([
            found["total"],
            found["buckets"].as_array().unwrap().iter().map(|bucket| &bucket["for"]).collect::<Vec<_>>()
        ])
    };
    assert_eq!(names("search=TEAMS&limit=39&page=2").await, json!([41, ["team=t39", "team=zebra"]]));
    assert_eq!(names("consumer=c7").await, json!([1, ["team=t07"]]));
    assert_eq!(names("team=zebra&search=people").await, json!([1, ["user=zebra-user"]]));
}

#[tokio::test]
async fn grants_work_before_a_first_request_and_stay_within_the_team() {
    let world = World::start().await;
    let (lead, _) = world.sign_in("lena", &["lead-search"]).await;
    let (member, token) = world.sign_in("mia", &["team-search"]).await;
    world.wait_for(ADMIN, "/v1/budgets", "default/people").await;
    world.run(ADMIN, "budget give teams 5 --for zebra --reason launch", 0).await;
    world.run(ADMIN, "budget give teams 5 --for team=search --reason launch", 0).await;
    assert!(
        world.run(ADMIN, "budget give teams 5 --for serch --reason typo", 1).await.contains("got `serch`")
    );
    assert_eq!(world.chat(&token, "small").await, 200);
    world.wait_for(&lead, "/v1/budgets/forecast?search=mia", r#""spent":1"#).await;
    world.wait_for(&lead, "/v1/budgets/forecast?search=teams", r#""spent":1"#).await;

    #[rustfmt::skip]
    let rows = [
        ("teams 1 --for search",                  "your own team's limit"),
        ("people 1 --for lena@example.com",       "your own limit"),
        ("people 105 --for mia@example.com",      "more than your team has left: 104"),
        ("people 1 --for user=zebra-user",        "expected one of user=mia@example.com, got"),
        ("zebra-only 1",                          "there is no budget"),
    ];
    for (arguments, message) in rows {
        let output = world.run(&lead, &format!("budget give {arguments} --reason r"), 1).await;
        assert!(output.contains(message), "{arguments}: {output}");
    }
    let output =
        world.run(&lead, "budget give people 104 --for mia@example.com --reason r --by boss", 0).await;
    assert!(output.contains("user:lena@example.com") && !output.contains("boss"), "{output}");
    assert_eq!(world.get(&member, "/v1/budgets/forecast?search=people").await["buckets"][0]["allowed"], 124);
    let again = world.run(&lead, "budget give people 1 --for user=Mia@Example.com --reason r", 1).await;
    assert!(again.contains("has left: 0"), "{again}");
}

#[tokio::test]
async fn a_team_sees_its_own_standing_limit_before_its_first_request() {
    let limits = "limit: 100, overrides: [{for: {team: search}, limit: 7}, {for: {team: zebra}, limit: 9}],";
    let world = World::with(|manifest| manifest.replace("limit: 100,", limits)).await;
    let (lead, token) = world.sign_in("lena", &["lead-search"]).await;
    world.wait_for(&lead, "/v1/budgets/forecast?unused=true&search=teams", r#""allowed":7"#).await;
    world.wait_for(&lead, "/v1/budgets", r#""remaining":7"#).await;
    world.run(ADMIN, "key create mia@example.com --team search", 0).await;
    until("mia in the team", async || {
        let output = world.run(&lead, "budget give people 8 --for mia@example.com --reason r", 1).await;
        output.contains("your team has left: 7").then_some(())
    })
    .await;
    let request = tollgate_harness::TestRequest::get("/key/info").header("x-api-key", &token);
    let info = world.gateway.send(&request).await.expect(200).text().to_owned();
    assert!(info.contains("team=search") && !info.contains("zebra"), "{info}");
}

#[tokio::test]
async fn a_bucket_is_listed_once_around_the_end_of_its_window() {
    let world = World::with(|manifest| {
        manifest
            .replace("limit: 100, window: {every: year}", "limit: 9000, window: {every: second}")
            .replace("year", "second")
    })
    .await;
    let mut windows = std::collections::BTreeSet::new();
    while windows.len() < 5 {
        world.chat("sk-zebra", "small").await;
        let all = world.get(ADMIN, "/v1/budgets?search=teams").await;
        let forecast = world.get(ADMIN, "/v1/budgets/forecast?search=teams&unused=true").await;
        for buckets in [&all["budgets"][0]["buckets"], &forecast["buckets"]] {
            assert!(buckets[1].is_null(), "{buckets}");
            windows.extend(buckets[0]["from_ms"].as_u64());
        }
    }
}
