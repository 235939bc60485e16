//! The error type of all storage in this crate: the journal, snapshots and small files.
//!
//! Each variant says what the caller can do next. It converts to an `io::Error`.

use std::{error, fmt, io};

/// A storage error. Its message names the file, the cause and the remedy, but not the directory.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The operating system refused an operation.
    Io {
        /// The file.
        file: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The disk or the quota is full. Nothing changed, and the call can be repeated.
    Full {
        /// The file that could not be written.
        file: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// Stored data is missing or has changed. The directory was left as it is.
    Damaged {
        /// The file. If a journal cannot tell which of its segments is damaged, this is the first
        /// that may be, and `cause` names the others.
        file: String,
        /// Where in the file, in bytes.
        offset: u64,
        /// What is wrong there.
        cause: &'static str,
    },
    /// A later release wrote the file. The directory was left as it is.
    NewerFormat {
        /// The file.
        file: String,
        /// Its format version.
        version: u32,
    },
    /// The directory belongs to another program, cluster or node.
    Foreign {
        /// A description of the directory's owner.
        found: String,
        /// A description of the caller.
        wanted: String,
    },
    /// A write or a sync of the journal failed, so its contents are unknown. It takes no more
    /// writes until it is opened again. Only the call that failed has the I/O error; later calls
    /// have `None`.
    Failed(Option<io::Error>),
    /// The caller broke the documented rule that the text states. Nothing changed.
    Misuse(&'static str),
}

impl Error {
    /// Returns a function for `map_err` that adds the file name to an I/O error. A lack of space
    /// becomes [`Error::Full`], and any other error [`Error::Io`]. Use it only for an operation
    /// whose failure has no lasting effect.
    pub fn io(file: &str) -> impl FnOnce(io::Error) -> Self {
        use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        move |source| {
            let file = file.to_owned();
            match source.kind() {
                StorageFull | QuotaExceeded | FileTooLarge => Self::Full { file, source },
                _ => Self::Io { file, source },
            }
        }
    }

    /// An [`Error::Damaged`]. Callers may also use it for files of their own format.
    pub fn damaged(file: &str, offset: u64, cause: &'static str) -> Self {
        let file = file.to_owned();
        Self::Damaged {
            file,
            offset,
            cause,
        }
    }

    /// Whether freeing disk space lets the call succeed.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { file, source } => write!(f, "cannot use {file}: {source}"),
            Self::Full { file, source } => {
                write!(f, "the disk is full, at {file}: {source}; free some space")
            }
            Self::Damaged {
                file,
                offset,
                cause,
            } => write!(
                f,
                "{file} is damaged at byte {offset}: {cause}; remove this node from its cluster \
                 and let it join again with an empty directory, never with an older copy"
            ),
            Self::NewerFormat { file, version } => write!(
                f,
                "{file} has format version {version}, which a newer release wrote; upgrade this \
                 program"
            ),
            Self::Foreign { found, wanted } => write!(
                f,
                "the directory belongs to {found}, not to {wanted}; start the node with its own \
                 directory"
            ),
            Self::Failed(source) => {
                f.write_str("the journal could not be written")?;
                if let Some(source) = source {
                    write!(f, ": {source}")?;
                }
                f.write_str("; repair the disk or free some space, and restart the node")
            }
            Self::Misuse(rule) => f.write_str(rule),
        }
    }
}

// No `source`: the message already includes the I/O error, which a report would print twice.
impl error::Error for Error {}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match &error {
            Error::Io { source, .. } | Error::Full { source, .. } | Error::Failed(Some(source)) => {
                source.kind()
            }
            Error::Damaged { .. } => io::ErrorKind::InvalidData,
            // Not `InvalidData`: a caller that replaces damaged files must not replace a newer one.
            Error::NewerFormat { .. } => io::ErrorKind::Unsupported,
            Error::Foreign { .. } | Error::Misuse(_) => io::ErrorKind::InvalidInput,
            Error::Failed(None) => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}
