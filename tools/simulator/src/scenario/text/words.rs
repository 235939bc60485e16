//! The tokens of a scenario line: numbers, times, hosts and message patterns.

use clocks::Duration;

use crate::world::clock::Moment;
use crate::world::decision::{Alteration, Decision, FrameKind, Pattern};

pub(super) struct Words<'t> {
    pub(super) rest: Vec<&'t str>,
    /// The highest host that a word may name.
    pub(super) hosts: usize,
}

impl<'t> Words<'t> {
    pub(super) fn skip(&mut self) {
        self.rest.remove(0);
    }

    pub(super) fn is(&self, word: &str) -> bool {
        self.rest.first() == Some(&word)
    }

    pub(super) fn end(&self) -> Result<(), String> {
        match self.rest.first() {
            Some(word) => Err(format!("{word} is an unexpected argument")),
            None => Ok(()),
        }
    }

    pub(super) fn word(&mut self) -> Result<&'t str, String> {
        if self.rest.is_empty() {
            return Err("an argument is missing".into());
        }
        Ok(self.rest.remove(0))
    }

    pub(super) fn number<T: core::str::FromStr>(&mut self) -> Result<T, String> {
        let word = self.word()?;
        word.parse()
            .map_err(|_| format!("{word} is not a valid number here"))
    }

    pub(super) fn after<T: core::str::FromStr>(&mut self, expected: &str) -> Result<T, String> {
        match self.word()? {
            word if word == expected => self.number(),
            word => Err(format!("{expected} was expected, not {word}")),
        }
    }

    pub(super) fn duration(&mut self) -> Result<Duration, String> {
        let word = self.word()?;
        let (digits, mut unit) =
            word.split_at(word.find(char::is_alphabetic).unwrap_or(word.len()));
        if unit.is_empty() {
            unit = self.word().unwrap_or_default();
        }
        let micros = match unit {
            "s" => scaled(digits, 6),
            "ms" => scaled(digits, 3),
            "us" => scaled(digits, 0),
            _ => None,
        };
        let time = micros.map(Duration::from_micros);
        time.ok_or_else(|| format!("{word} is not a time: write 0.5s, 25ms or 300us"))
    }

    pub(super) fn shift(&mut self) -> Result<i64, String> {
        let sign = match self.rest.first() {
            Some(word) if word.starts_with('-') => -1,
            Some(word) if word.starts_with('+') => 1,
            _ => return Err("+300ms, or -300ms".into()),
        };
        self.rest[0] = &self.rest[0][1..];
        let micros = i64::try_from(self.duration()?.as_micros());
        Ok(sign * micros.map_err(|_| "too long")?)
    }

    pub(super) fn host(&mut self) -> Result<u8, String> {
        let word = self.word()?;
        host(word, self.hosts)
    }

    pub(super) fn hosts(&mut self) -> Result<u64, String> {
        let mut all = 0;
        while !self.rest.is_empty() {
            all |= 1 << self.host()?;
        }
        Ok(all)
    }

    pub(super) fn link(&mut self) -> Result<(u8, u8), String> {
        let word = self.word()?;
        let (from, to) = word.split_once("->").ok_or("a link is 1->2")?;
        Ok((host(from, self.hosts)?, host(to, self.hosts)?))
    }

    pub(super) fn pattern(&mut self) -> Result<Pattern, String> {
        let word = self.word()?;
        let kind =
            FrameKind::by_word(word).ok_or_else(|| format!("{word} is not a message type"))?;
        let (from, to) = self.link()?;
        let mut pattern = Pattern {
            kind,
            from,
            to,
            term: None,
            detail: None,
            number: None,
            is_newest: false,
        };
        if self.is("term") {
            pattern.term = Some(self.after("term")?);
        }
        match kind {
            FrameKind::Append | FrameKind::Hollow if self.is("prev") => {
                let prev = self.after("prev")?;
                let count = self.word()?;
                let count = count.strip_prefix('+').and_then(|c| c.parse().ok());
                pattern.detail = Some((prev, count.ok_or("+ and the number of entries")?));
            }
            FrameKind::Ack if self.is("upto") => pattern.detail = Some((self.after("upto")?, 0)),
            FrameKind::Chunk if self.is("of") => {
                pattern.detail = Some((self.after("of")?, self.after("at")?));
            }
            _ if pattern.term.is_some() && pattern.is_bare() => pattern.detail = Some((0, 0)),
            _ => {}
        }
        if let Some(number) = self.rest.first().and_then(|word| word.strip_prefix('#')) {
            pattern.number = Some(number.parse().map_err(|_| "# and a number")?);
            self.skip();
        } else if self.is("last") {
            pattern.is_newest = true;
            self.skip();
        }
        Ok(pattern)
    }

    pub(super) fn proposal(&mut self) -> Result<Decision, String> {
        let host = self.host()?;
        let mut count = 1;
        if self.rest.get(1) == Some(&"x") {
            count = self.number()?;
            self.skip();
        }
        let bytes = self.number()?;
        match self.word()? {
            "bytes" => Ok(Decision::Propose(host, count, bytes)),
            _ => Err("propose n1 2 x 24 bytes".into()),
        }
    }

    pub(super) fn alterations(&mut self) -> Result<Vec<Alteration>, String> {
        let mut all = Vec::new();
        while !self.rest.is_empty() {
            let word = self.word()?;
            let read = |rest: &str| host(rest, self.hosts);
            all.push(match (word.strip_prefix('+'), word.strip_prefix('-')) {
                (Some(rest), _) => match rest.split_once(':') {
                    Some((rest, "learner")) => Alteration::Learner(read(rest)?),
                    Some((rest, "witness")) => Alteration::Witness(read(rest)?),
                    Some(_) | None => Alteration::Voter(read(rest)?),
                },
                (_, Some(rest)) => Alteration::Remove(read(rest)?),
                _ => match (word.strip_prefix('^'), word.strip_prefix('_')) {
                    (Some(rest), _) => Alteration::Promote(read(rest)?),
                    (_, Some(rest)) => Alteration::Demote(read(rest)?),
                    _ => return Err("+n4, +n4:learner, +n4:witness, ^n4, _n4 or -n4".into()),
                },
            });
        }
        Ok(all)
    }
}

fn host(word: &str, hosts: usize) -> Result<u8, String> {
    match word.strip_prefix('n').unwrap_or(word).parse::<u8>() {
        Ok(number) if (1..=hosts).contains(&number.into()) => Ok(number - 1),
        _ => Err(format!("{word} is not among the hosts n1 to n{hosts}")),
    }
}

pub(super) fn moment(word: &str) -> Result<Moment, String> {
    let moment = scaled(word, 3).map(Moment::from_micros);
    moment.ok_or_else(|| format!("{word} is not a time: write milliseconds, as in 12.345"))
}

/// A number with at most `decimals` decimals, times ten to that power.
fn scaled(number: &str, decimals: usize) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() || fraction.len() > decimals {
        return None;
    }
    format!("{whole}{fraction:0<decimals$}").parse().ok()
}
