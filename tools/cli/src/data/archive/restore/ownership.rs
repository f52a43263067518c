//! Finds out whether the server owns the archive. Only its owner may leave events in an archive, or
//! remove anything from it.

use std::thread;
use std::time::{Duration, Instant};

use model::error::Fatal;
use model::ids::ArchiveId;

use super::Restoring;
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::export_format::GivenArchive;
use crate::data::import::{Ownership, ServerArchive, Target};

/// Several times the longest wait for the response to a claim.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The server's relation to the archive that is restored.
#[derive(Debug)]
pub(crate) enum Access {
    Owner,
    /// The running cluster with this id owns the archive.
    Rejected(String),
    /// The server cannot own the archive, for this reason.
    None(String),
}

/// An archive, and the server that may own it.
pub(crate) struct Claimant<'a> {
    pub(crate) source: &'a GivenArchive,
    pub(crate) target: &'a Target,
}

impl Restoring<'_> {
    pub(super) fn claimant(&self) -> Claimant<'_> {
        Claimant { source: self.source, target: self.target }
    }

    /// The archive's id if its sessions are attached, and `None` if they are copied.
    ///
    /// # Errors
    /// If another cluster owns the packed archive that the server uses.
    pub(super) fn archive_to_attach(&self) -> Result<Option<ArchiveId>, Failure> {
        if !self.source.browser.capabilities().map_err(Failure::failed)?.takes_parts() {
            return Ok(None);
        }
        match self.claimant().access()? {
            Access::Owner => Ok(self.source.id),
            Access::Rejected(owner) => Err(rejected(&owner)),
            Access::None(why) => {
                output::note(&format!("all events are copied to the server, because {why}"));
                Ok(None)
            }
        }
    }
}

impl Claimant<'_> {
    /// Waits until the server's claim is decided.
    pub(crate) fn access(&self) -> Result<Access, Failure> {
        self.await_access(false)
    }

    /// Fails if a restore would, because another cluster owns the server's packed archive.
    pub(crate) fn check_unclaimed(&self) -> Result<(), Failure> {
        let capabilities = self.source.browser.capabilities().map_err(Failure::failed)?;
        match capabilities.takes_parts().then(|| self.access()).transpose()? {
            Some(Access::Rejected(owner)) => Err(rejected(&owner)),
            Some(Access::Owner | Access::None(_)) | None => Ok(()),
        }
    }

    /// Makes the server's cluster the owner, and waits until the server knows it.
    pub(crate) fn take_over(&self) -> Result<(), Failure> {
        let Access::None(why) = self.await_access(true)? else { return Ok(()) };
        Err(Failure::new(Fatal::Configuration, format!("cannot take the archive over: {why}")))
    }

    fn await_access(&self, takes_over: bool) -> Result<Access, Failure> {
        let (began, mut has_explained, mut given) = (Instant::now(), false, None);
        loop {
            let server = match self.shared_archive()? {
                Ok(server) => server,
                Err(why) => return Ok(Access::None(why)),
            };
            let owner = server.owner.unwrap_or_default();
            let cluster = server.cluster.and_then(|id| u64::from_str_radix(&id, 16).ok());
            match server.ownership {
                Ownership::Owner => return Ok(Access::Owner),
                // The server learns of a takeover when it next checks the archive.
                Ownership::Claiming | Ownership::Rejected if takes_over => {
                    if let Some(cluster) = cluster.filter(|_| given != Some(server.holder)) {
                        self.source
                            .browser
                            .give_to(cluster, server.holder)
                            .map_err(Failure::failed)?;
                        output::note(&format!("the archive now belongs to cluster {cluster:016x}"));
                        given = Some(server.holder);
                    }
                }
                Ownership::Rejected => return Ok(Access::Rejected(owner)),
                Ownership::Claiming if !std::mem::replace(&mut has_explained, true) => {
                    output::note(&format!(
                        "the archive belonged to cluster {owner}; waiting a few seconds to be sure \
                         that the former owner has stopped"
                    ));
                }
                Ownership::Claiming | Ownership::Unknown => {}
            }
            if TIMEOUT < began.elapsed() {
                let (seconds, cause) = (TIMEOUT.as_secs(), server.error);
                let cause = cause.unwrap_or_else(|| "see `starcite status`".to_owned());
                let text =
                    format!("the server does not own the archive after {seconds} s: {cause}");
                return Err(Failure::failed(text));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// The server's archive if it is the restored one, or why the server cannot own that.
    fn shared_archive(&self) -> Result<Result<ServerArchive, String>, Failure> {
        Ok(match self.target.archive()? {
            None => Err("the server has no archive".to_owned()),
            Some(server) if !server.is(self.source) => {
                Err(format!("the server uses another archive ({})", server.place))
            }
            Some(server) => Ok(server),
        })
    }
}

fn rejected(owner: &str) -> Failure {
    Failure::failed(format!(
        "cluster {owner} owns the archive and is running, so nothing was restored. Stop that \
         cluster and restart this one, or pass `--take-over`. For a drill, give this cluster \
         another archive or none"
    ))
}
