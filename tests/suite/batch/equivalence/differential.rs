//! Random handlers, in batches and singly.

use fastrand::Rng;

use super::comparison::{Comparison, ForeignKey};
use super::script::{INSERT_ORPHAN, Message, RESTOCK, Step, VIOLATE_CHECK, VIOLATE_UNIQUE};
use crate::suite::harness::random;

const ROUNDS: usize = 30;

#[tokio::test]
async fn random_batches_match_single_deliveries() {
    compare_random_batches(ForeignKey::Immediate).await;
}

#[tokio::test]
async fn random_batches_with_a_deferred_constraint_match_single_deliveries() {
    compare_random_batches(ForeignKey::Deferred).await;
}

async fn compare_random_batches(foreign_key: ForeignKey) {
    let mut comparison = Comparison::new(foreign_key).await;
    let mut random = random();
    for _ in 0..ROUNDS {
        let options = Options::random(&mut random);
        comparison.reset().await;
        comparison.batched.replays = options.replays;
        comparison.single.replays = options.replays;
        // The second batch meets the claims and positions of the first.
        for first in [0, 5] {
            let numbers = first..first + random.i64(2..12);
            let messages: Vec<_> = numbers.map(|number| random_message(&mut random, &options, number)).collect();
            comparison.check(&messages).await;
        }
    }
    comparison.batched.world.assert_pool_is_healthy("after random batches").await;
}

#[derive(Clone, Copy, PartialEq)]
enum Identity {
    Key,
    KeyAndSequence,
    Offset,
}

/// What the messages of one handler have in common.
struct Options {
    identity: Identity,
    has_fingerprint: bool,
    replays: bool,
}

impl Options {
    fn random(random: &mut Rng) -> Self {
        let identity = random.choice([Identity::Key, Identity::KeyAndSequence, Identity::Offset]).unwrap();
        let has_key = identity != Identity::Offset;
        Self { identity, has_fingerprint: has_key && random.bool(), replays: has_key && random.bool() }
    }
}

fn random_message(random: &mut Rng, options: &Options, number: i64) -> Message {
    let mut steps = vec![Step::Write];
    steps.extend(random_steps(random, 2));
    let message = Message::new(&format!("m{}", random.u8(..24)), steps);
    let entity = random.u8(..4);
    let number = number + random.i64(0..4);
    let message = match options.identity {
        Identity::Key => message,
        Identity::KeyAndSequence => message.sequence(entity, number),
        Identity::Offset => message.offset(entity, number),
    };
    if options.has_fingerprint { message.fingerprint(random.u8(..2)) } else { message }
}

fn random_steps(random: &mut Rng, depth: u8) -> Vec<Step> {
    (0..random.u8(1..3)).map(|_| random_step(random, depth)).collect()
}

fn random_step(random: &mut Rng, depth: u8) -> Step {
    match random.u8(..if depth == 0 { 14 } else { 20 }) {
        0 => Step::Write,
        1..4 => Step::CountEffects,
        4..6 => Step::TakeItem,
        6..9 => Step::Sql(RESTOCK),
        9 => Step::Sql(INSERT_ORPHAN),
        10 => random_failure(random),
        11 => Step::Catch(vec![random_failure(random)]),
        12 => Step::OnFirstRun(vec![random_failure(random)]),
        13 => Step::OnLaterRuns(vec![random_failure(random)]),
        14..18 => random_scope(random, depth),
        _ => Step::Catch(vec![random_scope(random, depth)]),
    }
}

fn random_scope(random: &mut Rng, depth: u8) -> Step {
    let steps = random_steps(random, depth - 1);
    if random.bool() { Step::Nested(steps) } else { Step::Join(random.u8(..6), steps) }
}

fn random_failure(random: &mut Rng) -> Step {
    random.choice([Step::Fail, Step::Reject, Step::Sql(VIOLATE_UNIQUE), Step::Sql(VIOLATE_CHECK)]).unwrap()
}
