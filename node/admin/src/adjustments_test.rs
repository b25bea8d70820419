//! Tests operator adjustments against a quota state that has recorded usage.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use tollgate_ratelimit::budget::{Enforcement, OnExhausted};
use tollgate_ratelimit::quota_state::command::{Batch, Item, Keep, NodeId, SessionId, Target};
use tollgate_ratelimit::quota_state::limits::{MAX_ADJUSTMENTS, MAX_NAME_BYTES};
use tollgate_ratelimit::quota_state::{Behavior, OldRule};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension};
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::Window;

use super::*;
use crate::adjustments::Adjuster;

const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn budget(name: &str, unit: Unit, per: Vec<Dimension>) -> Budget {
    Budget {
        name: name.to_owned(),
        covers: BudgetSelector::default(),
        per,
        unit,
        limit: 100,
        window: Window::Lifetime,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    }
}

fn spends(budget: u32, key: &str) -> Item {
    Item {
        target: Target::Current(BucketName { budget: BudgetId(budget), key: Key(key.into()) }),
        want: 0,
        need: 0,
        settled: 0,
        overrun: 30,
        returned: 0,
        idle: 0,
        keep: Keep::Close,
    }
}

/// Returns a quota state with 30 spent in `a/all`, and 30 each by alice and bob in `a/each`.
fn quota_state() -> QuotaState {
    let mut quota_state = QuotaState::new(1);
    let items = vec![spends(1, ""), spends(2, "alice"), spends(2, "bob")];
    let commands = [
        Command::SetBudget(Box::new(budget("a/all", Unit::TotalTokens, Vec::new()))),
        Command::SetBudget(Box::new(budget("a/each", Unit::Requests, vec![Dimension::User]))),
        Command::SetBudget(Box::new(budget("b/money", Unit::Cost, Vec::new()))),
        Command::SetBudget(Box::new(budget("b/all", Unit::Cost, Vec::new()))),
        Command::OpenSession { node: NodeId(1), incarnation: 1 },
        Command::Batches(vec![Batch { session: SessionId(1), sequence: 1, items, rows: Vec::new() }]),
    ];
    for command in &commands {
        let applied = quota_state.apply(command, NOW);
        assert!(!matches!(applied.outcome, Outcome::Rejected(_)), "{command:?}: {applied:?}");
    }
    quota_state
}

fn admin_entries(
    quota_state: &QuotaState,
    request: &AdjustmentRequest,
    id: &str,
) -> Result<Vec<Adjustment>, ApiError> {
    entries_in(IdFormat::ByKind, quota_state, request, id)
}

fn entries_in(
    id_format: IdFormat,
    quota_state: &QuotaState,
    request: &AdjustmentRequest,
    id: &str,
) -> Result<Vec<Adjustment>, ApiError> {
    // The reason stands in for the path.
    let kind = match request.amount.as_ref() {
        amount if request.reason == "take back" => Kind::TakeBack(amount),
        Some(amount) => Kind::TopUp(amount),
        None => Kind::Reset,
    };
    let principal = Principal::admin(crate::principal::Credential::SharedToken);
    let operator =
        Operator { principal: &principal, selection: &Selection::default(), snapshot: &Snapshot::default() };
    entries(Adjuster { quota_state, operator, kind, id_format }, request, id, NOW)
}

/// Returns the bucket key and amount of each resulting change, or the error message.
fn planned_changes(quota_state: &QuotaState, request: Value) -> Result<Vec<(String, i64)>, String> {
    let mut request = request;
    request["reason"] = json!("why");
    let request: AdjustmentRequest = serde_json::from_value(request).expect("a valid request");
    let entries = admin_entries(quota_state, &request, "id").map_err(|denied| denied.message)?;
    let changes = entries.into_iter().flat_map(|entry| entry.buckets);
    Ok(changes.map(|change| (change.bucket.key.0.into(), change.amount)).collect())
}

#[test]
#[rustfmt::skip]
fn adjustments_are_accepted_or_rejected_with_a_reason() {
    let quota_state = quota_state();
    let rows = [
        (json!({"budget": "a/all", "amount": "50k"}),                      Ok(vec![("", 50_000)]),       "for everybody"),
        (json!({"budget": "a/all", "amount": 7}),                          Ok(vec![("", 7)]),            "a number"),
        (json!({"budget": "money", "amount": "25.00 USD"}),                Ok(vec![("", 25_000_000_000)]), "money, of the only budget called so; nothing was spent of it"),
        (json!({"budget": "a/each", "amount": 7, "for": "alice"}),         Ok(vec![("alice", 7)]),       "one bucket"),
        (json!({"budget": "a/each", "amount": 7, "for": "user=bob"}),      Ok(vec![("bob", 7)]),         "by its name"),
        (json!({"budget": "a/all"}),                                       Ok(vec![("", 30)]),           "a reset credits the usage"),
        (json!({"budget": "a/each"}),                                      Ok(vec![("alice", 30), ("bob", 30)]), "for all of them"),
        (json!({"budget": "a/each", "for": "bob"}),                        Ok(vec![("bob", 30)]),        "for one"),
        (json!({"budget": "all", "amount": 7}),                            Err("several budgets: a/all, b/all"), "which"),
        (json!({"budget": "al", "amount": 7}),                             Err("there is no budget `al`"), "a typing mistake"),
        (json!({"budget": "a/all", "amount": "7 USD"}),                    Err("integer"),               "tokens are no money"),
        (json!({"budget": "money", "amount": "7"}),                        Err("a sum in USD"),          "nor the other way"),
        (json!({"budget": "a/all", "amount": 0}),                          Err("a positive amount"),     "nothing"),
        (json!({"budget": "a/all", "amount": -7}),                         Err("integer"),               "negative"),
        (json!({"budget": "a/each", "amount": 7}),                         Err("user=alice; user=bob"),  "to whom"),
        (json!({"budget": "a/each", "amount": 7, "for": "carol"}),         Err("one of user=alice; user=bob, got `carol`"), "those that there are"),
        (json!({"budget": "a/all", "amount": 7, "for": "alice"}),          Err("a/all has no `per`"),  "the budget has one bucket"),
        (json!({"budget": "a/all", "by": "\u{1b}[2J"}),                    Err("by: expected a line"),   "control characters"),
        (json!({"budget": "b/all"}),                                       Err("b/all needs no reset"),        "nothing to reset"),
    ];
    for (wish, want, why) in rows {
        match (planned_changes(&quota_state, wish.clone()), want) {
            (Ok(got), Ok(want)) => assert_eq!(got, want.into_iter().map(|(key, amount)| (key.to_owned(), amount)).collect::<Vec<_>>(), "{why}"),
            (Err(got), Err(want)) => assert!(got.contains(want), "{wish}: {why}: {got}"),
            (got, want) => panic!("{wish}: {why}: {got:?}, not {want:?}"),
        }
    }
}

#[test]
fn adjustments_are_idempotent_by_id() {
    let mut quota_state = quota_state();
    let request: AdjustmentRequest =
        serde_json::from_value(json!({"budget": "a/all", "reason": "why"})).expect("a valid request");
    let first = admin_entries(&quota_state, &request, "id").expect("something was spent").remove(0);
    quota_state.apply(&Command::Adjust(Box::new(first)), NOW);
    assert!(admin_entries(&quota_state, &request, "id").is_ok_and(|again| again.is_empty()), "it is known");
    let again = admin_entries(&quota_state, &request, "other").expect_err("nothing was spent since").message;
    assert!(again.contains("needs no reset"), "{again}");
    let recorded: Vec<Value> =
        quota_state.adjustments().map(|recorded| json!(adjustment_record(&quota_state, recorded))).collect();
    assert_eq!(recorded[0]["changes"][0]["for"], "everybody");
    assert_eq!(
        (&recorded[0]["changes"][0]["amount"], &recorded[0]["by"]),
        (&json!(30), &json!(DEFAULT_OPERATOR))
    );
}

/// This would run for hours if each reset visited all four billion slots.
#[test]
fn a_reset_visits_only_the_buckets_that_exist() {
    let quota_state = quota_state();
    for _ in 0..10_000 {
        assert_eq!(planned_changes(&quota_state, json!({"budget": "each"})).unwrap().len(), 2);
    }
}

#[test]
fn a_top_up_survives_a_reset_and_can_be_taken_back() {
    let mut quota_state = quota_state();
    #[rustfmt::skip]
    let steps = [
        // reason     amount     change                   why
        ("take back", None,      Err("no top-up"),        "nothing was given"),
        ("give",      Some(500), Ok(500),                 "a top-up"),
        ("reset",     None,      Ok(30),                  "the spend is credited, although the top-up covers it"),
        ("reset",     None,      Err("needs no reset"),   "the first reset is no top-up"),
        ("take back", Some(501), Err("at most 500"),      "more than was given"),
        ("take back", Some(100), Ok(-100),                "a part"),
        ("take back", None,      Ok(-400),                "the rest, without the reset"),
        ("reset",     None,      Err("needs no reset"),   "taking back is no spend"),
    ];
    for (number, (reason, amount, want, why)) in steps.into_iter().enumerate() {
        let request = json!({"budget": "a/all", "reason": reason, "amount": amount});
        let request: AdjustmentRequest = serde_json::from_value(request).expect("a valid request");
        let id = number.to_string();
        match (admin_entries(&quota_state, &request, &id), want) {
            (Ok(mut entries), Ok(want)) => {
                assert_eq!(entries[0].buckets[0].amount, want, "{why}");
                quota_state.apply(&Command::Adjust(Box::new(entries.remove(0))), NOW);
                assert!(
                    admin_entries(&quota_state, &request, &id).is_ok_and(|again| again.is_empty()),
                    "{why}"
                );
            }
            (Err(error), Err(want)) => assert!(error.message.contains(want), "{why}: {}", error.message),
            (got, want) => panic!("{why}: {:?}, not {want:?}", got.map_err(|error| error.message)),
        }
    }
}

/// Plans and applies an adjustment of `a/each`. Returns the amount that it has added.
fn submit(quota_state: &mut QuotaState, format: IdFormat, mut request: Value) -> Result<i64, String> {
    request["budget"] = json!("a/each");
    let request: AdjustmentRequest = serde_json::from_value(request).expect("a valid request");
    let id = request.id.as_deref().expect("an ID");
    let mut added = 0;
    for entry in entries_in(format, quota_state, &request, id).map_err(|error| error.message)? {
        added += entry.buckets[0].amount;
        assert_eq!(quota_state.apply(&Command::Adjust(Box::new(entry)), NOW).outcome, Outcome::Done);
    }
    Ok(added)
}

fn request(reason: &str, user: &str, amount: Option<i64>, id: &str) -> Value {
    json!({"reason": reason, "for": user, "amount": amount, "id": id})
}

#[test]
fn a_refund_may_have_the_id_of_its_payment() {
    let mut quota_state = quota_state();
    #[rustfmt::skip]
    let steps = [
        // reason     for      amount    added               why
        ("give",      "alice", Some(50), Ok(50),             "a payment"),
        ("take back", "alice", Some(20), Ok(-20),            "its refund"),
        ("take back", "alice", Some(20), Ok(0),              "a retry"),
        ("take back", "alice", Some(10), Err("use a new"),   "a second refund is no retry"),
        ("take back", "bob",   Some(20), Err("use a new"),   "nor is somebody else's"),
        ("give",      "alice", Some(50), Ok(0),              "the payment is still known"),
        ("reset",     "alice", None,     Ok(30),             "resets have their own IDs too"),
    ];
    for (reason, user, amount, want, why) in steps {
        match (submit(&mut quota_state, IdFormat::ByKind, request(reason, user, amount, "p")), want) {
            (Ok(got), Ok(want)) => assert_eq!(got, want, "{why}"),
            (Err(got), Err(want)) => assert!(got.contains(want), "{why}: {got}"),
            (got, want) => panic!("{why}: {got:?}, not {want:?}"),
        }
    }
}

#[test]
fn top_ups_of_data_format_9_can_be_taken_back_after_the_upgrade() {
    let mut quota_state = quota_state();
    quota_state.set_behavior(Behavior::CURRENT.with(OldRule::TopUpsNotKept));
    let mut old = |request| submit(&mut quota_state, IdFormat::MarkedTopUps, request);
    assert_eq!(old(request("give", "alice", Some(50), "logged")), Ok(50));
    assert!(old(request("take back", "alice", None, "logged")).unwrap_err().contains("use a new"));
    assert_eq!(old(request("reset", "bob", None, "reset")), Ok(30));
    assert_eq!(old(request("give", "bob", Some(70), &"x".repeat(MAX_NAME_BYTES))), Ok(70));

    quota_state.recover_top_ups();
    quota_state.set_behavior(Behavior::CURRENT);
    let mut new = |request| submit(&mut quota_state, IdFormat::ByKind, request);
    assert_eq!(new(request("give", "alice", Some(50), "logged")), Ok(0));
    assert_eq!(new(request("take back", "alice", None, "logged")), Ok(-50));
    assert_eq!(new(request("take back", "bob", None, "unmarked")), Ok(-70));
}

/// One bucket of `a/each`.
#[derive(Clone, Copy)]
struct Balance {
    left: i64,
    top_ups: i64,
}

impl Balance {
    /// Applies an adjustment. Returns the amount that it adds, or `None` if it is refused.
    fn adjust(&mut self, reason: &str, amount: Option<i64>) -> Option<i64> {
        let added = match reason {
            "give" => amount?,
            "take back" => {
                let max = self.top_ups.min(self.left);
                -Some(amount.unwrap_or(max)).filter(|amount| (1..=max).contains(amount))?
            }
            _ => Some(100 + self.top_ups - self.left).filter(|missing| *missing > 0)?,
        };
        self.left += added;
        if reason != "reset" {
            self.top_ups += added;
        }
        Some(added)
    }
}

/// Makes the log forget every earlier adjustment.
fn fill_log(quota_state: &mut QuotaState) {
    let bucket = BucketName { budget: BudgetId(1), key: Key::default() };
    for number in 0..MAX_ADJUSTMENTS {
        let entry = Adjustment {
            id: number.to_string(),
            by: "billing".to_owned(),
            reason: "payment".to_owned(),
            buckets: vec![BucketAdjustment { bucket: bucket.clone(), window: None, amount: 1 }],
            rows: Vec::new(),
        };
        quota_state.apply(&Command::Adjust(Box::new(entry)), NOW);
    }
}

#[test]
fn seeded_top_ups_debits_and_resets_match_a_model() {
    for seed in 0..20 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut quota_state = quota_state();
        let mut balances = [Balance { left: 70, top_ups: 0 }; 2];
        let mut sequence = 1;
        for step in 0..60 {
            if seed == 0 && step == 40 {
                fill_log(&mut quota_state);
            }
            let index = rng.random_range(0..2);
            let user = ["alice", "bob"][index];
            let balance = &mut balances[index];
            // All kinds use the same ID, which has any length and may end like a stored one.
            let ending =
                ["", "/top-up", "/reset", &"x".repeat(MAX_NAME_BYTES - 3)][rng.random_range(0..4)].to_owned();
            let id = format!("p{step}{ending}");

            for reason in ["give", "spend", "take back", "reset"] {
                if rng.random_bool(0.5) {
                    continue;
                }
                if reason == "spend" {
                    sequence += 1;
                    let batch = Batch {
                        session: SessionId(1),
                        sequence,
                        items: vec![spends(2, user)],
                        rows: Vec::new(),
                    };
                    quota_state.apply(&Command::Batches(vec![batch]), NOW);
                    balance.left -= 30;
                    continue;
                }
                let has_amount = reason == "give" || (reason == "take back" && rng.random_bool(0.8));
                let amount = has_amount.then(|| rng.random_range(1..80));
                let request = request(reason, user, amount, &id);
                let got = submit(&mut quota_state, IdFormat::ByKind, request.clone());
                assert_eq!(
                    got.clone().ok(),
                    balance.adjust(reason, amount),
                    "seed {seed}: {request}: {got:?}"
                );
                if got.is_ok() {
                    assert_eq!(submit(&mut quota_state, IdFormat::ByKind, request), Ok(0), "a retry");
                }
            }
            let bucket = quota_state.buckets().find(|bucket| *bucket.name.key.0 == *user).unwrap();
            assert_eq!(bucket.free, i128::from(balance.left), "seed {seed}, step {step}");
        }
    }
}
