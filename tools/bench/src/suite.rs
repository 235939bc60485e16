//! A suite: groups of contenders that do the same work, measured together and printed as tables.

use std::io;

use crate::contender::{Load, Registered, Side};
use crate::measure::{Effort, instructions, measure};
use crate::table::{Row, render, render_shares};
use crate::{calls, consensus, driven, liars, members, quorums, rings, stamps};

/// Contenders that do the same work.
pub(crate) struct Group {
    /// As given to `bench cell`.
    pub(crate) name: &'static str,
    /// What the table says it is.
    pub(crate) title: &'static str,
    /// What a cost is divided by.
    pub(crate) operation: &'static str,
    /// What of the load the title names.
    pub(crate) shape: Shape,
    pub(crate) contenders: &'static [&'static [Registered]],
}

/// What makes one cell of a group differ from another.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    /// Nothing: there is one.
    Single,
    /// The number of members.
    Members,
    /// Members, and the length of a key.
    Keys,
    /// Members, length of an entry, entries in flight.
    Entries,
}

/// What to run of a suite.
pub(crate) struct Selection {
    /// One small set of loads.
    pub(crate) quick: bool,
    /// Count instructions too.
    pub(crate) instructions: bool,
    /// Only contenders whose name contains one of these; all, if empty. The floor and ours always run.
    pub(crate) only: Vec<String>,
    pub(crate) effort: Effort,
}

/// A group and the load it is measured under.
pub(crate) type Cell = (&'static Group, Load);

/// Measures the cells and prints each table when it is done.
///
/// # Errors
///
/// Instructions could not be counted.
pub(crate) fn run(cells: Vec<Cell>, selection: &Selection) -> io::Result<()> {
    for (group, load) in cells {
        let contenders = group.selected(&selection.only);
        let mut costs = measure(&contenders, load, selection.effort);
        if selection.instructions {
            for (contender, cost) in contenders.iter().zip(&mut costs) {
                cost.instructions = Some(instructions(contender, group.name, load)?);
            }
        }
        let rows: Vec<Row<'_>> = contenders
            .into_iter()
            .zip(costs)
            .map(|(contender, cost)| Row { contender, cost })
            .collect();
        println!("{}", render(&group.title(load), group.operation, &rows));
        if let Some(shares) = render_shares(&rows) {
            println!("{shares}");
        }
    }
    Ok(())
}

/// The contender of that group and name, in any suite.
pub(crate) fn find(group: &str, name: &str) -> Option<&'static Registered> {
    let mut groups = consensus::GROUPS
        .iter()
        .chain(&driven::GROUPS)
        .chain(&liars::GROUPS)
        .chain(&stamps::GROUPS)
        .chain(&quorums::GROUPS)
        .chain(&rings::GROUPS)
        .chain(&members::GROUPS)
        .chain(&calls::GROUPS);
    let group = groups.find(|candidate| candidate.name == group)?;
    group.all().find(|contender| contender.name == name)
}

impl Group {
    pub(crate) fn all(&self) -> impl Iterator<Item = &'static Registered> {
        self.contenders.iter().copied().flatten()
    }

    fn selected(&self, only: &[String]) -> Vec<&'static Registered> {
        self.all()
            .filter(|contender| match contender.side {
                Side::Floor | Side::Ours => true,
                Side::Peer => {
                    only.is_empty()
                        || only
                            .iter()
                            .any(|part| contender.name.contains(part.as_str()))
                }
            })
            .collect()
    }

    fn title(&self, load: Load) -> String {
        let Load {
            members,
            payload_bytes,
            window,
        } = load;
        let title = self.title;
        match self.shape {
            Shape::Single => title.to_owned(),
            Shape::Members => format!("{title}: n = {members}"),
            Shape::Keys => format!("{title}: n = {members}, {payload_bytes} B"),
            Shape::Entries => {
                format!("{title}: n = {members}, {payload_bytes} B, w = {window}")
            }
        }
    }
}
