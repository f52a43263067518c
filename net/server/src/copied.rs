//! Starting on a copy of a node's data directory. The copy may lack promises that the node has made
//! to others since, such as votes and acknowledgements, so it must not continue as the same member
//! unconditionally.

use net::NewNode;
use node::DataDir;
use node::storage::data_dir::provenance::{ORIGIN, Provenance};

use crate::failure::Failure;

/// Decides as which member a node continues. `new_node` describes the node as its directory does.
/// Returns what the directory is to the cluster: the original if no other node has a part in it, a
/// backup if the node continues as a new member.
///
/// # Errors
/// If the directory cannot be read or written, or the peer port cannot be opened.
pub(crate) fn settle(data_dir: &mut DataDir, new_node: NewNode) -> Result<Provenance, Failure> {
    let provenance = data_dir.provenance();
    if provenance == Provenance::Original {
        return Ok(provenance);
    }
    let successor = data_dir.draw_successor().map_err(Failure::failed)?;
    let (member, made_at) = (successor.member(), successor.made_at);
    // Without a cluster there are no promises to keep.
    let Some(founding) = &successor.founding else {
        data_dir.succeed(successor)?;
        return Ok(Provenance::Original);
    };
    let names_others = data_dir.names_others()?;
    if names_others && provenance == Provenance::Moved {
        let origin = data_dir.path().join(ORIGIN);
        tracing::warn!(
            "the data directory was copied from another location, perhaps while the node ran: the node neither votes nor leads \
             until all other nodes have responded, or a leader has replicated all entries to it. If the node was \
             stopped since the copy, and another node is permanently lost, remove {} and restart this node",
            origin.display()
        );
        return Ok(provenance);
    }
    let new_node = NewNode { member, made_at, ..new_node };
    let is_known = || new_node.is_known(founding.cluster).map_err(Failure::failed);
    if !names_others && !is_known()? {
        tracing::info!("the data directory is a copy of a node without peers: it is used as it is");
        data_dir.make_original()?;
        return Ok(Provenance::Original);
    }
    tracing::warn!(
        %member,
        "the data directory is a backup: the node joins its cluster as a new member, which votes when its log \
         is up to date. If most nodes have lost their directories or start on backups, no group can elect a \
         leader: start all nodes with empty directories, then run `starcite restore` with the backups"
    );
    data_dir.succeed(successor)?;
    Ok(Provenance::Backup)
}
