//! The section "Sagas" of the page on order, beside a service that has a handler for each kind of message.

mod bank;
mod engine;

use std::cell::Cell;

use futures_util::{StreamExt as _, stream};
use servers::eventually;
use tokio::sync::Notify;

use self::bank::{ACTION, Bank, COMPENSATION, Design, Step};
use self::engine::Engine;

const BALANCE: i64 = 100_000;

/// Every order of two copies each of an action and its compensation.
const ORDERS: [[i64; 4]; 6] = [
    [ACTION, ACTION, COMPENSATION, COMPENSATION],
    [ACTION, COMPENSATION, ACTION, COMPENSATION],
    [ACTION, COMPENSATION, COMPENSATION, ACTION],
    [COMPENSATION, ACTION, ACTION, COMPENSATION],
    [COMPENSATION, ACTION, COMPENSATION, ACTION],
    [COMPENSATION, COMPENSATION, ACTION, ACTION],
];

fn fare(saga: usize) -> Step {
    Step { saga, name: "fare", number: ACTION, cents: 30 }
}

fn fee(saga: usize) -> Step {
    Step { saga, name: "fee", number: ACTION, cents: 7 }
}

/// Delivers one saga's messages in this order. After each, exactly the actions without a compensation must be in effect.
async fn assert_follows_the_saga<DB: Engine>(bank: &Bank<DB>, messages: &[Step]) {
    for (index, message) in messages.iter().enumerate() {
        let answer = bank.deliver(message).await;

        let arrived = &messages[..=index];
        let is_in_effect = |action: &Step| arrived.contains(action) && !arrived.contains(&action.compensation());
        let actions = [fare(message.saga), fee(message.saga)];
        let debited: i64 = actions.into_iter().filter(is_in_effect).map(|action| action.cents).sum();
        assert_eq!(bank.balance().await, BALANCE - debited, "{arrived:?}");
        assert_eq!(answer, is_in_effect(&Step { number: ACTION, ..*message }), "{arrived:?}");
    }
}

async fn money_is_conserved_in_every_order<DB: Engine>() {
    let database = Bank::<DB>::create_database().await;
    let bank = Bank::<DB>::new(&database, Design::OneHandler);
    bank.set_balance(BALANCE).await;
    for (saga, order) in ORDERS.into_iter().enumerate() {
        assert_follows_the_saga(&bank, &order.map(|number| Step { number, ..fare(saga) })).await;
    }
}

async fn a_handler_for_each_keeps_a_debit_that_its_refund_overtook<DB: Engine>() {
    let database = Bank::<DB>::create_database().await;
    let bank = Bank::<DB>::new(&database, Design::HandlerForEach);
    for (saga, order) in ORDERS.into_iter().enumerate() {
        bank.set_balance(BALANCE).await;
        for number in order {
            bank.deliver(&Step { number, ..fare(saga) }).await;
        }
        let lost = if order[0] == COMPENSATION { fare(saga).cents } else { 0 };
        assert_eq!(bank.balance().await, BALANCE - lost, "{order:?}");
    }
}

/// Delivers the compensation before the action's body returns `result`, and redelivers both. Returns the money that is lost.
async fn compensate_during_the_action<DB: Engine>(design: Design, result: sqlx::Result<()>) -> i64 {
    let database = Bank::<DB>::create_database().await;
    let (bank, other_instance) = (Bank::<DB>::new(&database, design), Bank::<DB>::new(&database, design));
    bank.set_balance(BALANCE).await;

    let (action, fails) = (fare(0), result.is_err());
    let has_debited = Notify::new();
    let is_compensated = Cell::new(false);
    let act = bank.attempt(&action, async {
        has_debited.notify_one();
        let is_done_or_waiting = async || is_compensated.get() || DB::is_waiting(&other_instance.pool).await;
        eventually("the compensation is done or waiting", is_done_or_waiting).await;
        result
    });
    let compensate = async {
        has_debited.notified().await;
        other_instance.deliver(&action.compensation()).await;
        is_compensated.set(true);
    };
    let (acted, ()) = tokio::join!(act, compensate);
    assert_eq!(acted.is_err(), fails, "{acted:?}");

    bank.deliver(&action).await;
    bank.deliver(&action.compensation()).await;
    BALANCE - bank.balance().await
}

async fn money_is_conserved_if_the_compensation_arrives_during_the_action<DB: Engine>() {
    assert_eq!(compensate_during_the_action::<DB>(Design::OneHandler, Ok(())).await, 0);
    assert_eq!(compensate_during_the_action::<DB>(Design::OneHandler, Err(sqlx::Error::RowNotFound)).await, 0);
}

async fn a_handler_for_each_keeps_a_debit_whose_refund_arrives_during_it<DB: Engine>() {
    let cents = fare(0).cents;
    // SQLite has one writer, so there the refund waits for the commit.
    let lost = if DB::NAME == "SQLite" { 0 } else { cents };
    assert_eq!(compensate_during_the_action::<DB>(Design::HandlerForEach, Ok(())).await, lost);
    assert_eq!(compensate_during_the_action::<DB>(Design::HandlerForEach, Err(sqlx::Error::RowNotFound)).await, cents);
}

async fn a_refused_action_neither_runs_later_nor_is_refunded<DB: Engine>() {
    let database = Bank::<DB>::create_database().await;
    let bank = Bank::<DB>::new(&database, Design::OneHandler);
    for (saga, order) in ORDERS.into_iter().enumerate() {
        bank.set_balance(0).await;
        assert!(!bank.deliver(&fare(saga)).await);
        assert_eq!(bank.balance().await, 0);

        // After a deposit, a late copy would succeed if it ran.
        bank.set_balance(BALANCE).await;
        for number in order {
            assert!(!bank.deliver(&Step { number, ..fare(saga) }).await, "{order:?}");
            assert_eq!(bank.balance().await, BALANCE, "{order:?}");
        }
    }
}

async fn two_debits_of_a_saga_are_independent<DB: Engine>() {
    let database = Bank::<DB>::create_database().await;
    let bank = Bank::<DB>::new(&database, Design::OneHandler);
    bank.set_balance(BALANCE).await;
    for saga in 0..24 {
        // The saga's number selects one of the 24 orders.
        let mut left = vec![fare(saga), fee(saga), fare(saga).compensation(), fee(saga).compensation()];
        let order = [saga / 6, saga / 2 % 3, saga % 2, 0].map(|index| left.remove(index));
        assert_follows_the_saga(&bank, &order.repeat(2)).await;
    }
}

async fn a_steps_second_action_and_compensation_are_skipped_although_they_differ<DB: Engine>() {
    let database = Bank::<DB>::create_database().await;
    let bank = Bank::<DB>::new(&database, Design::OneHandler);
    bank.set_balance(BALANCE).await;
    for (first, balance) in [(fare(0), BALANCE - fare(0).cents), (fare(0).compensation(), BALANCE)] {
        bank.deliver(&first).await;
        // A second refund would find no debit, so the balance alone cannot show that its body did not run.
        let second = Step { cents: 12, ..first };
        bank.attempt(&second, async { panic!("{second:?} ran") }).await.unwrap();
        assert_eq!(bank.balance().await, balance, "{second:?}");
    }
}

async fn only_uncompensated_debits_stay_under_concurrent_deliveries<DB: Engine>() {
    let database = Bank::<DB>::create_database().await;
    let bank = Bank::<DB>::new(&database, Design::OneHandler);
    bank.set_balance(BALANCE).await;

    let mut random = fastrand::Rng::with_seed(1);
    let mut messages = Vec::new();
    let mut debited = 0;
    for saga in 0..30 {
        let mut steps = vec![fare(saga), fee(saga)];
        if saga % 3 == 0 {
            debited += fare(saga).cents + fee(saga).cents;
        } else {
            steps.extend([fare(saga).compensation(), fee(saga).compensation()]);
        }
        let mut copies = steps.repeat(2);
        random.shuffle(&mut copies);
        messages.extend(copies);
    }
    stream::iter(&messages).for_each_concurrent(16, async |message| _ = bank.deliver(message).await).await;
    assert_eq!(bank.balance().await, BALANCE - debited);
}

/// Makes a test of each function for each database.
macro_rules! on_each_database {
    ($($check:ident,)*) => {$(
        mod $check {
            #[tokio::test]
            async fn on_postgres() {
                super::$check::<sqlx::Postgres>().await;
            }

            #[tokio::test]
            async fn on_mariadb() {
                super::$check::<sqlx::MySql>().await;
            }

            #[tokio::test]
            async fn on_sqlite() {
                super::$check::<sqlx::Sqlite>().await;
            }
        }
    )*};
}

on_each_database! {
    money_is_conserved_in_every_order,
    a_handler_for_each_keeps_a_debit_that_its_refund_overtook,
    money_is_conserved_if_the_compensation_arrives_during_the_action,
    a_handler_for_each_keeps_a_debit_whose_refund_arrives_during_it,
    a_refused_action_neither_runs_later_nor_is_refunded,
    two_debits_of_a_saga_are_independent,
    a_steps_second_action_and_compensation_are_skipped_although_they_differ,
    only_uncompensated_debits_stay_under_concurrent_deliveries,
}
