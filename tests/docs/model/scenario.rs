//! The edits and repairs, and the random options around them.

use fastrand::Rng;

use super::message::{self, Kind, Message, Tenants};
use super::program::{Entity, Handler, Key, Number, Program, Retention, Role, Rule, Sender, Sequence};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Change {
    /// No edit, and no handler with a sequence, so the consumer keeps running.
    Repair,
    RepairWithSequence,
    NewPurpose,
    AddSecondTenant(Conversion),
    OtherKey,
    MoveSourceOutOfSender,
    AddSequence,
    AddConsecutiveFrom,
    ReplaceKeyWithSequence,
    PrefixEntity(Conversion),
    SecondsToTimestamp(Conversion),
    TimeToVersion,
    AddKey,
    RemoveKey,
    LetTiesRun,
    SplitWithSameOptions,
    SplitOffPayments,
    Merge,
    CorrectKey(Key),
    CorrectMissingSender,
    CorrectEntity,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Conversion {
    Rewrite,
    Rebuild,
}

/// The repairs have the most variety, so they come several times.
pub(super) const SCENARIOS: [Change; 30] = [
    Change::Repair,
    Change::RepairWithSequence,
    Change::AddSecondTenant(Conversion::Rewrite),
    Change::CorrectKey(Key::Order),
    Change::PrefixEntity(Conversion::Rewrite),
    Change::SecondsToTimestamp(Conversion::Rewrite),
    Change::SplitWithSameOptions,
    Change::TimeToVersion,
    Change::AddConsecutiveFrom,
    Change::Repair,
    Change::RepairWithSequence,
    Change::NewPurpose,
    Change::AddSecondTenant(Conversion::Rebuild),
    Change::OtherKey,
    Change::MoveSourceOutOfSender,
    Change::AddSequence,
    Change::ReplaceKeyWithSequence,
    Change::PrefixEntity(Conversion::Rebuild),
    Change::SecondsToTimestamp(Conversion::Rebuild),
    Change::Repair,
    Change::RepairWithSequence,
    Change::AddKey,
    Change::RemoveKey,
    Change::LetTiesRun,
    Change::SplitOffPayments,
    Change::Merge,
    Change::CorrectKey(Key::Attempt),
    Change::CorrectMissingSender,
    Change::CorrectEntity,
    Change::Repair,
];

#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) change: Change,
    pub(super) old: Program,
    pub(super) new: Program,
    pub(super) messages: Vec<Message>,
    /// How many first deliveries meet a fault or a refusal.
    pub(super) fault_percent: u8,
}

impl Scenario {
    pub(super) fn pick(change: Change, rng: &mut Rng) -> Self {
        let (old, new) = pick_handlers(change, rng);
        let purpose = (change == Change::NewPurpose || rng.bool()).then_some("charge");
        let (old, new) = (Program { handlers: old, purpose }, Program { handlers: new, purpose });

        let tenants = match change {
            Change::AddSecondTenant(_) => Tenants::SecondAfterwards,
            Change::CorrectMissingSender => Tenants::Two,
            _ => Tenants::One,
        };
        // There are ties only if the new version is meant to run them.
        let runs_ties = new.sequences().all(|it| it.number == Number::Version || it.rule == Rule::RunTies);
        let has_ties = runs_ties && (change == Change::LetTiesRun || rng.u8(..3) == 0);
        // An operator would know of a late message that blocks its entity. A copied position stops one of either kind.
        let is_consecutive = old.sequences().any(|sequence| sequence.rule == Rule::Consecutive);
        let has_late = !has_ties && !is_consecutive && change != Change::SplitWithSameOptions && rng.u8(..3) > 0;
        let messages = message::generate(rng, tenants, has_ties, has_late);

        // Many repairs can hide a faulty conversion, so some edits have few faults.
        let is_repair = matches!(change, Change::Repair | Change::RepairWithSequence);
        let fault_percent = if is_repair { 50 } else { pick(rng, [10, 40]) };
        Self { change, old, new, messages, fault_percent }
    }
}

/// Returns the handlers before and after the change.
fn pick_handlers(change: Change, rng: &mut Rng) -> (Vec<Handler>, Vec<Handler>) {
    let mut handlers = vec![any_handler("shop.fulfil", Role::Outer, rng)];
    if rng.bool() {
        handlers.push(any_handler("shop.invoice", Role::Inner, rng));
    }
    if matches!(change, Change::SplitWithSameOptions | Change::SplitOffPayments | Change::Merge) {
        let (whole, parts) = split(change, handlers, rng);
        return if change == Change::Merge { (parts, whole) } else { (whole, parts) };
    }

    let changes_all = matches!(change, Change::Repair | Change::AddSecondTenant(_) | Change::CorrectMissingSender);
    let chosen = rng.usize(..handlers.len());
    let versions = handlers.into_iter().enumerate().map(|(index, handler)| {
        if changes_all || index == chosen || rng.bool() { edit(change, handler, rng) } else { (handler, handler) }
    });
    versions.unzip()
}

fn pick<T, const N: usize>(rng: &mut Rng, choices: [T; N]) -> T {
    rng.choice(choices).unwrap()
}

fn any_handler(consumer: &'static str, role: Role, rng: &mut Rng) -> Handler {
    let sequence = rng.bool().then(|| any_sequence(rng));
    let needs_key = sequence.is_none_or(|sequence| sequence.rule == Rule::RunTies);
    Handler {
        consumer,
        role,
        only: None,
        sender: pick(rng, [Sender::None, Sender::Tenant]),
        key: (needs_key || rng.bool()).then_some(Key::Id),
        sequence,
        retention: pick(rng, [Retention::Forever, Retention::Week, Retention::WeekWithOccurredAt]),
    }
}

fn any_sequence(rng: &mut Rng) -> Sequence {
    if rng.u8(..3) == 0 {
        return Sequence { entity: Entity::Order, number: Number::Version, rule: Rule::Consecutive };
    }
    newest_wins(rng)
}

fn newest_wins(rng: &mut Rng) -> Sequence {
    let number = pick(rng, [Number::Version, Number::Seconds, Number::Timestamp]);
    Sequence { entity: Entity::Order, number, rule: pick(rng, [Rule::SkipTies, Rule::SkipTies, Rule::RunTies]) }
}

/// Returns a handler's old and new version. They keep those of its options that the change does not concern.
fn edit(change: Change, handler: Handler, rng: &mut Rng) -> (Handler, Handler) {
    let keyed = Handler { key: Some(Key::Id), ..handler };
    let unordered = Handler { sequence: None, ..keyed };
    let ordered = |sequence: Sequence| {
        let base = if sequence.rule == Rule::RunTies { keyed } else { handler };
        Handler { sequence: Some(sequence), ..base }
    };
    let without_key = |sequence| Handler { key: None, ..ordered(sequence) };
    let with_key = |sequence| Handler { key: Some(Key::Id), ..ordered(sequence) };
    let with_sender = |sender| Handler { sender, ..handler };

    let any = any_sequence(rng);
    let newest = newest_wins(rng);
    let skipping = Sequence { rule: Rule::SkipTies, ..newest };
    let needing_no_key = if any.rule == Rule::RunTies { skipping } else { any };
    let counting = |number| ordered(Sequence { number, ..newest });
    let consecutive = ordered(Sequence { number: Number::Version, rule: Rule::Consecutive, ..any });

    match change {
        Change::Repair => (unordered, unordered),
        Change::RepairWithSequence => (ordered(any), ordered(any)),
        Change::NewPurpose => (handler, handler),
        Change::AddSecondTenant(_) | Change::CorrectMissingSender => {
            (with_sender(Sender::None), with_sender(Sender::Tenant))
        }
        Change::OtherKey => (keyed, Handler { key: Some(Key::OrderAndVersion), ..keyed }),
        Change::MoveSourceOutOfSender => {
            let new = if rng.bool() { unordered } else { ordered(newest) };
            (Handler { sender: Sender::Source, ..new }, new)
        }
        Change::AddSequence => (unordered, with_key(newest)),
        Change::AddConsecutiveFrom => (pick(rng, [unordered, counting(Number::Version)]), consecutive),
        Change::ReplaceKeyWithSequence => (unordered, without_key(skipping)),
        Change::PrefixEntity(_) => (ordered(any), ordered(Sequence { entity: Entity::PrefixedOrder, ..any })),
        Change::SecondsToTimestamp(_) => (counting(Number::Seconds), counting(Number::Timestamp)),
        Change::TimeToVersion => (counting(Number::Timestamp), pick(rng, [counting(Number::Version), consecutive])),
        Change::AddKey => (without_key(needing_no_key), with_key(needing_no_key)),
        Change::RemoveKey => (with_key(needing_no_key), without_key(needing_no_key)),
        Change::LetTiesRun => {
            // The position no longer stops an old message, so the claims may have to last longer.
            let retention = pick(rng, [handler.retention, Retention::Forever]);
            (ordered(skipping), Handler { retention, ..ordered(Sequence { rule: Rule::RunTies, ..skipping }) })
        }
        Change::CorrectKey(wrong) => (Handler { key: Some(wrong), ..keyed }, keyed),
        Change::CorrectEntity => (ordered(Sequence { entity: Entity::Constant, ..any }), ordered(any)),
        Change::SplitWithSameOptions | Change::SplitOffPayments | Change::Merge => unreachable!("see `split`"),
    }
}

/// Returns the handlers with one outer handler, and with one for each kind of message.
///
/// The page keeps messages together that share a numbering, so only the outer handler can have a sequence, and it has no
/// `consecutive_from`.
fn split(change: Change, handlers: Vec<Handler>, rng: &mut Rng) -> (Vec<Handler>, Vec<Handler>) {
    let unordered = |handler| Handler { key: Some(Key::Id), sequence: None, ..handler };
    let mut whole: Vec<_> = handlers.into_iter().map(unordered).collect();
    if change == Change::SplitOffPayments || rng.u8(..3) > 0 {
        let sequence = newest_wins(rng);
        whole[0].sequence = Some(sequence);
        whole[0].key = (sequence.rule == Rule::RunTies || rng.bool()).then_some(Key::Id);
    }

    let options = if change == Change::SplitWithSameOptions { whole[0] } else { unordered(whole[0]) };
    let mut parts = whole.clone();
    parts[0].only = Some(Kind::Update);
    parts.push(Handler { consumer: "shop.payments", only: Some(Kind::Payment), ..options });
    (whole, parts)
}
