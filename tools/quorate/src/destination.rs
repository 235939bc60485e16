//! Where the files of a backup go as they arrive from a node: to a path, or to the standard output.
//!
//! A node sends one file without a name, and a host sends named ones.

use std::fs;
use std::io::{self, ErrorKind, Read, Stdout, Write};
use std::mem::{self, ManuallyDrop};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use raft_driver::node_io::{Directory as _, private};
use raft_driver::server::backup_files::{self, GroupList, sweep};

use crate::new_file::{NewFile, folder_of};

/// A larger file of a host is synced and checked only after all have arrived. That can take longer
/// than the host waits for this program to read on.
const LARGE_BYTES: u64 = 128 << 20;

pub(crate) trait Destination {
    /// Takes a file of so many bytes. Its name, if it has one, is plain.
    fn take(&mut self, name: Option<&str>, bytes: u64, file: &mut dyn Read) -> io::Result<()>;
}

/// Fails if fewer bytes were copied than the node has announced.
fn check_whole(copied: u64, bytes: u64) -> io::Result<()> {
    if copied < bytes {
        return Err(io::Error::other(
            "the node has ended the connection; see its log, and if its data directory lacks room, \
             use `--by-node`",
        ));
    }
    Ok(())
}

/// The standard output, which gets a file as it is, or several in a tar archive.
#[derive(Default)]
pub(crate) struct Stream {
    /// It is never dropped, because that would end an incomplete archive as if it were whole.
    archive: Option<ManuallyDrop<tar::Builder<Stdout>>>,
}

impl Destination for Stream {
    fn take(&mut self, name: Option<&str>, bytes: u64, file: &mut dyn Read) -> io::Result<()> {
        let mut file = file.take(bytes);
        if let Some(name) = name {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes);
            header.set_mode(0o600);
            header.set_mtime(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
            let begin = || ManuallyDrop::new(tar::Builder::new(io::stdout()));
            let archive = self.archive.get_or_insert_with(begin);
            archive.append_data(&mut header, name, &mut file)?;
        } else {
            io::copy(&mut file, &mut io::stdout())?;
        }
        check_whole(bytes - file.limit(), bytes)
    }
}

impl Stream {
    pub(crate) fn finish(mut self) -> io::Result<()> {
        if let Some(archive) = &mut self.archive {
            archive.finish()?;
        }
        io::stdout().flush()
    }
}

/// A path, which becomes a node's file or a host's folder.
pub(crate) struct Disk<'a> {
    path: &'a Path,
    data_directory: &'a Path,
    /// Whether the folder of a host's files exists, and is swept.
    has_folder: bool,
    large: Vec<NewFile>,
    /// A host's list of groups. It confirms the other files, so it gets its name last.
    list: Option<(NewFile, GroupList)>,
    written: Written,
}

/// What has arrived whole, and is durable.
#[derive(Default)]
pub(crate) struct Written {
    /// The files of a node or of groups.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) list: Option<GroupList>,
    /// Why root could not give a file the data directory's owner.
    pub(crate) wrong_owner: Option<io::Error>,
}

impl<'a> Disk<'a> {
    /// Checks the path, so that a mistake shows before the node does its work.
    pub(crate) fn new(path: &'a Path, data_directory: &'a Path) -> io::Result<Self> {
        check_replaceable(path)?;
        let probe = if path.is_dir() {
            &path.join("probe")
        } else {
            path
        };
        // A path that does not exist may become a folder, which a data directory may have.
        if path.exists() {
            backup_files::check_path(probe)?;
        }
        NewFile::create(probe)?;
        Ok(Disk {
            path,
            data_directory,
            has_folder: false,
            large: Vec::new(),
            list: None,
            written: Written::default(),
        })
    }

    /// Gives the remaining files their names. Call it once the node has sent all that it has.
    pub(crate) fn finish(mut self, has_succeeded: bool) -> io::Result<Written> {
        for file in mem::take(&mut self.large) {
            self.complete(file)?;
        }
        // If nothing has arrived, the earlier list still confirms the files in the folder.
        let has_files = !self.written.files.is_empty();
        if let Some((file, list)) = self.list.filter(|_| has_succeeded || has_files) {
            file.publish()?;
            self.written.list = Some(list);
        }
        Ok(self.written)
    }

    /// Reads the file of a node or a group back, and gives it its name.
    fn complete(&mut self, new: NewFile) -> io::Result<()> {
        let (folder, temporary) = new.temporary();
        match backup_files::check(folder, temporary) {
            // A backup of a later release is worth keeping, although it cannot be checked.
            Err(error) if error.kind() != ErrorKind::Unsupported => return Err(error),
            Ok(_) | Err(_) => self.written.files.push(new.publish()?),
        }
        Ok(())
    }

    fn prepare_folder(&mut self) -> io::Result<()> {
        if !self.path.is_dir() {
            if self.path.exists() {
                return Err(io::Error::other(
                    "a host's backup is a directory, and this is a file",
                ));
            }
            private::create_dir(self.path)?;
            self.hand_over(self.path);
            folder_of(self.path).sync_names()?;
        }
        sweep(self.path);
        self.has_folder = true;
        Ok(())
    }

    /// Gives a file of root the data directory's owner, so that the node's user can restore it.
    /// That user may be able to replace the file meanwhile, so no link is followed.
    #[cfg(unix)]
    fn hand_over(&mut self, path: &Path) {
        use std::os::unix::fs::{MetadataExt as _, lchown};
        let hand_over = || match (
            path.symlink_metadata()?.uid(),
            fs::metadata(self.data_directory)?,
        ) {
            (0, data) if data.uid() != 0 => lchown(path, Some(data.uid()), Some(data.gid())),
            _ => Ok(()),
        };
        if let Err(error) = hand_over() {
            self.written.wrong_owner = Some(error);
        }
    }

    #[cfg(not(unix))]
    fn hand_over(&mut self, _: &Path) {
        let _ = self.data_directory;
    }
}

impl Destination for Disk<'_> {
    fn take(&mut self, name: Option<&str>, bytes: u64, from: &mut dyn Read) -> io::Result<()> {
        match name {
            Some(name) if !backup_files::is_part(name) => {
                let why = format!("the node has sent {name:?}, which is no part of a backup");
                return Err(io::Error::other(why));
            }
            Some(_) if self.has_folder => {}
            Some(_) => self.prepare_folder()?,
            None => sweep(folder_of(self.path).path()),
        }
        let path = name.map_or_else(|| self.path.into(), |name| self.path.join(name));
        backup_files::check_path(&path)?;
        check_replaceable(&path)?;

        let new = NewFile::create(&path)?;
        let (mut folder, temporary) = new.temporary();
        self.hand_over(&folder.path().join(temporary));
        check_whole(io::copy(&mut from.take(bytes), &mut new.file())?, bytes)?;
        if name.is_some_and(GroupList::has_name) {
            let list = GroupList::load(&mut folder, temporary)?;
            self.list = Some((new, list));
        } else if name.is_some() && bytes > LARGE_BYTES {
            self.large.push(new);
        } else {
            self.complete(new)?;
        }
        Ok(())
    }
}

/// Fails if the path is a link, a pipe or a device. A rename would replace it, and a link could
/// lead root into a folder that another user has chosen.
pub(crate) fn check_replaceable(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir()) {
        return Err(io::Error::other(
            "it is a link, a pipe or a device; give the path that it leads to, or use \
             `backup -` and redirect the output",
        ));
    }
    Ok(())
}
