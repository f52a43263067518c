//! Settings of certificate files: for TLS with clients, and for TLS between nodes.

use std::path::PathBuf;

use super::variables::*;
use super::{Problem, Reader};

/// PEM files for TLS with clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerTlsFiles {
    /// The server's certificate, and the intermediate certificates up to one that clients trust.
    pub certificate: PathBuf,
    /// The certificate's key.
    pub key: PathBuf,
}

/// PEM files for mutual TLS between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The node's certificate, and the intermediate certificates up to one that the authorities
    /// signed.
    pub certificate: PathBuf,
    /// The certificate's key.
    pub key: PathBuf,
    /// The certificates of the authorities that sign nodes' certificates. They must sign no others.
    pub authorities: PathBuf,
}

impl Reader<'_> {
    /// The certificate files for clients; `None` for connections without TLS.
    pub(super) fn server_tls(&self) -> Result<Option<ServerTlsFiles>, Problem> {
        let files = self.all_or_none([TLS_CERT, TLS_KEY], "TLS for clients needs both")?;
        Ok(files.map(|[certificate, key]| ServerTlsFiles { certificate, key }))
    }

    /// The certificate files for other nodes; `None` for connections without TLS.
    pub(super) fn tls(&self) -> Result<Option<TlsFiles>, Problem> {
        let variables = [PEER_TLS_CERT, PEER_TLS_KEY, PEER_TLS_CA];
        let files = self.all_or_none(variables, "TLS between nodes needs all three")?;
        Ok(files.map(|[certificate, key, authorities]| TlsFiles { certificate, key, authorities }))
    }

    fn all_or_none<const N: usize>(
        &self,
        variables: [Variable; N],
        why: &str,
    ) -> Result<Option<[PathBuf; N]>, Problem> {
        let files = variables.map(|variable| self.get(&variable).map(PathBuf::from));
        let Some(given) = files.iter().position(Option::is_some) else { return Ok(None) };
        let missing = variables.iter().zip(&files).filter(|(_, file)| file.is_none());
        let missing: Vec<&str> = missing.map(|(variable, _)| variable.name).collect();
        if missing.is_empty() {
            return Ok(Some(files.map(Option::unwrap_or_default)));
        }
        let text = format!("{} is set, but not {}", variables[given].name, missing.join(" and "));
        Err(Problem(format!("{text}; {why}")))
    }
}
