//! Applies the rules of [`node_io::peer`] for successors and copies to both ports of a server.
//!
//! The Raft group has its lineage in the folder `names`. On the port for chunks a recovery keeps
//! the cluster's id, because the chunks bear it. So a server of a stated copy has a second lineage
//! in its directory, and with that another id in its handshakes: the original and the copy then
//! refuse each other wherever they meet. [`inferred`] does the same for an inferred copy.

use anyhow::{Context as _, Result, ensure};
use node_io::peer::{
    Claim, Intent, Lineage, Objection, Predecessor, Security, Succession, TcpInquiry,
};
use node_io::{ClusterId, Folder, Identity};

use super::directory::{self, Contacts, METADATA_FOLDER, NEW_METADATA_FOLDER, SERVERS};
use super::{Options, inferred, mark, restore, split};
use crate::metadata::Profile;

/// The id that a stated copy of `cluster` has on the port for chunks.
pub(crate) const fn copy_id(cluster: u64) -> ClusterId {
    ClusterId::new(!cluster)
}

/// Changes a server's identity on the port for chunks to that of a stated copy of `cluster`.
pub(super) fn become_copy(identity: &mut Identity, cluster: u64) {
    if identity.cluster.replace(copy_id(cluster)) != Some(copy_id(cluster)) {
        // Directories are copied one after another. Under the old incarnation, the later ones
        // would take the earlier ones for rolled back.
        identity.incarnation = !identity.incarnation;
    }
}

pub(crate) fn claim_of(own: &Profile, intent: Option<Intent>) -> Claim {
    Claim::new(intent, own.raft.iter().chain([&own.peer]).cloned())
}

/// An inquiry without a certificate, to which any listener with TLS counts as a server.
pub(crate) fn inquiry(identity: &Identity) -> Result<TcpInquiry> {
    Ok(TcpInquiry::new(
        &identity.program,
        identity.node,
        Security::Insecure,
    )?)
}

/// Compares a claim with the addresses of the old `servers`. For a successor it also asks at their
/// ports for chunks. The error may be an [`Objection`].
pub(crate) fn decide_among(
    identity: &Identity,
    servers: &[Profile],
    is_asked: impl Fn(&Profile) -> bool,
    claim: &Claim,
) -> Result<Succession> {
    let asked = servers.iter().filter(|server| is_asked(server));
    let addresses = asked.map(|server| server.peer.clone()).collect();
    let predecessor = identity.cluster.map(|cluster| Predecessor {
        cluster,
        addresses,
        last: (0, 0),
    });
    let mut proposal = Lineage::propose(predecessor);
    // A server without an address for chunks has not run since a recovery, which may be repeated.
    proposal.add_aliases(
        servers
            .iter()
            .filter(|server| !server.peer.is_empty())
            .flat_map(|server| claim_of(server, None).own),
    );
    let decided = proposal.decide(claim, &mut inquiry(identity)?)?;
    decided.succession().context("nothing was decided")
}

/// The lineage of a copy that has `id` on the port for chunks, and is made from this server.
pub(super) fn copy_lineage(identity: &Identity, cluster: u64, id: ClusterId) -> Result<Lineage> {
    let original = Predecessor {
        cluster: ClusterId::new(cluster),
        addresses: Vec::new(),
        last: (0, 0),
    };
    let mut proposal = Lineage::propose(Some(original));
    if let Some(present) = identity.cluster.filter(|present| *present != id) {
        proposal.add_ancestor(present);
    }
    let claim = Claim::new(Some(Intent::Copy), []);
    Ok(proposal
        .decide(&claim, &mut inquiry(identity)?)?
        .assign(id, None))
}

/// Makes the server in `folder` one of a stated copy of `cluster`.
pub(crate) fn mark_copy(folder: &mut Folder, identity: &mut Identity, cluster: u64) -> Result<()> {
    copy_lineage(identity, cluster, copy_id(cluster))?.store(folder)?;
    become_copy(identity, cluster);
    Ok(())
}

/// Before the server listens: decides the proposal of its Raft group, and carries out `--as`.
/// `recorded` has the stored addresses, and `contacts` those of this start.
pub(super) fn review(
    options: &Options,
    cluster: u64,
    identity: &mut Identity,
    recorded: &Contacts,
    contacts: &mut Contacts,
    security: &Security,
) -> Result<()> {
    let path = options.dir.join(METADATA_FOLDER);
    let mut names = Folder::unlocked(&path);
    let mut claim = claim_of(&contacts.own, options.intent);
    // The lineage of release 5 has only the addresses for Raft.
    claim.is_in_place = contacts.is_at_former_address();
    ensure!(
        !options.dir.join(NEW_METADATA_FOLDER).try_exists()?,
        "`files recover` or `files restore` was interrupted here; run it again"
    );
    let is_stated_copy = options.intent == Some(Intent::Copy);
    let is_marked = identity.cluster == Some(copy_id(cluster));

    let stored = Identity::load(&mut names).with_context(|| path.display().to_string())?;
    if let Some(group) = stored.and_then(|identity| identity.cluster) {
        let mut inquiry = TcpInquiry::new(&identity.program, identity.node, security.clone())?;
        let reviewed = Lineage::review(&mut names, group, &claim, &mut inquiry);
        match reviewed.map_err(|error| split::explain(options, error.into()))? {
            Some(succession) if succession.intent == Intent::Copy => {
                contacts.forget_former();
                // A copy that has run with an earlier release keeps the identity that its servers share.
                if recorded.is_recovered()
                    && let Some(lineage) =
                        inferred::lineage_for(&options.dir, identity, cluster, group, succession)?
                {
                    mark::store(&options.dir, Some(lineage))?;
                    identity.cluster = Some(group);
                }
            }
            None if is_stated_copy && !is_marked => anyhow::bail!(
                "{}; run `files restore --follow` here first",
                Objection::NotRestored.cause()
            ),
            Some(_) | None => {}
        }
    } else if is_stated_copy && !is_marked && !path.join(restore::PLAN).try_exists()? {
        ensure!(
            options.contact.is_some(),
            "a copy needs --contact with the recovered server of the copy"
        );
        let mut original = recorded.to_dial();
        original.push(recorded.own.clone());
        decide_among(identity, &original, |_| false, &claim)?;
        contacts.forget_former();

        // A restart without these flags must not dial the original, or take its addresses.
        let mut folder = Folder::unlocked(&options.dir);
        directory::store(&mut folder, SERVERS, contacts)?;
        mark_copy(&mut folder, identity, cluster)?;
    }
    Ok(())
}
