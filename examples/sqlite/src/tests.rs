//! The state machine alone, and in simulated clusters beside a plain connection.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use raft_driver::server::{Context, Frozen as _, Settings, StateMachine};
use raft_driver::testing::check_state_by;
use rusqlite::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::queries::Readers;
use crate::statement::{Answer, Statement, to_json};
use crate::store::{Store, Transaction};

const STEPS: u64 = 20_000;
const SECOND: Duration = Duration::from_secs(1);
const RUNAWAY: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) INSERT INTO t SELECT max(i), 0 FROM n";

fn statement(sql: &str) -> Statement {
    let (sql, parameters) = (sql.into(), Vec::new());
    Statement { sql, parameters }
}

fn transaction(all: &[&str]) -> Transaction {
    let statements = all.iter().copied().map(statement).collect();
    Transaction { statements }
}

fn rows(answer: Answer) -> Value {
    json!(answer.unwrap().pop().unwrap().rows)
}

/// A store with the table `t`, whose commands come one day after the epoch.
struct Alone {
    store: Store,
    directory: TempDir,
}

impl Alone {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path(), STEPS).unwrap();
        let mut alone = Alone { store, directory };
        alone
            .run(&["CREATE TABLE t (k INTEGER PRIMARY KEY, v)"])
            .unwrap();
        alone
    }

    fn run(&mut self, all: &[&str]) -> Answer {
        let index = self.store.applied_index().unwrap() + 1;
        self.store
            .apply(transaction(all), &Context::new(index, 86_400 * SECOND))
    }
}

#[test]
fn a_statement_reaches_no_other_file_no_table_of_the_node_and_no_other_command() {
    let mut alone = Alone::new();
    let other = alone.directory.path().join("other");
    for sql in [
        &format!("ATTACH '{}' AS other", other.display()),
        &format!("VACUUM INTO '{}'", other.display()),
        "SELECT load_extension('other')",
        "COMMIT",
        "ROLLBACK",
        "RELEASE command",
        "SELECT 1; COMMIT",
        "PRAGMA user_version = 9",
        "SELECT * FROM pragma_database_list",
        "SELECT count(*) FROM _NODE",
        "SELECT * FROM dbstat",
        "INSERT INTO t SELECT * FROM _node",
        "DELETE FROM _node",
        "DROP TABLE _node",
        "ALTER TABLE _node RENAME TO mine",
        "CREATE TRIGGER x AFTER INSERT ON _node BEGIN SELECT 1; END",
        "CREATE TABLE child (x REFERENCES _node (value))",
        "CREATE TABLE child (x REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
        "CREATE TEMP TABLE x (y)",
        "CREATE TABLE temp.x (y)",
        "CREATE TRIGGER temp.x AFTER INSERT ON main.t BEGIN SELECT 1; END",
        "CREATE VIRTUAL TABLE x USING fts5 (y)",
        "ANALYZE",
        "INSERT INTO t VALUES (9223372036854775807, 0), (NULL, 0)",
        "CREATE TABLE a (k INTEGER PRIMARY KEY AUTOINCREMENT)",
        "CREATE TABLE a (k CHECK (timediff(k) > 0))",
        "ALTER TABLE t ADD COLUMN x AS (0) REFERENCES _node (id) ON DELETE CASCADE",
        "SELECT fts3_tokenizer('simple')",
        "EXPLAIN SELECT 1",
        &"SELECT 1;".repeat(60_000),
        "SELECT total_changes()",
        "SELECT sqlite_version()",
        "SELECT datetime('now', 'LocalTime')",
        "SELECT unixepoch('subsec')",
        "SELECT randomblob(1e9)",
        "SELECT zeroblob(1000000000)",
        "SELECT ?",
        "",
        RUNAWAY,
    ] {
        let answer = alone.run(&["INSERT INTO t VALUES (1, 1)", sql]);
        assert!(answer.is_err(), "{sql}: {answer:?}");
        assert_eq!(rows(alone.run(&["SELECT count(*) FROM t"])), json!([[0]]));
    }
    assert!(!other.exists());
}

#[test]
fn ordinary_changes_of_the_schema_are_allowed() {
    let answer = Alone::new().run(&[
        "CREATE TABLE s (k INTEGER PRIMARY KEY, v TEXT REFERENCES t) STRICT",
        "INSERT INTO s DEFAULT VALUES",
        "ALTER TABLE s ADD COLUMN w INTEGER CHECK (w > 0)",
        "CREATE INDEX i ON s (v)",
        "CREATE VIEW w AS SELECT * FROM s",
        "CREATE TRIGGER g AFTER INSERT ON s BEGIN DELETE FROM t; END",
        "ALTER TABLE s RENAME TO r",
        "ALTER TABLE r DROP COLUMN w",
        "SELECT randomblob(4.0) FROM pragma_table_info('r')",
        "DROP VIEW w",
        "DROP TABLE r",
        "SELECT name, rootpage FROM sqlite_schema WHERE name = 't'",
    ]);
    assert_eq!(rows(answer), json!([["t", null]]));
}

#[test]
fn the_time_and_random_numbers_come_from_the_context() {
    let sql =
        "SELECT current_timestamp, date(), strftime('%s'), unixepoch(x'4e6f7700ff', '+1 hour')";
    let expected = json!([["1970-01-02 00:00:00", "1970-01-02", "86400", 90_000]]);
    assert_eq!(rows(Alone::new().run(&[sql])), expected);

    let draw = |alone: &mut Alone| rows(alone.run(&["SELECT random(), random(), randomblob(9)"]));
    let (mut one, mut other) = (Alone::new(), Alone::new());
    let first = draw(&mut one);
    assert_eq!(first, draw(&mut other));
    assert_ne!(first[0][0], first[0][1]);
    assert_ne!(first, draw(&mut one));
}

#[test]
fn a_query_sees_the_commands_and_cannot_write() {
    let mut alone = Alone::new();
    alone
        .run(&["INSERT INTO t VALUES (1, x'00ff'), (2, 9e999)"])
        .unwrap();
    let readers = Readers::new(alone.directory.path());
    let query = |sql: &str| readers.query(statement(sql)).unwrap();
    let other = alone.directory.path().join("other");
    let vacuum = format!("VACUUM INTO '{}'", other.display());
    for sql in [
        "DELETE FROM t RETURNING k",
        "BEGIN",
        "SELECT * FROM _node",
        &vacuum,
    ] {
        assert!(query(sql).is_err(), "{sql}");
    }
    assert!(!other.exists());
    let expected = json!([[{"hex": "00ff"}], [{"real": "inf"}]]);
    assert_eq!(rows(query("SELECT v FROM t")), expected);
}

#[test]
fn a_snapshot_is_an_ordinary_file_without_the_owner_and_later_commands() {
    let mut alone = Alone::new();
    alone.store.set_owner(raft_driver::GroupId::new(7)).unwrap();
    alone.run(&["INSERT INTO t VALUES (1, 1)"]).unwrap();
    let frozen = alone.store.freeze();
    alone.run(&["INSERT INTO t VALUES (2, 2)"]).unwrap();
    let path = alone.directory.path().join("copy");
    frozen
        .write(&mut std::fs::File::create(&path).unwrap())
        .unwrap();
    let copy = Connection::open(path).unwrap();
    assert_eq!(plain(&copy, "SELECT * FROM t"), Ok(json!([[1, 1]])));
    assert_eq!(plain(&copy, "SELECT * FROM _node"), Ok(json!([[0, 2]])));
}

#[test]
fn a_member_with_another_row_is_outvoted() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = raft_driver::testing::Cluster::new(3, open::<1>(root.path()));
    let insert = cluster
        .handle(3)
        .execute(&transaction(&["INSERT INTO notes VALUES (1, 'a')"]));
    cluster.block_on(insert).unwrap().unwrap();
    let intruder = Connection::open(root.path().join("3/state.sqlite")).unwrap();
    intruder.execute("UPDATE notes SET text = 'b'", []).unwrap();
    cluster.block_on(cluster.handle(1).verify()).unwrap();
    cluster.run_for(SECOND);
    assert_eq!(cluster.running(), [1, 2]);
}

#[test]
fn batches_and_snapshots_agree_with_single_commands() {
    let commands = [
        &["CREATE TABLE t (k INTEGER PRIMARY KEY, v DEFAULT current_timestamp)"][..],
        &["INSERT INTO t (k) VALUES (1)"],
        &["INSERT INTO t VALUES (2, random()) RETURNING v"],
        &["INSERT OR ROLLBACK INTO t VALUES (1, 0)"],
        &[
            "CREATE TABLE \"a\"\"b\" (k PRIMARY KEY) WITHOUT ROWID",
            "CREATE TABLE j AS SELECT 'oops' AS v",
            "ALTER TABLE j ADD COLUMN g AS (v ->> '$.a')",
        ],
        &["SELECT last_insert_rowid(), changes()"],
        &["INSERT INTO notes (text) VALUES (hex(randomblob(4)))"],
        &[RUNAWAY],
        &["INSERT OR FAIL INTO t VALUES (3, 0), (1, 0)"],
        &["DELETE FROM t WHERE k = 2", "INSERT INTO t VALUES (1, 0)"],
    ];
    let (root, count) = (tempfile::tempdir().unwrap(), Cell::new(0));
    let make = || {
        let directory = root.path().join(count.replace(count.get() + 1).to_string());
        <Store>::open(&directory, STEPS).unwrap()
    };
    // The check compares the digests, which have all rows.
    check_state_by(make, &commands.map(transaction), |_| ()).unwrap();
}

fn plain(connection: &Connection, sql: &str) -> rusqlite::Result<Value> {
    let mut statement = connection.prepare(sql)?;
    let columns = statement.column_count();
    let rows = statement.query_map([], |row| {
        Ok(Value::from_iter(
            (0..columns).map(|at| to_json(row.get_ref_unwrap(at))),
        ))
    });
    rows?.collect()
}

/// Random transactions, and a plain connection that knows their answers.
struct Model {
    connection: Connection,
    random: u64,
}

impl Model {
    fn draw(&mut self, below: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) % below
    }

    fn next(&mut self) -> (Transaction, Option<Value>) {
        let all = Vec::from_iter((0..=self.draw(3)).map(|_| {
            let (key, value) = (self.draw(20), self.draw(20));
            match self.draw(7) {
                0 => format!("INSERT INTO t VALUES ({key}, {value})"),
                1 => format!("INSERT OR ROLLBACK INTO t VALUES ({key}, {value})"),
                2 => format!("REPLACE INTO t VALUES ({key}, {value})"),
                3 => format!("UPDATE t SET v = v + {value} WHERE k < {key} RETURNING k, v"),
                4 => format!("DELETE FROM t WHERE v % 7 = {value} RETURNING k"),
                5 => format!("CREATE INDEX i{key} ON t (v)"),
                _ => "SELECT * FROM t ORDER BY k".into(),
            }
        }));
        let all = Vec::from_iter(all.iter().map(String::as_str));
        (transaction(&all), self.run(&all))
    }

    fn run(&mut self, all: &[&str]) -> Option<Value> {
        let transaction = self.connection.transaction().unwrap();
        let results = all.iter().map(|sql| plain(&transaction, sql).ok());
        let results = results.collect::<Option<Value>>()?;
        transaction.commit().unwrap();
        Some(results)
    }
}

fn open<const VERSION: u8>(root: &Path) -> impl Fn(u64) -> Store<VERSION> + use<VERSION> {
    let root = root.to_owned();
    move |id| Store::open(&root.join(id.to_string()), STEPS).unwrap()
}

macro_rules! cluster_test {
    ($name:ident, $driver:ident) => {
        #[test]
        fn $name() {
            use $driver::testing::Cluster;
            /// Sends transactions together, so that they share batches. Without faults they keep
            /// their order.
            fn work<const V: u8>(
                cluster: &mut Cluster<impl StateMachine>,
                id: u64,
                model: &mut Model,
            ) {
                cluster.run_for(3 * SECOND);
                let node = cluster.handle_as::<Store<V>>(id);
                let calls = Vec::from_iter((0..30).map(|_| {
                    let (command, expected) = model.next();
                    (node.execute(&command), command, expected)
                }));
                for (call, command, expected) in calls {
                    let answer = cluster.block_on(call).unwrap().ok();
                    let found = answer.map(|all| all.into_iter().map(|it| it.rows).collect());
                    assert_eq!(found, expected, "{command:?}");
                }
            }

            let root = tempfile::tempdir().unwrap();
            let connection = Connection::open_in_memory().unwrap();
            let model = &mut Model {
                connection,
                random: 1,
            };
            let mut cluster = Cluster::new(3, open::<1>(root.path()));
            let create = ["CREATE TABLE t (k INTEGER PRIMARY KEY, v CHECK (v < 60))"];
            model.run(&create).unwrap();
            let note = |cluster: &mut Cluster<Store<1>>, sql| {
                let call = cluster.handle(1).execute(&transaction(&[sql]));
                cluster.block_on(call).unwrap().unwrap();
            };
            note(&mut cluster, create[0]);
            for id in 1..=3 {
                cluster.kill(id);
                work::<1>(&mut cluster, id % 3 + 1, model);
                cluster.restart(id);
            }
            cluster.join(4);
            cluster
                .block_on(cluster.handle(1).add(4, "node-4"))
                .unwrap();
            work::<1>(&mut cluster, 4, model);

            // Member 3 misses a command that fits only the old schema, until it has the new
            // program.
            cluster.kill(3);
            note(&mut cluster, "INSERT INTO notes VALUES (1, 'old')");
            for id in [3, 1, 2, 4] {
                cluster.restart_as(id, open::<2>(root.path()));
                work::<2>(&mut cluster, id, model);
            }
            let node = cluster.handle_as::<Store<2>>(3);
            let notes = node.execute(&transaction(&["SELECT * FROM notes"]));
            assert_eq!(
                rows(cluster.block_on(notes).unwrap()),
                json!([[1, "old", null]])
            );
            assert!(cluster.block_on(node.verify()).unwrap().is_unanimous());
            let backup = root.path().join("backup");
            cluster.block_on(node.backup(&backup)).unwrap();
            assert!(cluster.try_restart_as(4, open::<1>(root.path())).is_err());

            let mut drill = Cluster::unstarted(1, Settings::new(), 0, open::<2>(root.path()));
            let (members, start) = ([(1, "node-1".into())], (Some(&*backup), None));
            let state = open::<2>(root.path())(9);
            let _node = drill
                .start(1, &Settings::new(), &members, start, state)
                .unwrap();
            drill.run_for(3 * SECOND);
            work::<2>(&mut drill, 1, model);
        }
    };
}

cluster_test!(a_raft_cluster_answers_like_a_plain_connection, raft_driver);
cluster_test!(
    a_paxos_cluster_answers_like_a_plain_connection,
    paxos_driver
);
