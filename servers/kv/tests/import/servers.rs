//! A real Valkey, a running `kv import`, and a comparison that shares no code with the import.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use loopback::Node;

use crate::support::{Client, PROGRAM, free_addresses, wait_for, wait_until};

/// The program in `KV_VALKEY`, with a log that survives a kill.
pub(crate) struct Valkey {
    pub(crate) address: SocketAddr,
    process: Node,
    command: Command,
}

impl Valkey {
    /// Files in `options` are relative to a folder below `root`.
    pub(crate) fn start(root: &Path, options: &str) -> Self {
        let [address] = free_addresses();
        let (folder, port) = (root.join(address.port().to_string()), address.port());
        fs::create_dir(&folder).unwrap();
        let mut command = Command::new(std::env::var("KV_VALKEY").expect("KV_VALKEY names it"));
        let options = format!("--bind 127.0.0.1 --port {port} --appendonly yes {options}");
        command.args(options.split_whitespace());
        command.current_dir(folder).stdout(Stdio::null());
        let mut valkey = Self {
            address,
            process: Node::new("Valkey", None),
            command,
        };
        valkey.restart();
        valkey
    }

    /// A cluster of two masters. The first owns the slots up to `last`, and the second any others.
    pub(crate) fn pair(root: &Path, last: u16) -> [Self; 2] {
        let buses = free_addresses().map(|bus| bus.port());
        let options = |bus| format!("--cluster-enabled yes --cluster-port {bus}");
        let masters = buses.map(|bus| Self::start(root, &options(bus)));
        let [mut one, mut two] = masters.each_ref().map(Self::connect);
        play(&mut one, &format!("CLUSTER ADDSLOTSRANGE 0 {last}"));
        if last < 16383 {
            play(
                &mut two,
                &format!("CLUSTER ADDSLOTSRANGE {} 16383", last + 1),
            );
        }
        let (port, bus) = (masters[1].address.port(), buses[1]);
        play(&mut one, &format!("CLUSTER MEET 127.0.0.1 {port} {bus}"));
        for client in [&mut one, &mut two] {
            wait_until("the cluster", || {
                let is_up = client.call(&["CLUSTER", "INFO"]).contains("state:ok");
                let nodes = client.call(&["CLUSTER", "NODES"]);
                is_up && nodes.matches("master").count() == 2
            });
        }
        masters
    }

    pub(crate) fn restart(&mut self) {
        self.process.start(&mut self.command).unwrap();
        wait_for("Valkey", || {
            let answer = Client::connect(self.address)?.call(&["DBSIZE"]);
            (!answer.starts_with("-LOADING")).then_some(())
        });
    }

    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.address).unwrap()
    }
}

/// Runs commands, one in each line, which must not fail.
#[track_caller]
pub(crate) fn play(client: &mut Client, lines: &str) {
    for line in lines.lines() {
        client.push(&Vec::from_iter(line.split_whitespace()));
    }
    for line in lines.lines() {
        let answer = client.answer();
        let is_error = answer.is_empty() || answer.starts_with('-');
        assert!(!is_error, "{line:.80}: {answer}");
    }
}

/// `kv import`, with both of its outputs in a file.
pub(crate) struct Import(Node);

impl Import {
    pub(crate) fn start(root: &Path, from: SocketAddr, member: SocketAddr, options: &str) -> Self {
        let (_, log) = tempfile::NamedTempFile::new_in(root)
            .unwrap()
            .keep()
            .unwrap();
        let node = Node::new("kv import", Some(log));
        let line = format!("import --from {from} --member {member} {options}");
        let mut command = Command::new(PROGRAM);
        command.args(line.split_whitespace()).current_dir(root);
        node.start(command.stdout(node.open_log().unwrap()))
            .unwrap();
        Self(node)
    }

    #[track_caller]
    pub(crate) fn wait_for(&mut self, part: &str) {
        wait_until(part, || {
            let (status, said) = (self.0.exit_status(), self.0.whole_log());
            assert!(said.contains(part) || status.is_none(), "{part}: {said}");
            said.contains(part)
        });
    }

    pub(crate) fn cut(&mut self) {
        self.0.with(|process| process.tell("cut")).unwrap();
    }

    /// Waits for it to exit with this code and to have said all these parts.
    #[track_caller]
    pub(crate) fn ends(self, code: i32, parts: &[&str]) -> String {
        let status = self.0.expect_exit();
        let said = self.0.whole_log();
        assert_eq!(status.code(), Some(code), "{said}");
        for part in parts {
            assert!(said.contains(part), "{part}: {said}");
        }
        said
    }
}

/// Each key's whole value, and whether it expires.
pub(crate) fn dump(clients: impl IntoIterator<Item = Client>) -> BTreeMap<String, Vec<String>> {
    let mut values = BTreeMap::new();
    for mut client in clients {
        for key in client.call(&["KEYS", "*"]).lines() {
            let mut ask = |line: &str| {
                let words = line
                    .split(' ')
                    .map(|word| if word == "#" { key } else { word });
                Vec::from_iter(
                    client
                        .call(&Vec::from_iter(words))
                        .lines()
                        .map(str::to_owned),
                )
            };
            let rows = |lines: Vec<String>, width| {
                let mut rows = Vec::from_iter(lines.chunks(width).map(|row| row.join(" ")));
                rows.sort();
                rows
            };
            let mut value = match &*ask("TYPE #")[0] {
                "+string" => ask("GET #"),
                "+list" => ask("LRANGE # 0 -1"),
                "+set" => rows(ask("SMEMBERS #"), 1),
                "+hash" => rows(ask("HGETALL #"), 2),
                "+zset" => {
                    let exact = |it: String| it.parse::<f64>().map_or(it, |it| it.to_string());
                    ask("ZRANGE # 0 -1 WITHSCORES")
                        .into_iter()
                        .map(exact)
                        .collect()
                }
                _ => {
                    let groups = ask("XINFO GROUPS #");
                    let mut value = [&ask("XINFO STREAM #")[6..12], &ask("XRANGE # - +")].concat();
                    for group in groups.chunks(12) {
                        let pending = ask(&format!("XPENDING # {} - + 9999", group[1]));
                        // Without the lag and the idle times.
                        value.extend_from_slice(&group[..10]);
                        value.extend(
                            pending
                                .chunks(4)
                                .map(|it| [&*it[0], &it[1], &it[3]].join(" ")),
                        );
                    }
                    value
                }
            };
            value.push(format!("expires: {}", ask("TTL #") != [":-1"]));
            values.insert(key.to_owned(), value);
        }
    }
    values
}

#[track_caller]
pub(crate) fn assert_same(
    source: impl IntoIterator<Item = Client>,
    target: impl IntoIterator<Item = Client>,
) {
    let (source, target) = (dump(source), dump(target));
    assert_eq!(Vec::from_iter(source.keys()), Vec::from_iter(target.keys()));
    for (key, value) in source {
        let difference = value
            .iter()
            .zip(&target[&key])
            .find(|(one, two)| one != two);
        assert!(
            value == target[&key],
            "{key} differs: {:.400}",
            format!("{difference:?}")
        );
    }
}
