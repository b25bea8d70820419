//! The quota state closes the session of a running node. Unreported usage must be reported under the new session, even
//! by a restart that has only the new session's journal.

use tollgate_ratelimit::journal::{BootId, JournalState, LastBatch, Opened};
use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::BatchVerdict;

use crate::journal::world::{
    AT, Actor, BatchState, NODE, VisitedStates, World, check, deliver, key, open_session,
};

/// The first request is settled, and its batch is sent; then the session is lost, and the node goes on with another.
fn lose_session(world: &mut World, last: LastBatch) {
    for actor in [Actor::Request(0), Actor::Request(0), Actor::Reporter, Actor::Reporter] {
        world.step(actor);
    }
    let BatchState::Sent(mut batch) = std::mem::replace(&mut world.flight, BatchState::None) else {
        panic!("a batch is sent")
    };
    if last == LastBatch::Unknown {
        deliver(&mut world.quota_state, &batch); // The answer is lost.
        world.now = world.now.plus(10_000);
        batch = world.wallet.poll(world.now).unwrap();
        world.append_sent(&batch);
    }
    world.quota_state.apply(&Command::CloseSession { session: batch.session }, AT);
    let response = deliver(&mut world.quota_state, &batch);
    assert_eq!(response.verdict, BatchVerdict::NoSession);
    world.wallet.handle(&response, world.now);

    let (session, _) = open_session(&mut world.quota_state, 2);
    let opened = Opened { session, incarnation: 2, node: NODE, boot: BootId::default() };
    let mut state = JournalState::default();
    world.records.drain(..).for_each(|record| state.apply(record).unwrap());
    world.begun = Some(state.resumed(opened, last));
    world.wallet.resume(session, world.now);
}

#[test]
fn rows_moved_to_a_new_session_are_reported_once() {
    let request = [Actor::Request(1); 2];
    let reporter = [Actor::Reporter; 4];
    let orders =
        [[&reporter[..], &request, &reporter].concat(), [&request[..], &reporter, &reporter].concat()];
    for last in [LastBatch::Refused, LastBatch::Unknown] {
        for order in &orders {
            let mut world = World::new([key("a"), key("a")]);
            lose_session(&mut world, last);
            let mut seen = VisitedStates::new();
            check(&world, &[], &mut seen);
            for steps in 1..=order.len() {
                world.step(order[steps - 1]);
                check(&world, &order[..steps], &mut seen);
            }
            assert!(seen.len() >= 5, "{}", seen.len());
        }
    }
}
