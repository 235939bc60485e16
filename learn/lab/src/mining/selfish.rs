//! Selfish mining, `[Eyal14]`: a pool withholds its blocks, so that the others waste their work.

use anyhow::Result;
use clap::{Args, value_parser};

use super::race::{Estimate, Mined, Outcome, Referee, SHARE_MAX, Z};
use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};

/// Options of `selfish-mining`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The honest hash rate that builds on the pool's block in a tie, in per cent: one or two values.
    #[arg(long, num_args = 1..=2, default_values_t = [0, 50], value_parser = crate::within(..=100))]
    gamma: Vec<u64>,
    /// Races for each row. A race ends when all miners are on one branch.
    #[arg(long, default_value_t = 50_000, value_parser = value_parser!(u32).range(1_000..=10_000_000))]
    races: u32,
    /// Another seed gives other races.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const SHARES: [u64; 6] = [10, 20, 25, 30, 35, SHARE_MAX];

/// Both are in per cent.
#[derive(Clone, Copy)]
struct Pool {
    share: u64,
    gamma: u64,
}

impl Pool {
    /// Its share of the chain, in per cent.
    fn exact(self) -> f64 {
        let [share, gamma] = [self.share, self.gamma].map(|it| it as f64 / 100.0);
        let won = share * (1.0 - share).powi(2) * (4.0 * share + gamma * (1.0 - 2.0 * share))
            - share.powi(3);
        100.0 * won / (1.0 - share * (1.0 + (2.0 - share) * share))
    }

    fn race(self, referee: &mut Referee) -> Result<Outcome> {
        let (mut public, mut secret) = (0, 0);
        // The pool publishes when an honest block leaves it a lead of one at most.
        while public == 0 || secret > public + 1 {
            if referee.finds(self.share) {
                secret += 1
            } else {
                public += 1
            }
        }
        let tie_breaker = if referee.finds(self.share) {
            Mined::Attacker
        } else if referee.finds(self.gamma) {
            Mined::HonestOnAttacker
        } else {
            Mined::Honest
        };
        referee.decide([
            (Mined::Honest, public),
            (Mined::Attacker, secret),
            (tie_breaker, u32::from(secret == public)),
        ])
    }

    /// Blocks depend on each other and races do not, so the error is that of a ratio over races.
    fn measure(self, races: u32, referee: &mut Referee) -> Result<Estimate> {
        let outcomes: Vec<_> = (0..races)
            .map(|_| self.race(referee))
            .collect::<Result<_>>()?;
        let blocks = outcomes
            .iter()
            .map(|it| (100.0 * f64::from(it.of_attacker), f64::from(it.length)));
        let length: f64 = blocks.clone().map(|(_, all)| all).sum();
        let value = blocks.clone().map(|(own, _)| own).sum::<f64>() / length;
        let squares: f64 = blocks.map(|(own, all)| (own - value * all).powi(2)).sum();
        let radius = Z * squares.sqrt() / length;
        Ok(Estimate {
            value,
            low: value - radius,
            high: value + radius,
        })
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    say!(
        "A pool keeps its blocks secret until the honest miners have almost caught up. In a tie, the part gamma of them builds on the \
         pool's block. An honest pool's share of the chain would equal its share of the hash rate. Each row has {} races.\n",
        arguments.races
    );
    let mut referee = Referee::new(arguments.seed);
    let mut table = Table::new([
        "gamma, %",
        "hash rate, %",
        "share of the chain, %",
        "99 % interval",
        "exact",
    ]);
    let (mut lines, mut verdicts, mut inside) = (Vec::new(), Vec::new(), 0);
    for &gamma in &arguments.gamma {
        let mut curves =
            ["exact", "measured"].map(|name| Line::new(format!("gamma {gamma} %: {name}"), []));
        let mut pays = None;
        for share in SHARES {
            let pool = Pool { share, gamma };
            let earned = pool.measure(arguments.races, &mut referee)?;
            inside += usize::from(earned.contains(pool.exact()));
            pays = pays.or((earned.low > share as f64).then_some(share));
            table.add([
                &gamma,
                &share,
                &format!("{:.2}", earned.value),
                &format!("{:.2} to {:.2}", earned.low, earned.high),
                &format!("{:.2}", pool.exact()),
            ]);
            curves[0].points.push((share as f64, pool.exact()));
            curves[1].points.push((share as f64, earned.value));
        }
        lines.extend(curves);
        let threshold = 100.0 * (100 - gamma) as f64 / (300 - 2 * gamma) as f64;
        let found = pays.map_or("no pool clearly gained".into(), |it| {
            format!("the smallest pool that clearly gained had {it} %")
        });
        verdicts.push(format!(
            "With gamma {gamma} %, {found}; the exact threshold is {threshold:.1} %."
        ));
    }
    table.print();
    lines.push(Line::new(
        "honest mining",
        SHARES.map(|it| (it as f64, it as f64)),
    ));
    Chart::new(
        "What a selfish pool earns",
        [
            "the pool's share of the hash rate, %",
            "its share of the chain, %",
        ],
        lines,
    )
    .write()?;
    let rows = SHARES.len() * arguments.gamma.len();
    conclude(
        [
            (
                "How large must a pool be to gain by withholding?",
                verdicts.join(" "),
            ),
            (
                "Does the formula of Eyal and Sirer hold?",
                format!("The interval contains the exact value in {inside} of {rows} rows."),
            ),
        ],
        [
            "--gamma 100: the pool wins every tie. Can it be too small to gain?",
            "--gamma 90: where is the threshold now?",
        ],
    );
    Ok(())
}

#[test]
fn formula_and_simulation_give_the_published_values() {
    let mut referee = Referee::new(1);
    for (share, gamma, right) in [(40, 0, 48.4), (40, 50, 52.6), (25, 50, 25.0)] {
        let pool = Pool { share, gamma };
        assert!((pool.exact() - right).abs() < 0.05);
        let earned = pool.measure(50_000, &mut referee).unwrap();
        assert!(
            earned.contains(right) && earned.high - earned.low < 3.0,
            "{earned:?}"
        );
    }
}
