use hashring::ketama::{Ring, Server};
use hashring::ring::Point;

const NGINX: [Server<'static, u8>; 4] = [
    Server::new(0, b"127.0.0.1:18101", 1),
    Server::new(1, b"127.0.0.1:18102", 1),
    Server::new(2, b"127.0.0.1:18103", 1),
    Server::new(3, b"127.0.0.1:18104", 1),
];

const MEMCACHED: [Server<'static, u8>; 4] = [
    Server::new(0, b"127.0.0.1:11211", 1),
    Server::new(1, b"127.0.0.1:11212", 1),
    Server::new(2, b"127.0.0.1:11213", 1),
    Server::new(3, b"127.0.0.1:11214", 1),
];

const KEYS: [&[u8]; 8] = [
    b"/0",
    b"/user/1",
    b"/user/user/2",
    b"/user/user/user/3",
    b"/4",
    b"/user/5",
    b"/user/user/6",
    b"/user/user/user/7",
];

/// The beginnings of `tests/data/nginx.txt` and `tests/data/memcached.txt`.
pub(super) fn hold() -> bool {
    // One after the other in the same memory: both together are more than a small board has.
    let mut memory = [Point::default(); 4 * 160 + 1];
    let nginx = Ring::nginx(&mut memory[..], &NGINX)
        .is_ok_and(|ring| KEYS.map(|key| ring.owner_of(key)) == [1, 3, 2, 1, 2, 2, 1, 0]);
    let memcached = Ring::memcached(&mut memory[..], &MEMCACHED)
        .is_ok_and(|ring| KEYS.map(|key| ring.owner_of(key)) == [2, 0, 3, 3, 0, 0, 1, 2]);
    nginx && memcached
}
