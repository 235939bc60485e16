//! Runs the statements of clients, so that none can harm the node or make members differ.
//!
//! A statement that fails for a reason of its own fails on every member, so that is its *answer*.
//! A failure of the disk is local to one member, so it is an error, and stops that node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::{Batch, Connection, Error, ErrorCode, Result, StatementStatus, params_from_iter};

use crate::statement::{Answer, Rows, Statement, from_json, to_json};

/// The most steps of SQLite's virtual machine for one transaction or query. A limit in time would
/// differ between members. It decides answers, so it changes only with `Context::version`.
pub(crate) const STEPS_MAX: u64 = 100_000_000;
/// The limit for one value or row, and for all results of a transaction or a query.
pub(crate) const BYTES_MAX: i32 = 4 << 20;
const STEPS_PER_TICK: u16 = 1000;

/// What SQLite's callbacks have seen of a client's statements.
#[derive(Default)]
struct Watch {
    /// The node's own statements are not restricted.
    is_active: bool,
    ticks: u64,
    has_changed_table: bool,
    /// After the largest rowid, SQLite chooses further ones at random.
    has_largest_rowid: bool,
}

/// What a transaction has used up.
#[derive(Default)]
struct Usage {
    steps: u64,
    bytes: usize,
}

pub(crate) struct Guarded {
    pub(crate) connection: Connection,
    watch: Arc<Mutex<Watch>>,
    steps_max: u64,
}

fn lock(watch: &Mutex<Watch>) -> MutexGuard<'_, Watch> {
    watch.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An error that becomes the statement's answer.
pub(crate) fn refusal(why: impl Into<String>) -> Error {
    Error::UserFunctionError(why.into().into())
}

/// Allows only what stays within the clients' tables of this database, and within one statement.
fn authorize(watch: &mut Watch, context: AuthContext<'_>) -> Authorization {
    use AuthAction::*;
    let is_open = |table: &str| {
        let closed = ["_node", "dbstat"];
        !closed.iter().any(|name| table.eq_ignore_ascii_case(name))
    };
    watch.has_changed_table |= matches!(context.action, CreateTable { .. } | AlterTable { .. });
    let is_allowed = match context.action {
        // Members may keep a table in different pages.
        Read {
            table_name: "sqlite_master",
            column_name: "rootpage",
        } => {
            return Authorization::Ignore;
        }
        // SQLite reports an `AUTOINCREMENT` that has run out as a full disk, which stops the node.
        CreateTable {
            table_name: "sqlite_sequence",
        } => false,
        Insert { table_name } => is_open(table_name) && context.database_name != Some("temp"),
        Read { table_name, .. }
        | Update { table_name, .. }
        | Delete { table_name }
        | CreateTable { table_name }
        | AlterTable { table_name, .. }
        | DropTable { table_name }
        | CreateIndex { table_name, .. }
        | DropIndex { table_name, .. }
        | CreateTrigger { table_name, .. }
        | DropTrigger { table_name, .. } => is_open(table_name),
        Select | Recursive | Reindex { .. } | CreateView { .. } | DropView { .. } => true,
        // These give and take addresses in memory.
        Function { function_name } => !function_name.starts_with("fts"),
        Pragma {
            pragma_name: "table_info" | "index_list" | "foreign_key_list",
            ..
        } => true,
        // `ALTER TABLE` checks the existing rows with it.
        Pragma { pragma_name, .. } => pragma_name == "quick_check" && watch.has_changed_table,
        _ => false,
    };
    if is_allowed {
        Authorization::Allow
    } else {
        Authorization::Deny
    }
}

impl Guarded {
    pub(crate) fn new(mut connection: Connection, steps_max: u64) -> Result<Self> {
        let watch = Arc::<Mutex<Watch>>::default();
        let [for_authorizer, for_progress, for_updates] = [(); 3].map(|()| Arc::clone(&watch));
        connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, BYTES_MAX)?;
        connection.authorizer(Some(move |context: AuthContext<'_>| {
            match &mut *lock(&for_authorizer) {
                watch if watch.is_active => authorize(watch, context),
                _ => Authorization::Allow,
            }
        }))?;

        // These ticks also count work that differs between members, such as loading the schema. So
        // they interrupt a statement only well after its own count has decided its answer.
        let ticks_max = (steps_max + steps_max / 4) / u64::from(STEPS_PER_TICK);
        let tick = move || {
            let mut watch = lock(&for_progress);
            watch.ticks += 1;
            watch.is_active && watch.ticks > ticks_max
        };
        connection.progress_handler(STEPS_PER_TICK.into(), Some(tick))?;
        connection.update_hook(Some(move |_, _: &str, _: &str, rowid| {
            if rowid == i64::MAX {
                lock(&for_updates).has_largest_rowid = true;
            }
        }))?;
        Ok(Guarded {
            connection,
            watch,
            steps_max,
        })
    }

    /// Runs statements until one fails. The caller undoes their effects then.
    pub(crate) fn run(&self, statements: &[Statement]) -> Result<Answer> {
        *lock(&self.watch) = Watch {
            is_active: true,
            ..Watch::default()
        };
        let mut usage = Usage::default();
        let results = statements.iter().map(|it| self.run_one(it, &mut usage));
        let results = results.collect::<Result<Vec<Rows>>>();
        let watch = std::mem::take(&mut *lock(&self.watch));
        if watch.has_largest_rowid {
            return Ok(Err(format!("a rowid must be below {}", i64::MAX)));
        }
        if usage.steps > self.steps_max {
            let why = format!("it takes more than {} steps; split it", self.steps_max);
            return Ok(Err(why));
        }
        if results.is_ok() && watch.has_changed_table && self.refers_to_node()? {
            return Ok(Err("a foreign key cannot refer to `_node`".into()));
        }
        results.map_or_else(|error| answer_of(error).map(Err), |all| Ok(Ok(all)))
    }

    /// Such a key would make the node's own statements fail, or run the triggers of clients.
    fn refers_to_node(&self) -> Result<bool> {
        let sql = "SELECT 1 FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS k
                   WHERE s.type = 'table' AND k.\"table\" = '_node' COLLATE NOCASE";
        self.connection.prepare(sql)?.exists([])
    }

    fn run_one(&self, statement: &Statement, usage: &mut Usage) -> Result<Rows> {
        let parameters = statement.parameters.iter().map(from_json);
        let parameters = parameters.collect::<Option<Vec<_>>>();
        let why = "a parameter is null, a boolean, a text or a number of 64 bits";
        let parameters = parameters.ok_or_else(|| refusal(why))?;

        // A cached statement would skip the authorizer, and count steps for being prepared again.
        // `Connection::prepare` would recurse through all statements of a long text.
        let mut all = Batch::new(&self.connection, &statement.sql);
        let (Some(mut prepared), None) = (all.next()?, all.next()?) else {
            return Err(refusal("`sql` must have exactly one statement"));
        };
        let says = |word| statement.sql.to_ascii_lowercase().contains(word);
        if lock(&self.watch).has_changed_table && says("initially") && says("deferred") {
            let why = "a deferred constraint would fail the transactions of other clients too";
            return Err(refusal(why));
        }
        match self.connection.is_readonly("main")? {
            true if !prepared.readonly() => {
                return Err(refusal("a query cannot write; use /execute"));
            }
            false if prepared.is_explain() > 0 => return Err(refusal("send EXPLAIN to /query")),
            _ => {}
        }

        let changes_before = self.connection.total_changes();
        let columns = Vec::from_iter(prepared.column_names().map(String::from));
        let rows = prepared.query_and_then(params_from_iter(parameters), |row| {
            let values = (0..columns.len()).map(|column| row.get_ref(column));
            let values = values.collect::<Result<Vec<_>>>()?;
            let len = |value| rusqlite::types::ValueRef::as_bytes(value).map_or(0, <[u8]>::len);
            usage.bytes += values.iter().map(|value| 8 + len(value)).sum::<usize>();
            if usage.bytes > BYTES_MAX as usize {
                return Err(refusal("the results exceed 4 MiB; use LIMIT"));
            }
            Ok(values.into_iter().map(to_json).collect())
        });
        let rows = rows.and_then(Iterator::collect);
        usage.steps += u64::from(prepared.get_status(StatementStatus::VmStep).cast_unsigned());
        if usage.steps > self.steps_max {
            return Err(refusal("it has too many steps"));
        }
        let changes = self.connection.total_changes() - changes_before;
        Ok(Rows {
            columns,
            rows: rows?,
            changes,
        })
    }
}

/// The text of an error that every member gets for the same statement. Any other is passed on.
fn answer_of(error: Error) -> Result<String> {
    use ErrorCode::*;
    match error.sqlite_error_code() {
        Some(AuthorizationForStatementDenied) => Ok(format!(
            "{error}; a statement may use only the clients' tables, indexes, views and triggers, and \
             no AUTOINCREMENT; use /transaction in place of BEGIN"
        )),
        None | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig) => Ok(error.to_string()),
        Some(ParameterOutOfRange | OperationInterrupted) => Ok(error.to_string()),
        Some(_) => Err(error),
    }
}
