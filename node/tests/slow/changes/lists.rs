//! Lists that are read page by page while their entries change.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;
use tollgate_harness::TestRequest;

use super::site::{Site, budget, consumer, resource, route};

const ENTRIES: usize = 16;
/// Each list's path, its array, and the field of an entry that ends with the entry's name.
const LISTS: [(&str, &str, &str); 7] = [
    ("/v1/resources?kind=consumer&", "resources", "name"),
    ("/v1/keys?", "keys", "consumer"),
    ("/v1/teams?", "teams", "name"),
    ("/v1/teams/members?", "members", "user"),
    ("/v1/budgets?", "budgets", "name"),
    ("/v1/budgets/forecast?unused=true&order=name&", "buckets", "budget"),
    ("/v1/routing?", "models", "name"),
];

/// The model: an entry that exists throughout is listed, and none is listed twice.
#[tokio::test]
async fn seeded_changes_between_pages_hide_and_repeat_nothing() {
    let mut site = Site::new().await;
    site.add(&site.backend()).await;
    for (seed, (path, array, field)) in (0..).zip(LISTS) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut existing: BTreeSet<String> = (0..ENTRIES).map(|number| format!("e{number:02}")).collect();
        site.apply(&existing.iter().map(|name| manifests(name)).collect::<String>()).await;
        let mut untouched = existing.clone();

        let mut listed = BTreeSet::new();
        let mut cursor = String::new();
        loop {
            let page = site.node(0).admin_json(&format!("{path}limit=4{cursor}")).await;
            for entry in page[array].as_array().unwrap() {
                let name = entry[field].as_str().unwrap().trim_start_matches("default/").to_owned();
                assert!(listed.insert(name), "{path} repeats {entry}");
            }
            let Some(next) = page["next"].as_str() else { break };
            cursor = format!("&after={next}");

            let name = format!("e{:02}", rng.random_range(0..ENTRIES));
            untouched.remove(&name);
            if existing.remove(&name) {
                site.command(&["delete", "-f", &site.save("deleted.yaml", &manifests(&name))]).await;
            }
            if rng.random_bool(0.5) {
                site.apply(&manifests(&format!("{name}-{seed}"))).await;
            }
        }
        assert!(untouched.is_subset(&listed), "{path} lists only {listed:?} of {untouched:?}");
    }
    site.node(0).admin.send(&TestRequest::get("/v1/keys?after=nonsense")).await.expect(400);
}

#[tokio::test]
async fn get_prints_several_pages_as_one_list() {
    let mut site = Site::new().await;
    site.add("").await;
    let items = async || {
        let text = site.command(&["get", "consumer", "-o", "json"]).await;
        let list: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(text, format!("{list:#}"));
        list["items"].as_array().unwrap().len()
    };
    assert_eq!(items().await, 0);
    let consumers: String =
        (0..2_001).map(|number| resource("Consumer", &format!("c{number}"), "")).collect();
    site.apply(&consumers).await;
    assert_eq!(items().await, 2_001);
}

/// Resources that give each list an entry with this name.
fn manifests(name: &str) -> String {
    consumer(name, &format!("team: {name}, user: {name}")) + &budget(name, name, 1) + &route(name, name)
}
