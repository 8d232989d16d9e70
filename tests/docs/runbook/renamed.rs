//! An operator follows "A handler was renamed" in the page's order, while instances of both names get messages.

mod service;

use idempotent_runtime::{Database, is_transient, migrate};
use sqlx::{AssertSqlSafe, ColumnIndex, Decode, Executor, MySqlPool, PgPool, Pool, Row as _, SqlitePool, Type};

use self::service::{Handler, NUMBERS, Service, message};
use super::{NEW, OLD};
use crate::harness::fixture::{code_spans, page, recipe, section};

#[tokio::test]
async fn postgres() {
    let database = servers::Database::postgres().await;
    repair_each_handler(&PgPool::connect(database.url()).await.unwrap()).await;
}

#[tokio::test]
async fn mariadb() {
    let database = servers::Database::mariadb().await;
    repair_each_handler(&MySqlPool::connect(database.url()).await.unwrap()).await;
}

#[tokio::test]
async fn sqlite() {
    let database = servers::Database::sqlite().await;
    repair_each_handler(&SqlitePool::connect(database.url()).await.unwrap()).await;
}

#[derive(Clone, Copy)]
enum Step {
    SavePositions,
    CopyRows,
    UndoDoubles,
    DeleteOldClaims,
}

/// Returns the SQL that the section has or links to, in the order in which a reader comes to it.
fn read_steps(is_mysql: bool) -> Vec<(Step, String)> {
    let page = page("runbook");
    let text = section(&page, "A handler was renamed");
    let copy = if is_mysql {
        recipe("runbook", "A handler was renamed", 1)
    } else {
        recipe("runbook", "A handler was renamed", 0)
    };
    let doubles = recipe("runbook", "A handler was renamed", 2);
    let delete = recipe("changing", "Remove a handler", 0).replace("billing.send_fax", OLD);

    let mut steps = vec![
        (text.find(&copy), Step::CopyRows, copy),
        (text.find(&doubles), Step::UndoDoubles, doubles),
        (text.find("#remove-a-handler"), Step::DeleteOldClaims, delete),
    ];
    let positions = code_spans(text).find(|code| code.starts_with("SELECT"));
    steps.extend(positions.map(|query| (text.find(query), Step::SavePositions, query.to_owned())));
    steps.sort_by_key(|(offset, ..)| offset.unwrap());
    steps.into_iter().map(|(_, step, sql)| (step, sql)).collect()
}

async fn repair_each_handler<DB>(pool: &Pool<DB>)
where
    DB: Database,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> String: Decode<'r, DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
    for<'a> &'a str: ColumnIndex<DB::Row>,
{
    migrate(pool).await.unwrap();
    for handler in Handler::ALL {
        let service = Service::install(pool, handler).await;
        run_under_both_names(&service).await;
        Box::pin(Operator::connect(&service).await.follow_the_page()).await;
        service.assert_each_message_ran_once().await;
    }
}

/// Leaves an entity for each way in which the two names' positions can differ, and then lets both names take traffic.
async fn run_under_both_names<DB>(service: &Service<'_, DB>)
where
    DB: Database,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
{
    let histories = [
        [(OLD, NUMBERS), (NEW, 2)],
        [(NEW, NUMBERS), (OLD, 2)],
        [(OLD, NUMBERS), (NEW, NUMBERS)],
        [(OLD, NUMBERS), (NEW, 0)],
        [(NEW, NUMBERS), (OLD, 0)],
    ];
    for (entity, history) in (0..).zip(histories) {
        for (consumer, last) in history {
            for number in 1..=last {
                service.send(consumer, message(entity, number)).await;
            }
        }
    }
    service.under_traffic(&[OLD, NEW], async {}).await;
}

/// A row of the page's query for positions.
#[derive(Debug, PartialEq)]
struct Positions {
    entity: i64,
    lower: i64,
    higher: i64,
}

struct Operator<'a, DB: Database> {
    service: &'a Service<'a, DB>,
    console: DB::Connection,
}

impl<'a, DB> Operator<'a, DB>
where
    DB: Database,
    for<'c> &'c mut DB::Connection: Executor<'c, Database = DB>,
    for<'r> String: Decode<'r, DB>,
    for<'r> i64: Decode<'r, DB> + Type<DB>,
    usize: ColumnIndex<DB::Row>,
    for<'n> &'n str: ColumnIndex<DB::Row>,
{
    async fn connect(service: &'a Service<'a, DB>) -> Self {
        let mut operator = Self { service, console: service.pool.acquire().await.unwrap().detach() };
        if DB::NAME == "MySQL" {
            let page = page("runbook");
            let mut spans = code_spans(section(&page, "Working with the tables"));
            operator.run(spans.find(|code| code.starts_with("SET SESSION")).unwrap()).await;
        }
        operator
    }

    async fn follow_the_page(&mut self) {
        let service = self.service;
        let is_stopped = service.handler.has_sequence();
        let mut running: &[&str] = if is_stopped { &[] } else { &[OLD, NEW] };
        let mut saved = Vec::new();
        for (step, sql) in read_steps(DB::NAME == "MySQL") {
            match step {
                Step::SavePositions => saved = self.positions(&sql).await,
                Step::CopyRows if is_stopped => {
                    self.copy(&sql).await;
                    self.assert_a_late_query_invents_no_double(&saved).await;
                }
                Step::CopyRows => {
                    service.under_traffic(running, self.copy(&sql)).await;
                    running = &[NEW];
                    service.under_traffic(running, self.copy(&sql)).await;
                }
                Step::UndoDoubles => service.under_traffic(running, self.undo_doubles(&sql)).await,
                Step::DeleteOldClaims => service.under_traffic(running, async { drop(self.run(&sql).await) }).await,
            }
        }
        for positions in saved {
            self.correct_entity(positions).await;
        }
        service.under_traffic(&[NEW], async {}).await;
        service.redeliver_dead_letters().await;
    }

    /// Runs a statement, and repeats it if it has lost a conflict with a delivery.
    async fn run(&mut self, sql: &str) -> Vec<DB::Row> {
        loop {
            match (&mut self.console).fetch_all(AssertSqlSafe(sql)).await {
                Err(error) if is_transient(&error) => {}
                result => return result.expect(sql),
            }
        }
    }

    async fn positions(&mut self, query: &str) -> Vec<Positions> {
        let read =
            |row: &DB::Row| Positions { entity: parse::<DB>(row, "entity"), lower: row.get(2), higher: row.get(3) };
        self.run(query).await.iter().map(read).collect()
    }

    async fn assert_a_late_query_invents_no_double(&mut self, saved: &[Positions]) {
        for (step, sql) in read_steps(DB::NAME == "MySQL") {
            if let Step::SavePositions = step {
                let late = self.positions(&sql).await;
                assert!(late.iter().all(|positions| saved.contains(positions)), "{late:?} after {saved:?}");
            }
        }
    }

    async fn copy(&mut self, statements: &str) {
        for statement in statements.trim_end().split_terminator(';') {
            self.run(statement).await;
        }
    }

    async fn undo_doubles(&mut self, query: &str) {
        for row in self.run(query).await {
            let message = parse::<DB>(&row, "key");
            if self.service.handler == Handler::Replay {
                let kept = parse::<DB>(&row, "replayed");
                self.run(&format!("DELETE FROM effects WHERE message = {message} AND id <> {kept}")).await;
            } else {
                self.undo_one_effect(message).await;
            }
        }
    }

    async fn correct_entity(&mut self, Positions { entity, lower, higher }: Positions) {
        match self.service.handler {
            Handler::Consecutive => {
                for number in 1..=lower {
                    self.undo_one_effect(message(entity, number)).await;
                }
            }
            Handler::NewestWins => {
                let newest = message(entity, higher);
                self.run(&format!("UPDATE states SET message = {newest} WHERE entity = {entity}")).await;
            }
            // The claims have shown every double.
            Handler::Key | Handler::Replay | Handler::KeyAndConsecutive => {}
        }
    }

    /// Trusts the page, so a message that ran only once loses its effect.
    async fn undo_one_effect(&mut self, message: i64) {
        let first: i64 = self.run(&format!("SELECT min(id) FROM effects WHERE message = {message}")).await[0].get(0);
        self.run(&format!("DELETE FROM effects WHERE id = {first}")).await;
    }
}

/// Reads a number from a column of text.
fn parse<DB: Database>(row: &DB::Row, column: &str) -> i64
where
    for<'r> String: Decode<'r, DB>,
    for<'a> &'a str: ColumnIndex<DB::Row>,
{
    row.get_unchecked::<String, _>(column).parse().unwrap()
}
