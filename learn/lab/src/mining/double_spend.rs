//! Double spending: an attacker pays, and secretly mines a branch without the payment.
//!
//! The formulas count a tie as a success, but a node keeps the branch that it saw first. So here the
//! attacker starts with one secret block and has to get ahead, which has the same probability.

use anyhow::Result;
use clap::{Args, value_parser};

use super::race::{Estimate, Mined, Referee, SHARE_MAX, Z};
use crate::chart::{Chart, Line, Scale};
use crate::report::{Table, conclude, say};

/// Options of `double-spend`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The attacker's shares of the hash rate, in per cent: one or two, from 1 to 40.
    #[arg(long, num_args = 1..=2, default_values_t = [10, 30], value_parser = share)]
    shares: Vec<u64>,
    /// Attacks for each row.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(100..=10_000_000))]
    attacks: u32,
    /// Another seed gives other races.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const MAJORITY: &str = "With half of the hash rate or more, an attacker always wins in the end, however long the merchant waits.";

fn share(input: &str) -> Result<u64, String> {
    let advice = format!("Give a whole percentage from 1 to {SHARE_MAX}.");
    match input.parse() {
        Ok(percent @ 1..=SHARE_MAX) => Ok(percent),
        Ok(50..=100) => Err(format!("{MAJORITY} {advice}")),
        _ => Err(advice),
    }
}

const CONFIRMATIONS: [u32; 6] = [1, 2, 3, 5, 6, 10];
/// The attacker gives up when its chance to catch up is below this.
const HOPELESS: f64 = 1e-7;

/// `[Nakamoto08 §11]`, which assumes that the honest blocks take exactly their expected time.
fn nakamoto(share: f64, confirmations: u32) -> f64 {
    let odds = share / (1.0 - share);
    let mean = f64::from(confirmations) * odds;
    let (mut poisson, mut fails) = ((-mean).exp(), 0.0);
    for secret in 0..confirmations {
        fails += poisson * (1.0 - odds.powf((confirmations - secret).into()));
        poisson *= mean / f64::from(secret + 1);
    }
    (1.0 - fails).max(0.0)
}

/// `[Grunspan17]`: the number of secret blocks has a negative binomial distribution.
fn exact(share: f64, confirmations: u32) -> f64 {
    // Twice the probability that the attacker is the first to find that many blocks.
    let (mut term, mut sum) = (share.powf(confirmations.into()), 0.0);
    for honest in 0..confirmations {
        sum += term;
        term *= (1.0 - share) * f64::from(honest + confirmations) / f64::from(honest + 1);
    }
    2.0 * sum
}

fn measure(
    percent: u64,
    confirmations: u32,
    attacks: u32,
    referee: &mut Referee,
) -> Result<Estimate> {
    let deficit_max = HOPELESS.log(percent as f64 / (100 - percent) as f64).ceil() as u32;
    let mut successes = 0;
    for _ in 0..attacks {
        let (mut public, mut secret) = (0, 1);
        while public < secret + deficit_max {
            if referee.finds(percent) {
                secret += 1
            } else {
                public += 1
            }
            if public >= confirmations && secret > public {
                let race = [
                    (Mined::Honest, public),
                    (Mined::Attacker, secret),
                    (Mined::HonestOnAttacker, 0),
                ];
                // The payment is in the first public block, which is undone last.
                successes += u32::from(referee.decide(race)?.undone == public);
                break;
            }
        }
    }
    Ok(wilson(successes.into(), attacks.into()))
}

/// Wilson's interval, which does not shrink to a point when there is no success.
fn wilson(successes: f64, trials: f64) -> Estimate {
    let value = successes / trials;
    let radius = Z * (successes * (1.0 - value) + Z * Z / 4.0).sqrt();
    let [low, high] = [-radius, radius].map(|it| (successes + Z * Z / 2.0 + it) / (trials + Z * Z));
    Estimate {
        value,
        low: low.clamp(0.0, value),
        high,
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "A merchant delivers once a payment has some confirmations: its block and those after it. The payer mines a secret branch \
         without the payment, starting one block ahead, and publishes it after the delivery if it has more work. The table gives the \
         probability that the merchant's node undoes the payment, from {} attacks for each row.\n",
        arguments.attacks
    );
    let mut referee = Referee::new(arguments.seed);
    let mut table = Table::new([
        "attacker",
        "blocks waited",
        "measured",
        "99 % interval",
        "exact",
        "Nakamoto",
    ]);
    let (mut lines, mut advice, mut inside) = (Vec::new(), Vec::new(), [0; 2]);
    for &percent in &arguments.shares {
        let mut curves = ["exact", "measured", "Nakamoto's formula"]
            .map(|name| Line::new(format!("{percent} %: {name}"), []));
        let mut enough = None;
        for waited in CONFIRMATIONS {
            let risk = measure(percent, waited, arguments.attacks, &mut referee)?;
            let [exact, nakamoto] = [exact, nakamoto].map(|it| it(percent as f64 / 100.0, waited));
            inside[0] += usize::from(risk.contains(exact));
            inside[1] += usize::from(risk.contains(nakamoto));
            enough = enough.or((risk.high < 0.001).then_some(waited));
            table.add([
                &format!("{percent} %"),
                &waited,
                &format!("{:.5}", risk.value),
                &format!("{:.5} to {:.5}", risk.low, risk.high),
                &format!("{exact:.7}"),
                &format!("{nakamoto:.7}"),
            ]);
            for (curve, value) in curves.iter_mut().zip([exact, risk.value, nakamoto]) {
                curve.points.push((waited.into(), value));
            }
        }
        lines.extend(curves);
        advice.push(match enough {
            Some(waited) => format!("Against {percent} %, the first row whose interval is below that has {waited} blocks."),
            None => format!("Against {percent} %, no row's interval is below that."),
        });
    }
    table.print();
    let title = "Double spending, by the attacker's share of the hash rate";
    Chart::new(
        title,
        [
            "blocks that the merchant waits for",
            "probability that the payment is undone",
        ],
        lines,
    )
    .with_scale(Scale::LogY)
    .write()?;
    let ([exact, nakamoto], rows) = (inside, CONFIRMATIONS.len() * arguments.shares.len());
    conclude(
        [
            (
                "How long must the merchant wait for a risk below 0.001?",
                format!("{} {MAJORITY}", advice.join(" ")),
            ),
            (
                "Nakamoto's formula lets the honest blocks take exactly their mean time. Does that show?",
                format!(
                    "The interval contains the exact value in {exact} of {rows} rows, and Nakamoto's in {nakamoto}."
                ),
            ),
        ],
        [
            "--shares 40: do ten blocks still protect the merchant?",
            "--attacks 100: can so few attacks tell the formulas apart?",
        ],
    );
    Ok(())
}

#[test]
fn formulas_and_simulation_give_the_published_values() {
    let mut referee = Referee::new(1);
    for (percent, waited, approximate, right) in [
        (10, 1, 0.204_587_3, 0.2),
        (10, 5, 0.000_913_7, 0.001_781_8),
        (10, 6, 0.000_242_8, 0.000_591_4),
        (30, 5, 0.177_352_3, 0.197_617_3),
        (30, 10, 0.041_660_5, 0.065_106_7),
    ] {
        let share = percent as f64 / 100.0;
        assert!((nakamoto(share, waited) - approximate).abs() < 1e-7);
        assert!((exact(share, waited) - right).abs() < 1e-7);
        let risk = measure(percent, waited, 100_000, &mut referee).unwrap();
        assert!(risk.contains(right), "{percent} {waited}: {risk:?}");
        assert!(waited == 1 || !risk.contains(approximate), "{risk:?}");
    }
}
