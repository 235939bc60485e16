//! The state machine: a SQLite database with its own applied index.
//!
//! The log makes a command durable, so a batch of them is one transaction without a sync. Each
//! command is a savepoint in it. After a crash, SQLite is back at some earlier commit. The applied
//! index is in the same transactions as the data, so it tells the node what to apply again.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_driver::GroupId;
use raft_driver::files::Folder;
use raft_driver::server::{Commands, Context, StateMachine, Streamed};
use rusqlite::{Connection, Error, ErrorCode, OptionalExtension as _, Result};
use serde::{Deserialize, Serialize};

use crate::functions::{self, Inputs};
use crate::guard::Guarded;
use crate::snapshot;
use crate::statement::{Answer, Statement};

/// The file is in the node's directory, so that it is moved and wiped together with the log.
pub(crate) const FILE: &str = "state.sqlite";
/// The rows of the node's own table `_node`.
pub(crate) const APPLIED: i64 = 0;
pub(crate) const OWNER: i64 = 1;

/// The statement that each version adds to the schema. Only append to this list.
const MIGRATIONS: [&str; 2] = [
    "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)",
    "ALTER TABLE notes ADD COLUMN created TEXT",
];

/// Statements that take effect together, or not at all.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Transaction {
    pub(crate) statements: Vec<Statement>,
}

/// Only tests name another `VERSION`, to stand for an earlier release.
pub(crate) struct Store<const VERSION: u8 = { MIGRATIONS.len() as u8 }> {
    database: Guarded,
    inputs: Arc<Inputs>,
    directory: PathBuf,
    applied: u64,
    owner: Option<GroupId>,
    /// How many migrations have run. The file has it as its `user_version`.
    schema: u8,
    /// The commands that have succeeded in the open transaction.
    batch: Vec<(Vec<Statement>, Context)>,
}

pub(crate) fn load(connection: &Connection, row: i64) -> Result<Option<u64>> {
    let sql = "SELECT value FROM _node WHERE id = ?";
    let value = connection.query_one(sql, [row], |row| row.get(0).map(i64::cast_unsigned));
    value.optional()
}

pub(crate) fn store(connection: &Connection, row: i64, value: u64) -> Result<()> {
    let mut statement = connection.prepare_cached("REPLACE INTO _node VALUES (?, ?)")?;
    statement.execute([row, value.cast_signed()]).map(drop)
}

/// Names the database in an error, and keeps the kind by which the node recognises a full disk.
pub(crate) fn explain(error: Error) -> io::Error {
    let (kind, cure) = match error.sqlite_error_code() {
        Some(ErrorCode::DiskFull) => (ErrorKind::StorageFull, "; free some space"),
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
            let cure = "; move the directory aside, and the node joins again with an empty one";
            (ErrorKind::InvalidData, cure)
        }
        _ => (ErrorKind::Other, ""),
    };
    io::Error::new(kind, format!("{FILE}: {error}{cure}"))
}

impl<const VERSION: u8> Store<VERSION> {
    /// It changes no table of the clients, because the node may still have old commands to apply.
    pub(crate) fn open(directory: &Path, steps_max: u64) -> io::Result<Self> {
        // This creates a private directory, and fails if a node is running in it.
        let _locked = Folder::open(directory)?;
        let open = || {
            let connection = Connection::open(directory.join(FILE))?;
            connection.execute_batch(
                "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
                 PRAGMA journal_size_limit = 67108864; PRAGMA foreign_keys = ON;
                 CREATE TABLE IF NOT EXISTS _node (id INTEGER PRIMARY KEY, value INTEGER NOT NULL)",
            )?;
            let mut store = Store {
                inputs: functions::replace(&connection)?,
                database: Guarded::new(connection, steps_max)?,
                directory: directory.into(),
                applied: 0,
                owner: None,
                schema: 0,
                batch: Vec::new(),
            };
            store.reload().map(|()| store)
        };
        open().map_err(explain)
    }

    fn reload(&mut self) -> Result<()> {
        let connection = &self.database.connection;
        self.applied = load(connection, APPLIED)?.unwrap_or(0);
        self.owner = load(connection, OWNER)?.map(GroupId::new);
        self.schema = connection.query_one("PRAGMA user_version", [], |row| row.get(0))?;
        Ok(())
    }

    fn control(&self, sql: &str) -> Result<()> {
        let mut statement = self.database.connection.prepare_cached(sql)?;
        statement.execute([]).map(drop)
    }

    fn store_schema(&self) -> Result<()> {
        let connection = &self.database.connection;
        connection.pragma_update(None, "user_version", self.schema)
    }

    /// One transaction of SQLite, in which `commands` calls [`execute`](Self::execute).
    fn write<T>(&mut self, commands: impl FnOnce(&mut Self) -> Result<T>) -> io::Result<T> {
        let schema = self.schema;
        let written = self.control("BEGIN IMMEDIATE").and_then(|()| {
            let result = commands(self)?;
            store(&self.database.connection, APPLIED, self.applied)?;
            if self.schema != schema {
                self.store_schema()?;
            }
            self.control("COMMIT").map(|()| result)
        });
        self.batch.clear();
        written.map_err(explain)
    }

    /// Migrates at the first command of a version, which is the same on all members and at every
    /// replay. Earlier commands so meet the schema for which they were written.
    fn execute(&mut self, command: Transaction, context: &Context) -> Result<Answer> {
        let known = MIGRATIONS.iter().take(context.version.into());
        for sql in known.skip(self.schema.into()) {
            let (sql, parameters) = (sql.to_string(), Vec::new());
            // Clients can change the schema too. To stop for that would stop every member.
            if let Err(why) = self.attempt(vec![Statement { sql, parameters }], context)? {
                tracing::error!(why, "migration {} has had no effect", self.schema + 1);
            }
            self.schema += 1;
        }
        self.applied = context.index;
        self.attempt(command.statements, context)
    }

    fn attempt(&mut self, statements: Vec<Statement>, context: &Context) -> Result<Answer> {
        let answer = self.run(&statements, context)?;
        if answer.is_ok() {
            self.batch.push((statements, *context));
        } else if self.database.connection.is_autocommit() {
            // An interruption or `OR ROLLBACK` has undone the commands of other clients too.
            self.control("BEGIN IMMEDIATE")?;
            for (statements, context) in &self.batch {
                let _same_answer = self.run(statements, context)?;
            }
        }
        Ok(answer)
    }

    fn run(&self, statements: &[Statement], context: &Context) -> Result<Answer> {
        let connection = &self.database.connection;
        // This gives `changes()` and `last_insert_rowid()` the same first values on all members.
        store(connection, APPLIED, context.index)?;
        self.inputs.set(context);
        self.control("SAVEPOINT command")?;
        let answer = self.database.run(statements)?;
        if connection.is_autocommit() {
            return Ok(answer);
        }
        if answer.is_err() {
            self.control("ROLLBACK TO command")?;
        }
        self.control("RELEASE command").map(|()| answer)
    }
}

impl<const VERSION: u8> StateMachine for Store<VERSION> {
    type Command = Transaction;
    type Answer = Answer;
    type Snapshot = Streamed;
    const VERSION: u8 = VERSION;

    fn apply(&mut self, command: Transaction, context: &Context) -> Answer {
        let written = self.write(|store| store.execute(command, context));
        written.unwrap_or_else(|error| context.fail(error))
    }

    fn apply_batch(&mut self, commands: &mut Commands<'_, Self>) {
        let written = self.write(|store| {
            while let Some((command, context)) = commands.next() {
                commands.answer(store.execute(command, &context)?);
            }
            Ok(())
        });
        written.unwrap_or_else(|error| commands.fail(error));
    }

    fn freeze(&self) -> Streamed {
        snapshot::freeze(&self.directory)
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        let connection = &mut self.database.connection;
        snapshot::restore(&self.directory, snapshot, connection)?;
        self.reload().map_err(explain)
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.applied)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        store(&self.database.connection, OWNER, cluster.value()).map_err(explain)?;
        self.owner = Some(cluster);
        self.sync()
    }

    /// A commit with a sync makes all earlier ones durable too. It has to write a page for that.
    fn sync(&mut self) -> io::Result<()> {
        let set = |level| {
            self.database
                .connection
                .pragma_update(None, "synchronous", level)
        };
        let synced = set("FULL").and_then(|()| self.store_schema());
        synced.and_then(|()| set("NORMAL")).map_err(explain)
    }
}
