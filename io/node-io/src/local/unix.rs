//! The socket of a data directory, on Unix.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mio::net::UnixListener;
use mio::{Events, Interest, Poll, Token, Waker};
use socket2::{Domain, SockAddr, Socket, Type};

use super::alias::Alias;
use crate::Folder;

const CONNECTION: Token = Token(0);
const CLOSED: Token = Token(1);
/// The pause after a failed `accept`, as when the process has no free file descriptor.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A blocking connection.
pub type Stream = UnixStream;

/// The file of a socket. Dropping it removes that file, and ends the [`Listener`].
#[derive(Debug)]
pub struct Binding {
    path: PathBuf,
    /// The device and the inode of the file.
    file: (u64, u64),
    /// Keeps the directory locked until the file is removed.
    _folder: Folder,
    waker: Arc<Waker>,
}

/// Accepts the connections to a socket. It uses no CPU time while it waits.
#[derive(Debug)]
pub struct Listener {
    socket: UnixListener,
    poll: Poll,
    /// Closing the waker would withdraw its event.
    _waker: Arc<Waker>,
}

/// Makes a socket of this name in a [locked](Folder::open) folder, for its owner alone. It replaces
/// a socket that an earlier process has left.
///
/// # Errors
///
/// The file system has no sockets, or another kind of file has that name.
pub fn listen(folder: &Folder, name: &str) -> io::Result<(Binding, Listener)> {
    let path = folder.path().join(name);
    if fs::symlink_metadata(&path).is_ok_and(|found| found.file_type().is_socket()) {
        fs::remove_file(&path)?;
    }

    let private = Permissions::from_mode(0o600);
    let unbound = File::from(OwnedFd::from(new_socket()?));
    // Linux gives the file the mode of the socket. Other systems refuse this call.
    let _ = unbound.set_permissions(private.clone());
    let socket = Socket::from(OwnedFd::from(unbound));
    let poll = Poll::new()?;
    let waker = Arc::new(Waker::new(poll.registry(), CLOSED)?);
    with_address(folder.path(), name, |address| socket.bind(address))?;
    let binding = Binding {
        file: file_id(&path)?,
        path,
        _folder: folder.clone(),
        waker: Arc::clone(&waker),
    };

    // No process can connect before `listen`.
    fs::set_permissions(&binding.path, private)?;
    socket.listen(128)?;
    socket.set_nonblocking(true)?;
    let mut socket = UnixListener::from_std(socket.into());
    poll.registry()
        .register(&mut socket, CONNECTION, Interest::READABLE)?;
    let listener = Listener {
        socket,
        poll,
        _waker: waker,
    };
    Ok((binding, listener))
}

/// Connects to the socket of this name in a directory. `timeout` also limits each write.
///
/// # Errors
///
/// There is no such socket, no process listens at it, or it belongs to another user.
pub fn connect(directory: &Path, name: &str, timeout: Duration) -> io::Result<Stream> {
    let socket = new_socket()?;
    // This limits the wait for a process that accepts no connections.
    socket.set_write_timeout(Some(timeout))?;
    with_address(directory, name, |address| socket.connect(address))?;
    Ok(socket.into())
}

fn new_socket() -> io::Result<Socket> {
    Socket::new(Domain::UNIX, Type::STREAM, None)
}

/// Calls `reach` with an address for a socket's path, however long that is.
fn with_address(
    directory: &Path,
    name: &str,
    reach: impl FnOnce(&SockAddr) -> io::Result<()>,
) -> io::Result<()> {
    if let Ok(address) = SockAddr::unix(directory.join(name)) {
        return reach(&address);
    }
    let alias = Alias::new(directory)?;
    reach(&SockAddr::unix(alias.path().join(name))?)
}

fn file_id(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

impl Drop for Binding {
    fn drop(&mut self) {
        // If the directory was replaced, the path may lead to the socket of another node.
        if file_id(&self.path).is_ok_and(|found| found == self.file) {
            // A file that remains is replaced at the next start.
            let _ = fs::remove_file(&self.path);
        }
        let _ = self.waker.wake();
    }
}

impl Listener {
    /// Passes each connection to `serve`, and returns once the [`Binding`] is dropped.
    pub fn run(mut self, mut serve: impl FnMut(Stream)) {
        let mut events = Events::with_capacity(2);
        while !events.iter().any(|event| event.token() == CLOSED) {
            let timeout = match self.socket.accept() {
                Ok((stream, _)) => {
                    let stream = UnixStream::from(stream);
                    if stream.set_nonblocking(false).is_ok() {
                        serve(stream);
                    }
                    Some(Duration::ZERO)
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => None,
                Err(_) => Some(RETRY_INTERVAL),
            };
            let polled = self.poll.poll(&mut events, timeout);
            if polled.is_err_and(|error| error.kind() != ErrorKind::Interrupted) {
                return;
            }
        }
    }
}
