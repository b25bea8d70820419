//! Tests operator adjustments against a quota state that has recorded usage.

use serde_json::json;
use tollgate_ratelimit::budget::{Enforcement, OnExhausted};
use tollgate_ratelimit::quota_state::command::{Batch, Item, Keep, NodeId, SessionId, Target};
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
    // The reason stands in for the path.
    let kind = match request.amount.as_ref() {
        amount if request.reason == "take back" => Kind::TakeBack(amount),
        Some(amount) => Kind::TopUp(amount),
        None => Kind::Reset,
    };
    let principal = Principal::admin(crate::principal::Credential::SharedToken);
    let operator =
        Operator { principal: &principal, selection: &Selection::default(), snapshot: &Snapshot::default() };
    entries(Adjuster { quota_state, operator, kind, marks_top_ups: true }, request, id, NOW)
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
