//! The checks of a start that change nothing, so that they can run beside a running server.

use std::path::{Path, PathBuf};

use archive::Browser;
use model::config::{Adapter, ServeConfig};
use model::error::Fatal;
use net::{Credentials, ServerTls};
use node::DataDir;
use node::storage::dry_run;
use rustix::fs::{Access, access};

use crate::failure::Failure;
use crate::serve::{cores_default, wanted};
use crate::{machine, ports};

/// Tries each step of a start that can fail on this machine. Returns how the start would go.
pub fn dry_run(config: &ServeConfig) -> Result<&'static str, Failure> {
    let cores = config.cores.unwrap_or_else(cores_default);
    let wanted = wanted(config, cores);
    let found = DataDir::examine(&config.data_dir, &config.cluster.own, wanted)?;
    let dir = writable(&config.data_dir)?;
    let shards = match &found {
        Some(manifest) => manifest.placement.shards(),
        None => wanted.shards.unwrap_or(wanted.shards_default),
    };
    machine::connections_max(config.connections_max, cores, shards)?;
    machine::prepare(config, &dir, cores, shards)?;
    let is_running = dry_run::is_in_use(&config.data_dir);
    let check_port = if is_running { ports::check_allowed } else { ports::await_free };
    ports::of(config).try_for_each(|(address, settings)| check_port(address, settings))?;
    let Some(manifest) = found else { return Ok("; it creates a new data directory") };
    dry_run::open(&config.data_dir, &manifest)?;
    Ok(if is_running {
        " once the running one has stopped; it continues with the existing data"
    } else {
        "; it continues with the existing data"
    })
}

/// Checks that everything named in the settings is usable: certificates, keys, the archive's
/// address. A server runs the same check first, so it refuses the same settings as `serve --check`.
///
/// # Errors
/// The first unusable setting. For a file, the exit status lets systemd restart the server: at
/// boot, another program may still have to create, fill or hand over the file.
pub fn usable(config: &ServeConfig) -> Result<(), Failure> {
    if let Adapter::S3(s3) = &config.archive.adapter {
        archive::check_s3_addresses(s3).map_err(|why| Failure::new(Fatal::Configuration, why))?;
    }
    Credentials::load(&config.cluster).map_err(Failure::failed)?;
    if let Some(files) = &config.tls {
        ServerTls::load(files, Box::new(|_| {})).map_err(Failure::failed)?;
    }
    match config.archive.adapter {
        Adapter::None => Ok(()),
        Adapter::Local { .. } | Adapter::S3(_) | Adapter::Postgres(_) => {
            Browser::new(&config.archive).map(drop).map_err(Failure::failed)
        }
    }
}

/// Checks that this user may write to a directory, or create it. Returns the directory, or its
/// nearest existing parent.
fn writable(data_dir: &Path) -> Result<PathBuf, Failure> {
    let whole = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let there = whole.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("/"));
    access(there, Access::WRITE_OK | Access::EXEC_OK).map_err(|error| {
        Failure::failed(format!("cannot write to {}: {error}", there.display()))
    })?;
    Ok(there.to_owned())
}
