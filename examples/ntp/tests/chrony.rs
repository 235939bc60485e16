//! Tests that the client measures an injected clock error against a real server.
//!
//! The server and the client both use this machine's clock, and the client adds the error. So the
//! true offset is known exactly, and every line that the client prints can be checked.

use std::fs;
use std::process::{Command, Stdio};

use loopback::Process;
use tempfile::TempDir;

/// Exact enough to be of use. Nothing is asked for in a given time: on a busy machine it takes more answers.
const ERROR_MICROS: f64 = 200.0;
const DRIFT_ERROR_PPM: f64 = 10.0;
/// Then something else is wrong. The client asks each server as rarely as once in four seconds.
const LINES_MAX: usize = 300;

/// chronyd on a port of its own. It serves the clock of this machine and leaves it alone.
struct Server {
    _process: Process,
    address: String,
    _directory: TempDir,
}

impl Server {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let address = loopback::free_address().unwrap();
        let config = directory.path().join("chrony.conf");
        let settings = format!(
            "local stratum 8\nbindaddress 127.0.0.1\nallow 127.0.0.1\nport {}\ncmdport 0\npidfile {}\n",
            address.port(),
            directory.path().join("pid").display(),
        );
        fs::write(&config, settings).unwrap();
        let mut command = Command::new("chronyd");
        command.args(["-x", "-d", "-U", "-f"]).arg(config);
        let process = Process::spawn(command.stderr(Stdio::null()));
        Self {
            _process: process.expect("chronyd starts; its package is chrony"),
            address: address.to_string(),
            _directory: directory,
        }
    }
}

/// Seconds of the local clock, which runs `drift_ppm` too fast and was `ahead` at first.
fn true_offset(local: f64, ahead: f64, drift_ppm: f64) -> f64 {
    let elapsed = local / (1.0 + drift_ppm * 1e-6);
    -ahead - (local - elapsed)
}

fn finds(ahead: f64, drift_ppm: f64, servers: &[&Server]) {
    let mut client = Command::new(env!("CARGO_BIN_EXE_ntp"));
    for server in servers {
        client.args(["--server", &server.address]);
    }
    client.args(["--interval", "0.25"]);
    client.args(["--inject-offset", &ahead.to_string()]);
    client.args(["--inject-drift-ppm", &drift_ppm.to_string()]);
    let client = Process::spawn(client.stdout(Stdio::piped())).unwrap();
    let lines = client.output.iter();

    let mut shown_before = String::new();
    let mut exact = None;
    // The first two lines are about the others.
    for (number, line) in lines.skip(2).take(LINES_MAX).enumerate() {
        let words: Vec<_> = line.split_whitespace().collect();
        let column = |index: usize| words[index].parse::<f64>().unwrap();
        let (local, offset, error) = (column(0), column(1), column(2));
        let off = (offset - true_offset(local, ahead, drift_ppm)).abs() * 1e6;
        assert!(off <= error, "{off} µs off: {line}");
        let (drift, drift_error) = (column(4), column(5));
        // Three places are printed.
        let drift_off = (drift - drift_ppm).abs();
        assert!(
            drift_off <= drift_error + 0.001,
            "{drift_off} ppm off: {line}"
        );
        // Written so that later times sort later.
        let shown = words[7];
        assert!(*shown_before < *shown, "{shown_before}, and then: {line}");
        shown_before = shown.to_owned();
        if number >= 30 && error <= ERROR_MICROS && drift_error <= DRIFT_ERROR_PPM {
            exact = Some(line);
            break;
        }
    }
    println!("{}", exact.expect("no line was exact enough"));
}

#[test]
#[ignore = "needs chronyd: cargo xtask ntp installs and runs it"]
fn client_finds_a_known_error_by_asking_a_real_server() {
    let server = Server::start();
    finds(-1.5, 80.0, &[&server]);
    finds(3_600.25, -95.0, &[&server]);
}

#[test]
#[ignore = "needs chronyd: cargo xtask ntp installs and runs it"]
fn client_finds_a_known_error_by_asking_three_real_servers() {
    let servers = [Server::start(), Server::start(), Server::start()];
    finds(0.02, 30.0, &servers.each_ref());
}
