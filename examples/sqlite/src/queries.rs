//! The connections for queries. They cannot write, and do not hold up the node's commands.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use rusqlite::Result;

use crate::guard::{Guarded, STEPS_MAX};
use crate::snapshot;
use crate::statement::{Answer, Statement};

pub(crate) struct Readers {
    directory: PathBuf,
    idle: Mutex<Vec<Guarded>>,
}

impl Readers {
    pub(crate) fn new(directory: &Path) -> Self {
        let (directory, idle) = (directory.into(), Mutex::default());
        Readers { directory, idle }
    }

    pub(crate) fn query(&self, statement: Statement) -> Result<Answer> {
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let open = || Guarded::new(snapshot::open_reader(&self.directory)?, STEPS_MAX);
        let found = idle().pop();
        let reader = found.map_or_else(open, Ok)?;
        let answer = reader.run(&[statement])?;
        idle().push(reader);
        Ok(answer)
    }
}
