//! `mesh init` founds a mesh: it makes the data directory of the first node.
//!
//! This is a command of its own, which an operator runs once. A node with an empty directory cannot
//! tell a new installation from a lost disk while its peers are down. If `mesh serve` founded a
//! mesh then, the writes that it acknowledged would never reach the real one.

use std::path::PathBuf;

use anyhow::Context;
use node_io::Folder;

use crate::node::{Node, Start};
use crate::roster::Id;

/// The arguments of `mesh init`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The data directory of the first node. It must not hold a node's data, and is created if it
    /// is missing.
    #[arg(long, value_name = "DIRECTORY")]
    dir: PathBuf,
    /// The id of that node, from 1 to 16.
    #[arg(long)]
    id: Id,
}

/// Founds a mesh. Returns a summary for the user.
///
/// # Errors
/// The directory cannot be written, or already holds a node.
pub fn run(options: &Options) -> anyhow::Result<String> {
    let (id, shown) = (options.id, options.dir.display());
    create(options).with_context(|| format!("cannot use {shown}"))?;
    Ok(format!(
        "node {id} begins a new mesh: run `mesh serve --dir {shown} --id {id}`, and let the others \
         join it"
    ))
}

fn create(options: &Options) -> anyhow::Result<()> {
    let folder = Folder::open(&options.dir)?;
    // The node learns its address when it serves.
    let mut node = Node::open(folder, options.id, "", Start::Init)?;
    Ok(node.storage.close()?)
}
