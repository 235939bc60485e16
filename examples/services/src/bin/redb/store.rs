//! A state machine in redb, with its own applied index.
//!
//! The Raft log makes a command durable, so a batch of them is one transaction without a sync.
//! After a crash redb is back at its last durable commit. The applied index is in the same
//! transactions as the data, so it tells the node which commands to apply again.

use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_driver::GroupId;
use raft_driver::server::{Commands, Context, StateMachine, Streamed};
use redb::{
    Database, Durability, Error, ReadOnlyTable, ReadableDatabase as _, ReadableTable as _,
    ReadableTableMetadata as _, Table, TableDefinition, WriteTransaction,
};
use serde::{Deserialize, Serialize};

use crate::file::{self, Result};

const VALUES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("values");
const APPLIED: TableDefinition<'_, (), u64> = TableDefinition::new("applied");
const OWNER: TableDefinition<'_, (), u64> = TableDefinition::new("owner");

/// The values at one moment. Later commands do not change it.
pub(crate) type View = ReadOnlyTable<&'static str, &'static [u8]>;

type Values<'a> = Table<'a, &'static str, &'static [u8]>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Put { key: String, value: Bytes },
    Delete { key: String },
}

impl Command {
    /// Says whether the key existed.
    fn run(self, values: &mut Values<'_>) -> Result<bool> {
        Ok(match self {
            Command::Put { key, value } => values.insert(key.as_str(), &value[..])?.is_some(),
            Command::Delete { key } => values.remove(key.as_str())?.is_some(),
        })
    }
}

pub(crate) struct Store {
    database: Database,
    path: PathBuf,
    applied: u64,
    owner: Option<GroupId>,
    _lock: std::fs::File,
}

impl Store {
    /// The file is in the node's directory, so that it is copied and wiped together with the log.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let path = directory.join("state.redb");
        let open = || {
            let (database, _lock) = file::open(&path)?;
            let transaction = begin_durable(&database)?;
            // A later release may rename this table, so only a new file gets it.
            if transaction.list_tables()?.next().is_none() {
                transaction.open_table(VALUES)?;
            }
            let number = |table: TableDefinition<'_, (), u64>| -> Result<_> {
                Ok(transaction.open_table(table)?.get(())?.map(|it| it.value()))
            };
            let (applied, owner) = (number(APPLIED)?, number(OWNER)?);
            transaction.commit()?;
            Ok(Store {
                database,
                path: path.clone(),
                applied: applied.unwrap_or(0),
                owner: owner.map(GroupId::new),
                _lock,
            })
        };
        open().map_err(|error| file::explain(&path, error))
    }

    pub(crate) fn view(&self) -> Result<View> {
        Ok(self.database.begin_read()?.open_table(VALUES)?)
    }

    /// One transaction. `change` returns the index of its last command, and its result.
    fn write<T>(&mut self, change: impl FnOnce(&mut Values<'_>) -> Result<(u64, T)>) -> Result<T> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let (index, result) = change(&mut transaction.open_table(VALUES)?)?;
        self.commit(transaction, index).map(|()| result)
    }

    fn commit(&mut self, transaction: WriteTransaction, index: u64) -> Result<()> {
        transaction.open_table(APPLIED)?.insert((), index)?;
        transaction.commit()?;
        self.applied = index;
        Ok(())
    }

    /// It is one transaction, so a crash or an error leaves the old state whole.
    fn import(&mut self, from: &mut dyn Read) -> Result<()> {
        let (applied, count) = (read_number(from)?, read_number(from)?);
        let transaction = begin_durable(&self.database)?;
        transaction.delete_table(VALUES)?;
        let mut values = transaction.open_table(VALUES)?;
        for _ in 0..count {
            let key = String::from_utf8(read_bytes(from)?).map_err(io::Error::other)?;
            values.insert(key.as_str(), &read_bytes(from)?[..])?;
        }
        drop(values);
        self.commit(transaction, applied)
    }
}

impl StateMachine for Store {
    type Command = Command;
    /// Whether the key existed.
    type Answer = bool;
    type Snapshot = Streamed;

    fn apply(&mut self, command: Command, context: &Context) -> bool {
        let written = self.write(|values| Ok((context.index, command.run(values)?)));
        written.unwrap_or_else(|error| context.fail(file::explain(&self.path, error)))
    }

    fn apply_batch(&mut self, commands: &mut Commands<'_, Self>) {
        let written = self.write(|values| {
            let mut last = 0;
            while let Some((command, context)) = commands.next() {
                commands.answer(command.run(values)?);
                last = context.index;
            }
            Ok((last, ()))
        });
        // A failure is no answer: the other members have applied the commands. So the node stops.
        written.unwrap_or_else(|error| commands.fail(file::explain(&self.path, error)));
    }

    fn freeze(&self) -> Streamed {
        let (view, applied, path) = (self.view(), self.applied, self.path.clone());
        Streamed::canonical(move |out| {
            let exported = view.and_then(|view| export(&view, applied, out));
            exported.map_err(|error| match error {
                // Only `out` is written, and the node has to see that its disk is full.
                Error::Io(error) if error.kind() == ErrorKind::StorageFull => error,
                error => file::explain(&path, error),
            })
        })
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        let imported = self.import(&mut snapshot.into_reader()?);
        imported.map_err(|error| file::explain(&self.path, error))
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.applied)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    /// With this, the node refuses the file of another cluster. Snapshots leave the table out.
    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        let stored = begin_durable(&self.database).and_then(|transaction| {
            transaction.open_table(OWNER)?.insert((), cluster.value())?;
            Ok(transaction.commit()?)
        });
        stored.map_err(|error| file::explain(&self.path, error))?;
        self.owner = Some(cluster);
        Ok(())
    }

    /// A durable commit, even an empty one, makes all earlier commits durable.
    fn sync(&mut self) -> io::Result<()> {
        let synced = begin_durable(&self.database).and_then(|it| Ok(it.commit()?));
        synced.map_err(|error| file::explain(&self.path, error))
    }
}

/// With one phase, redb takes damage to its last commit for a torn write, and silently goes back
/// to the commit before. With two phases it reports the damage.
fn begin_durable(database: &Database) -> Result<WriteTransaction> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    transaction.set_two_phase_commit(true);
    Ok(transaction)
}

/// The applied index, the number of entries, and then each key and value after its length.
fn export(view: &View, applied: u64, out: &mut dyn Write) -> Result<()> {
    out.write_all(&applied.to_le_bytes())?;
    out.write_all(&view.len()?.to_le_bytes())?;
    for entry in view.iter()? {
        let (key, value) = entry?;
        for bytes in [key.value().as_bytes(), value.value()] {
            out.write_all(&(bytes.len() as u64).to_le_bytes())?;
            out.write_all(bytes)?;
        }
    }
    Ok(())
}

fn read_number(from: &mut dyn Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    from.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

/// Memory grows with the bytes that arrive, in case this is the backup of another program.
fn read_bytes(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let (len, mut bytes) = (read_number(from)?, Vec::new());
    match from.take(len).read_to_end(&mut bytes)? as u64 == len {
        true => Ok(bytes),
        false => Err(io::Error::other("the snapshot ends too early")),
    }
}

#[test]
fn a_restore_is_all_or_nothing_and_a_frozen_state_ignores_later_commands() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = Store::open(directory.path()).unwrap();
    let put = |store: &mut Store, key: &str, index| {
        let (key, value) = (key.to_owned(), Bytes::from("value"));
        let context = Context::new(index, std::time::Duration::ZERO);
        store.apply(Command::Put { key, value }, &context);
    };
    let summary = |store: &Store| (store.applied, store.view().unwrap().len().unwrap());
    put(&mut store, "a", 1);
    put(&mut store, "b", 2);
    let frozen = store.freeze();
    put(&mut store, "c", 3);
    let mut bytes = Vec::new();
    frozen
        .into_reader()
        .unwrap()
        .read_to_end(&mut bytes)
        .unwrap();

    assert!(store.import(&mut &bytes[..bytes.len() - 1]).is_err());
    assert_eq!(summary(&store), (3, 3));
    store.set_owner(GroupId::new(7)).unwrap();
    store.import(&mut &bytes[..]).unwrap();
    drop(store);
    let store = Store::open(directory.path()).unwrap();
    assert_eq!(summary(&store), (2, 2));
    assert_eq!(store.owner(), Some(GroupId::new(7)));
}

#[test]
fn the_file_of_an_earlier_release_opens_whole() {
    let directory = tempfile::tempdir().unwrap();
    let write = || -> Result<()> {
        let database = Database::create(directory.path().join("state.redb"))?;
        let transaction = database.begin_write()?;
        let values = TableDefinition::<&str, &[u8]>::new("values");
        transaction.open_table(values)?.insert("a", &b"value"[..])?;
        for (name, number) in [("applied", 5), ("owner", 7)] {
            let table = TableDefinition::<(), u64>::new(name);
            transaction.open_table(table)?.insert((), number)?;
        }
        // Releases 8 and 9 have written this table too.
        let unused = TableDefinition::<(), u8>::new("usable_from");
        transaction.open_table(unused)?.insert((), 0)?;
        Ok(transaction.commit()?)
    };
    write().unwrap();
    let store = Store::open(directory.path()).unwrap();
    let value = store
        .view()
        .unwrap()
        .get("a")
        .unwrap()
        .unwrap()
        .value()
        .to_vec();
    assert_eq!((value, store.applied), (b"value".into(), 5));
    assert_eq!(store.owner, Some(GroupId::new(7)));
}
