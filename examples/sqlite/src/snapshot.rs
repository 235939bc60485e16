//! Snapshots, which are ordinary SQLite files, and what the members compare instead.
//!
//! Equal databases may differ in their pages, so the digest has the schema and the rows. SQLite
//! copies a database only to another file. So a snapshot passes through a scratch file, and is
//! never in memory.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use raft_driver::server::Streamed;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, OpenFlags, Result};

use crate::guard::refusal;
use crate::store::{APPLIED, FILE, OWNER, explain, load};

pub(crate) fn open_reader(directory: &Path) -> Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    Connection::open_with_flags(directory.join(FILE), flags)
}

/// A folder for one copy. A crash may have left an earlier one, with a journal that does not fit.
struct Scratch(PathBuf);

impl Scratch {
    fn new(folder: PathBuf) -> io::Result<Self> {
        if folder.try_exists()? {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir(&folder).map(|()| Scratch(folder))
    }

    fn file(&self) -> PathBuf {
        self.0.join(FILE)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next copy removes what is left.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// It is one transaction, so a crash leaves `to` as it was.
fn copy(from: &Connection, to: &mut Connection) -> Result<()> {
    match Backup::new(from, to)?.step(-1)? {
        StepResult::Done => Ok(()),
        _ => Err(refusal("another program has locked it")),
    }
}

pub(crate) fn freeze(directory: &Path) -> Streamed {
    // A transaction fixes its view with its first read.
    let view = open_reader(directory).and_then(|view| {
        view.execute_batch("BEGIN")?;
        load(&view, APPLIED).map(|_| view)
    });
    let folder = directory.join("export");
    Streamed::with_digest(
        view.map_err(explain),
        |view, out| export(view?, &Scratch::new(folder)?, out),
        |view, out| digest(&view?, out),
    )
}

fn export(view: Connection, scratch: &Scratch, out: &mut dyn Write) -> io::Result<()> {
    let write = move || {
        let mut file = Connection::open(scratch.file())?;
        file.execute_batch("PRAGMA synchronous = OFF")?;
        copy(&view, &mut file)?;
        // A backup is restored into another cluster.
        file.execute("DELETE FROM _node WHERE id = ?", [OWNER])?;
        file.execute_batch("PRAGMA journal_mode = DELETE")
    };
    write().map_err(explain)?;
    io::copy(&mut File::open(scratch.file())?, out).map(drop)
}

/// Replaces the contents of the database, so that the connections for queries stay valid.
pub(crate) fn restore(directory: &Path, snapshot: Streamed, to: &mut Connection) -> io::Result<()> {
    let scratch = Scratch::new(directory.join("import"))?;
    io::copy(
        &mut snapshot.into_reader()?,
        &mut File::create(scratch.file())?,
    )?;
    let file = Connection::open(scratch.file()).and_then(|it| load(&it, APPLIED).map(|_| it));
    let foreign = |error| io::Error::other(format!("it is not of this program: {error}"));
    copy(&file.map_err(foreign)?, to).map_err(explain)
}

/// A query for each of the clients' tables. Without an index, its rows come in the order of their
/// keys. Generated columns are left out, because computing one may fail.
const SCANS: &str = r#"
    SELECT format('SELECT %s%s FROM "%w" NOT INDEXED', iif(wr, '', '_rowid_, '), (
        SELECT group_concat(format('"%w"', c.name) ORDER BY cid) FROM pragma_table_info(t.name) AS c
    ), name)
    FROM pragma_table_list AS t
    WHERE schema = 'main' AND type = 'table' AND name NOT IN ('_node', 'sqlite_schema')
    ORDER BY name"#;

fn digest(view: &Connection, out: &mut dyn Write) -> io::Result<()> {
    write_rows(
        view,
        "SELECT name, sql FROM sqlite_schema ORDER BY 1, 2",
        out,
    )?;
    let mut scans = view.prepare(SCANS).map_err(explain)?;
    let scans = scans.query_map([], |row| row.get::<_, String>(0));
    let mut scans = scans.map_err(explain)?;
    scans.try_for_each(|sql| write_rows(view, &sql.map_err(explain)?, out))
}

/// Writes the type, the length and the bytes of each value, and a zero at the end.
fn write_rows(view: &Connection, sql: &str, out: &mut dyn Write) -> io::Result<()> {
    let mut statement = view.prepare(sql).map_err(explain)?;
    let (columns, mut rows) = (statement.column_count(), statement.raw_query());
    while let Some(row) = rows.next().map_err(explain)? {
        for column in 0..columns {
            let (kind, word, bytes): (u8, u64, &[u8]) =
                match row.get_ref(column).map_err(explain)? {
                    ValueRef::Null => (1, 0, &[]),
                    ValueRef::Integer(number) => (2, number.cast_unsigned(), &[]),
                    ValueRef::Real(real) => (3, real.to_bits(), &[]),
                    ValueRef::Text(bytes) => (4, bytes.len() as u64, bytes),
                    ValueRef::Blob(bytes) => (5, bytes.len() as u64, bytes),
                };
            [&[kind][..], &word.to_le_bytes(), bytes]
                .iter()
                .try_for_each(|it| out.write_all(it))?;
        }
    }
    out.write_all(&[0])
}
