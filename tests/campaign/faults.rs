//! The fault injector: starts a database and two consumers, and disrupts them at random.

use std::time::Duration;
use std::{env, fs, io};

use fastrand::Rng;
use servers::{Cut, Database, Proxy, Server};
use sqlx::{AnyConnection, AssertSqlSafe, Connection as _, Executor as _};
use tokio::process::{Child, Command};
use tokio::time::sleep;
use url::Url;

use crate::ROUND;
use crate::consumer::Phase;
use crate::log::Log;

/// Injects faults for one round, then has every message delivered until it is acknowledged.
pub(crate) async fn run_round(engine: &str, seed: u32, log_path: &str) {
    let server = match engine {
        "postgres" => Some(Server::own_postgres().await),
        // Duplicates take a different path when the binary log is synced.
        "mariadb" if seed.is_multiple_of(2) => Some(Server::own_mariadb_with("--log-bin=binlog --sync-binlog=1").await),
        "mariadb" => Some(Server::own_mariadb().await),
        _ => None,
    };
    let database = if let Some(server) = &server { server.database().await } else { Database::sqlite().await };
    let proxy = if server.is_some() { Some(Proxy::start(database.url()).await) } else { None };
    create_tables(engine, database.url()).await.expect("cannot create the tables");
    let log = Log::open(log_path, Duration::ZERO);
    let mut round = Round { engine, seed, log_path, log, server, database, proxy, clock_is_behind: false };

    let mut random = Rng::with_seed(seed.into());
    let mut consumers = [round.start_consumer(Phase::Faults), round.start_consumer(Phase::Faults)];
    while round.log.elapsed() < ROUND {
        sleep(Duration::from_millis(random.u64(50..700))).await;
        round.inject_fault(&mut consumers[random.usize(..2)], &mut random).await;
    }
    for consumer in &mut consumers {
        round.kill(consumer).await;
    }
    if let Some(proxy) = &round.proxy {
        proxy.reset();
    }
    round.log.write('-', "drain");
    let status = round.start_consumer(Phase::Drain).wait().await.expect("cannot wait for the consumer");
    if !status.success() {
        round.log.write('-', format!("unexpected-exit {status}"));
    }
    // Keep the database alive until the checker closes standard input.
    println!("{}", round.database.url());
    let _ = io::stdin().read_line(&mut String::new());
    if let Some(server) = &round.server {
        fs::write(format!("{log_path}.server"), server.log()).expect("cannot save the server's log");
    }
}

async fn create_tables(engine: &str, url: &str) -> sqlx::Result<()> {
    let serial = match engine {
        "postgres" => "bigserial",
        "mariadb" => "bigint AUTO_INCREMENT",
        _ => "integer",
    };
    let sql = format!(
        "CREATE TABLE effects (id {serial} PRIMARY KEY, run bigint, message int, payer int, payee int, cents int);
         CREATE TABLE items (run bigint, item int CHECK (item >= 0));
         CREATE TABLE callers (id bigint);
         CREATE TABLE accounts (id int PRIMARY KEY, cents int NOT NULL);
         INSERT INTO accounts VALUES (0, 0), (1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 0), (7, 0);
         CREATE TABLE ledger (id {serial} PRIMARY KEY, message int, account int, cents bigint, balance_read bigint);
         CREATE INDEX ledger_account ON ledger (account);
         CREATE TABLE ledger_locks (account int PRIMARY KEY, version int);
         INSERT INTO ledger (message, account, cents) SELECT -1, id, 100 FROM accounts;
         INSERT INTO ledger_locks SELECT id, 0 FROM accounts"
    );
    sqlx::any::install_default_drivers();
    let mut connection = AnyConnection::connect(url).await?;
    connection.execute(AssertSqlSafe(sql)).await?;
    connection.close().await
}

struct Round<'a> {
    engine: &'a str,
    seed: u32,
    log_path: &'a str,
    log: Log,
    /// `None` for SQLite, as is `proxy`.
    server: Option<Server>,
    database: Database,
    proxy: Option<Proxy>,
    clock_is_behind: bool,
}

impl Round<'_> {
    fn start_consumer(&self, phase: Phase) -> Child {
        let mut command = Command::new(env::current_exe().expect("cannot find this executable"));
        if self.server.is_some() {
            // Only the server's clock is faked.
            command.env_remove("LD_PRELOAD");
        }
        let url = self.proxy.as_ref().map_or(self.database.url(), Proxy::url);
        let elapsed = self.log.elapsed().as_millis().to_string();
        command.args([self.engine, &self.seed.to_string(), self.log_path, url, &elapsed, phase.as_str()]);
        command.kill_on_drop(true).spawn().expect("cannot start a consumer")
    }

    async fn inject_fault(&mut self, consumer: &mut Child, random: &mut Rng) {
        // One pause in eight outlasts the five seconds that a delivery waits for a claim.
        let pause = Duration::from_millis(random.u64(..1500) + if random.u8(..8) == 0 { 5000 } else { 0 });
        match (random.u8(..12), &self.server, &self.proxy) {
            (3, Some(server), _) => self.pause(server_process(server, random.fork()).await, pause).await,
            (3..6, ..) => self.pause(consumer.id(), pause).await,
            (6..9, _, Some(proxy)) => {
                let cuts = [Cut::Before("COMMIT"), Cut::After("COMMIT"), Cut::Bytes(random.usize(..1 << 14))];
                let cut = cuts[random.usize(..cuts.len())];
                self.log.write('-', format!("cut {cut:?}"));
                proxy.cut(cut);
            }
            (9, Some(_), _) => self.crash(pause / 4, |_| {}).await,
            // PostgreSQL times lock waits by the wall clock, so its clock changes only while it is down.
            (10.., ..) if self.engine == "postgres" => self.crash(pause / 4, Self::step_clock).await,
            (10.., ..) => self.step_clock(),
            _ => {
                self.kill(consumer).await;
                *consumer = self.start_consumer(Phase::Faults);
            }
        }
    }

    async fn kill(&self, consumer: &mut Child) {
        if let Ok(Some(status)) = consumer.try_wait() {
            return self.log.write('-', format!("unexpected-exit {status}"));
        }
        self.log.write('-', format!("kill {:?}", consumer.id()));
        consumer.kill().await.expect("cannot kill the consumer");
    }

    async fn pause(&self, process: Option<u32>, duration: Duration) {
        let Some(process) = process else { return };
        self.log.write('-', format!("pause {process} {duration:?}"));
        signal("-STOP", process).await;
        sleep(duration).await;
        signal("-CONT", process).await;
    }

    async fn crash(&mut self, downtime: Duration, while_down: fn(&mut Self)) {
        let Some(mut server) = self.server.take() else { return };
        self.log.write('-', "crash");
        server.kill_server().await;
        sleep(downtime).await;
        while_down(self);
        server.restart().await;
        self.server = Some(server);
    }

    /// Toggles the database's clock between real time and 57 minutes behind. It is never ahead: PostgreSQL's signal
    /// handlers see the real time, so its timeouts would not fire.
    fn step_clock(&mut self) {
        self.clock_is_behind = !self.clock_is_behind;
        let offset = if self.clock_is_behind { "-3400" } else { "+0" };
        self.log.write('-', format!("clock {offset} s"));
        // Replace the file atomically, because faketime may read it at any moment.
        let path = env::var("FAKETIME_TIMESTAMP_FILE").expect("not running under faketime");
        let temporary = format!("{path}.new");
        fs::write(&temporary, offset).and_then(|()| fs::rename(temporary, path)).expect("cannot set the clock");
    }
}

async fn signal(signal: &str, process: u32) {
    // The process may already have exited.
    let _ = Command::new("kill").args([signal, &process.to_string()]).output().await;
}

/// Picks a server process that has a client: one of PostgreSQL's backends, or MariaDB's only process.
async fn server_process(server: &Server, mut random: Rng) -> Option<u32> {
    let filter = format!("src 127.0.0.1:{}", Url::parse(server.url()).ok()?.port()?);
    let output = Command::new("ss").args(["-Htnp", "state", "established", &filter]).output().await;
    let output = String::from_utf8(output.expect("cannot run `ss`; install iproute2").stdout).ok()?;
    let processes = output.split("pid=").skip(1).filter_map(|text| text.split(',').next()).collect::<Vec<_>>();
    random.choice(processes)?.parse().ok()
}
