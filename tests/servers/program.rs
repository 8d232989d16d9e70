//! Shell scripts that set up and run each server. Test data need not survive a power failure, so fsync is off.

/// Describes how to run one kind of server.
pub(crate) struct Program {
    /// The Debian package that provides it.
    pub(crate) package: &'static str,
    /// The account that runs it when the tests run as root.
    pub(crate) account: &'static str,
    /// Its URL, without port and password.
    pub(crate) url: &'static str,
    /// Defines the functions `prepare`, `serve` (which must `exec` the server) and `ready`. Sets `stop_signal` for
    /// cleanup, and `shutdown_signal` if a clean shutdown needs a signal other than `TERM`.
    pub(crate) script: &'static str,
}

/// `tests/engines` selects other versions through `PATH`. Passwords are sent in clear text because SCRAM takes tens of
/// milliseconds in a debug build. Deadlocks are detected quickly, and autovacuum is off so tests can count dead rows.
pub(crate) const POSTGRES: Program = Program {
    package: "postgresql",
    account: "postgres",
    url: "postgres://postgres@127.0.0.1/postgres?sslmode=disable",
    script: r#"
PATH="$PATH:$(ls -rvd /usr/lib/postgresql/*/bin 2>/dev/null | paste -sd :)"
stop_signal=QUIT # KILL would leave shared memory behind.
shutdown_signal=INT # TERM would wait for every client to disconnect.
prepare() {
    if [ "$upstream" ]; then
        PGPASSWORD=$password pg_basebackup --host="$host" --port="$upstream" --username="$user" --pgdata=data \
            --write-recovery-conf --checkpoint=fast --no-sync
        return
    fi
    echo "$password" >password
    initdb --pgdata=data --username=postgres --auth=password --pwfile=password --encoding=UTF8 --locale=C --no-sync
    # Optional SQL for the template that every new database copies.
    [ -z "$IDEMPOTENT_TEST_TEMPLATE" ] || echo "$IDEMPOTENT_TEST_TEMPLATE" | postgres --single -j -D data \
        -c exit_on_error=on template1
}
serve() {
    exec postgres -D data -p "$port" -c listen_addresses=127.0.0.1 -c unix_socket_directories= \
        -c max_connections=300 -c fsync=off -c autovacuum=off -c deadlock_timeout=100ms -c log_line_prefix='%m [%p] %d ' \
        $options
}
ready() { pg_isready --host=127.0.0.1 --port="$port"; }
"#,
};

/// `tests/engines` runs MySQL under the same program names, so the options must work on both.
pub(crate) const MARIADB: Program = Program {
    package: "mariadb-server",
    account: "mysql",
    url: "mysql://tests@127.0.0.1/mysql?ssl-mode=disabled",
    script: r#"
PATH="$PATH:/usr/sbin"
stop_signal=KILL
prepare() {
    cat >account.sql <<END
CREATE USER IF NOT EXISTS tests@'127.0.0.1' IDENTIFIED BY '$password';
GRANT ALL ON *.* TO tests@'127.0.0.1' WITH GRANT OPTION;
END
    mariadb-install-db --no-defaults --datadir="$PWD/data" --skip-test-db --debug-no-sync
}
serve() {
    exec mariadbd --no-defaults --datadir="$PWD/data" --init-file="$PWD/account.sql" --socket="$PWD/socket" \
        --port="$port" --bind-address=127.0.0.1 --skip-name-resolve --max-connections=300 --loose-debug-no-sync \
        $options
}
ready() { mariadb-admin --no-defaults --protocol=tcp --host=127.0.0.1 --port="$port" ping; }
"#,
};

/// Uses the upstream database's URL with a different port. Round robin moves a client to another server connection for
/// each transaction, which exposes any reliance on session state.
pub(crate) const PGBOUNCER: Program = Program {
    package: "pgbouncer",
    account: "postgres",
    url: "",
    script: r#"
PATH="$PATH:/usr/sbin"
stop_signal=KILL
prepare() { echo "\"$user\" \"$password\"" >accounts; }
serve() {
    cat >pgbouncer.ini <<END
[databases]
* = host=$host port=${upstream:-5432}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = $port
unix_socket_dir =
auth_type = md5
auth_file = accounts
admin_users = $user
pool_mode = transaction
server_round_robin = 1
max_client_conn = 300
ignore_startup_parameters = extra_float_digits
$options
END
    exec pgbouncer pgbouncer.ini
}
ready() { pg_isready --host=127.0.0.1 --port="$port"; }
"#,
};

/// Erlang distribution is off, because its `epmd` daemon would listen on every interface and outlive the test. Once a
/// minute, the broker runs another `erl` to bring `epmd` back, so those flags are in `ERL_FLAGS`, which that one inherits.
///
/// Debian's `rabbitmq-server` wrapper logs to `/var/log`, so this runs the wrapped script.
/// `IDEMPOTENT_TEST_RABBITMQ_SERVER` selects another one, and `IDEMPOTENT_TEST_RABBITMQ_CONFIG` adds settings, such as
/// `default_queue_type = quorum`.
pub(crate) const RABBITMQ: Program = Program {
    package: "rabbitmq-server",
    account: "rabbitmq",
    url: "amqp://tests@127.0.0.1/%2f",
    script: r#"
stop_signal=KILL
prepare() {
    echo '{lookup, [file]}.' >inetrc # No DNS lookups.
    touch flags
}
serve() {
    cat >rabbitmq.conf <<END
listeners.tcp.1 = 127.0.0.1:$port
default_user = $user
default_pass = $password
log.console = true
log.file = false
$IDEMPOTENT_TEST_RABBITMQ_CONFIG
END
    export HOME="$PWD" ERL_INETRC="$PWD/inetrc" RABBITMQ_ALLOW_INPUT=1 RABBITMQ_NODENAME=tests@localhost
    export RABBITMQ_CONFIG_FILE="$PWD/rabbitmq.conf" RABBITMQ_CONF_ENV_FILE=/dev/null
    export RABBITMQ_ENABLED_PLUGINS_FILE="$PWD/plugins" RABBITMQ_MNESIA_BASE="$PWD" RABBITMQ_LOG_BASE="$PWD"
    export RABBITMQ_SCHEDULER_BIND_TYPE=u # Otherwise every broker is pinned to the first core.
    export ERL_FLAGS="-start_epmd false -dist_listen false -erl_epmd_port 1"
    export RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="+S 1 -noinput -sname tests@localhost -args_file $PWD/flags"
    exec "${IDEMPOTENT_TEST_RABBITMQ_SERVER:-/usr/lib/rabbitmq/bin/rabbitmq-server}"
}
# The port opens before the broker has finished starting. The log has this line once for each start.
starts=0
ready() { [ "$(grep -c 'Server startup complete' log)" -gt "$starts" ] && starts=$((starts + 1)); }
"#,
};

/// Requires no password, because the client does not read one from the URL.
pub(crate) const NATS: Program = Program {
    package: "nats-server",
    account: "nats",
    url: "nats://tests@127.0.0.1",
    script: r#"
PATH="$PATH:/usr/sbin"
stop_signal=KILL
prepare() { mkdir data; }
serve() { exec nats-server --addr=127.0.0.1 --port="$port" --jetstream --store_dir=data; }
ready() { grep -qi ":$(printf %04x "$port") 00000000:0000 0A" /proc/net/tcp; }
"#,
};

/// Moto emulates AWS and keeps its data in memory. Debian does not package it, so unless it is on `PATH`, `pip`
/// installs it for each server.
pub(crate) const MOTO: Program = Program {
    package: "python3-venv",
    account: "daemon",
    url: "http://127.0.0.1",
    script: r#"
stop_signal=KILL
prepare() {
    command -v moto_server && return
    export HOME="$PWD"
    /usr/bin/python3 -m venv moto && PATH="$PWD/moto/bin:$PATH" && pip install --no-cache-dir moto flask flask-cors
}
serve() { exec moto_server --host=127.0.0.1 --port="$port"; }
ready() { grep -qi ":$(printf %04x "$port") 00000000:0000 0A" /proc/net/tcp; }
"#,
};

pub(crate) const REDIS: Program = Program {
    package: "redis-server",
    account: "redis",
    url: "redis://127.0.0.1",
    script: r#"
stop_signal=KILL
prepare() { :; }
serve() { exec redis-server --bind 127.0.0.1 --port "$port" --appendonly yes; }
ready() { redis-cli -p "$port" ping; }
"#,
};

/// One node that is both broker and controller. `IDEMPOTENT_TEST_KAFKA` is the folder of its jars, which
/// `tests/engines` downloads, and the options are the controller's port. A group forms without the usual delay, and the
/// log cleaner looks for work often. The JVM is tuned to start quickly.
pub(crate) const KAFKA: Program = Program {
    package: "default-jre-headless",
    account: "daemon",
    url: "kafka://127.0.0.1",
    script: r#"
stop_signal=KILL
java="java -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Djava.net.preferIPv4Stack=true"
export CLASSPATH="$IDEMPOTENT_TEST_KAFKA/*"
configure() {
    cat >server.properties <<END
node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://127.0.0.1:$1,CONTROLLER://127.0.0.1:$options
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$options
log.dirs=$PWD/data
auto.create.topics.enable=false
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=2000000
END
}
prepare() {
    configure 0 # Formatting opens no port.
    $java kafka.tools.StorageTool format --config server.properties --cluster-id tests
}
serve() {
    configure "$port"
    exec $java -Djava.io.tmpdir="$PWD" kafka.Kafka server.properties
}
ready() { grep -qi ":$(printf %04x "$port") 00000000:0000 0A" /proc/net/tcp; }
"#,
};
