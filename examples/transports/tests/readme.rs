//! Recomputes the table in the README.

use clocks::Duration;
use transports::airtime::{Modulation, SpreadingFactor};

use SpreadingFactor::{Sf7, Sf8, Sf9, Sf10, Sf11, Sf12};

/// One percent of an hour.
const HOURLY: Duration = Duration::from_secs(36);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(20);

#[test]
fn table_of_the_readme_is_what_is_computed() {
    let mut table = String::from(
        "| spreading factor | 64 bytes | 127 bytes | acknowledgement | entries of 13 bytes | of 76 bytes | heartbeats |\n\
         |---|---:|---:|---:|---:|---:|---:|\n",
    );
    for spreading_factor in [Sf7, Sf8, Sf9, Sf10, Sf11, Sf12] {
        let modulation = Modulation::usual(spreading_factor);
        let [short, long, ack] = [64, 127, 38].map(|bytes| modulation.airtime(bytes));
        let [few, many] = [short, long].map(|airtime| HOURLY.as_micros() / airtime.as_micros());
        let heartbeat = modulation.airtime(43);
        let per_mille = heartbeat.as_micros() * 1000 / HEARTBEAT_INTERVAL.as_micros();
        let (percent, tenth) = (per_mille / 10, per_mille % 10);
        let [short, long, ack] = [short, long, ack].map(Duration::as_millis);
        table += &format!(
            "| {} | {short} ms | {long} ms | {ack} ms | {few} an hour | {many} an hour | {percent}.{tenth} % |\n",
            spreading_factor as u8
        );
    }
    println!("{table}");
    assert!(include_str!("../README.md").contains(&table));
}
