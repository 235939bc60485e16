//! Asks time servers, steers a clock by their answers, and prints how well it does. See README.md.

use std::io::ErrorKind;
use std::net::{ToSocketAddrs as _, UdpSocket};
use std::sync::mpsc::{self, Sender};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use clocks::bounded::{self, Drift, Synchronised};
use clocks::sync::discipline::{self, Discipline};
use clocks::sync::ntp::Assumptions;
use clocks::sync::synchroniser::{Config, Synchroniser};
use clocks::{Duration, Instant};

use clock::LocalClock;
use report::Report;

mod clock;
mod report;

const SERVERS_MAX: usize = 8;
const PORT: u16 = 123;

/// An NTP client that reports the time and its error bound.
#[derive(Parser)]
struct Arguments {
    /// A time server, HOST or HOST:PORT; up to eight. Three or more, so that one may be wrong.
    #[arg(long = "server", value_name = "HOST[:PORT]", required = true)]
    servers: Vec<String>,
    /// The shortest time between two requests to a server, in seconds. Public servers expect 64 or
    /// more.
    #[arg(long, default_value_t = 64.0)]
    interval: f64,
    /// The maximum drift of the local oscillator.
    #[arg(long, value_name = "PPM", default_value_t = 100.0)]
    drift_max_ppm: f64,
    /// An injected offset: the seconds by which the local clock is ahead.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 0.0,
        allow_negative_numbers = true
    )]
    inject_offset: f64,
    /// An injected drift: how much too fast the local clock runs.
    #[arg(
        long,
        value_name = "PPM",
        default_value_t = 0.0,
        allow_negative_numbers = true
    )]
    inject_drift_ppm: f64,
}

/// A server's index, a time, and its datagram, or `None` if the network said that it cannot be
/// reached.
type Arrival = (usize, Instant, Option<Vec<u8>>);

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    ensure!(
        arguments.servers.len() <= SERVERS_MAX,
        "at most {SERVERS_MAX} servers"
    );
    ensure!(
        (0.01..=86_400.0).contains(&arguments.interval),
        "--interval is between 0.01 and 86400 seconds"
    );
    ensure!(
        (0.0..=100_000.0).contains(&arguments.drift_max_ppm),
        "--drift-max-ppm is between 0 and 100000"
    );
    let clock = LocalClock::start(
        (arguments.inject_offset * 1e6) as i64,
        (arguments.inject_drift_ppm * 1e3) as i64,
    );
    let (sender, arrivals) = mpsc::channel();
    let sockets = arguments
        .servers
        .iter()
        .enumerate()
        .map(|(server, name)| connect(name, server, clock, sender.clone()))
        .collect::<Result<Vec<_>>>()?;

    let interval = Duration::from_micros((arguments.interval * 1e6) as u64);
    let drift = Drift::from_ppb((arguments.drift_max_ppm * 1e3) as u32);
    let config = Config {
        assumptions: Assumptions {
            drift,
            // The default suits the tick of an RTOS, and would add a millisecond to each bound.
            precision: Duration::from_micros(1),
            ..Assumptions::default()
        },
        interval_min: interval,
        interval_max: interval.saturating_mul(16),
    };
    let seed = [getrandom::u64()?, getrandom::u64()?];
    let mut synchroniser = Synchroniser::<SERVERS_MAX>::new(config, seed);
    for server in 0..sockets.len() {
        synchroniser.start(clock.now(), server)?;
    }
    let mut bounded = bounded::Clock::new(drift, Duration::from_secs(86_400));
    let mut discipline = Discipline::new(discipline::Config {
        drift_max_ppb: drift.as_ppb(),
        time_constant: interval.saturating_mul(8),
        ..discipline::Config::default()
    });
    let mut report = Report::begin(clock.first());

    loop {
        synchroniser.handle_timeout(clock.now());
        while let Some(transmit) = synchroniser.poll_transmit(clock.now()) {
            if sockets[transmit.server].send(&transmit.packet).is_err() {
                synchroniser.handle_unreachable(clock.now(), transmit.server);
            }
        }
        while let Some(event) = synchroniser.poll_event() {
            report::event(&event, &arguments.servers);
        }
        if let Some(estimate) = synchroniser.poll_estimate() {
            if bounded.synchronise(estimate) == Synchronised::Contradicts {
                eprintln!(
                    "the servers contradict what they said, or the local clock drifts more than declared"
                );
            }
            discipline.steer(estimate);
            let now = clock.now();
            let status = (0..sockets.len()).filter_map(|server| synchroniser.status(server));
            report.estimate(
                &estimate,
                status,
                discipline.now(now),
                bounded.now(now).ok(),
            );
        }

        let wake = synchroniser.poll_timeout().unwrap_or(Instant::MAX);
        let wait = wake.saturating_since(clock.now());
        // `sender` lives as long as `main`, so the only error is the timeout.
        match arrivals.recv_timeout(wait.min(Duration::from_secs(3_600)).into()) {
            Ok((server, at, Some(datagram))) => {
                if let Err(refusal) = synchroniser.handle_packet(at, server, &datagram) {
                    eprintln!("{}: {refusal}", arguments.servers[server]);
                }
            }
            Ok((server, at, None)) => synchroniser.handle_unreachable(at, server),
            Err(_) => {}
        }
    }
}

/// A socket that hears this server only, on a port of its own, and a thread that notes when something arrives.
fn connect(
    name: &str,
    server: usize,
    clock: LocalClock,
    arrivals: Sender<Arrival>,
) -> Result<UdpSocket> {
    let unknown = || format!("{name} has no address");
    let mut addresses = name
        .to_socket_addrs()
        .or_else(|_| (name, PORT).to_socket_addrs())
        .with_context(unknown)?;
    let address = addresses.next().with_context(unknown)?;
    let any = if address.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = UdpSocket::bind(any)?;
    socket.connect(address)?;
    let receiver = socket.try_clone()?;
    thread::spawn(move || {
        let mut buffer = [0; 1_024];
        loop {
            let received = receiver.recv(&mut buffer);
            let at = clock.now();
            let datagram = match received {
                Ok(len) => Some(buffer[..len].to_vec()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(_) => None,
            };
            if arrivals.send((server, at, datagram)).is_err() {
                return;
            }
        }
    });
    Ok(socket)
}
