//! The files in a data directory through which the operator's commands reach its server.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use model::config::Secret;

use crate::failure::Failure;
use crate::secret;

pub const TOKEN_FILE: &str = "ops-token";
pub const ADDRESS_FILE: &str = "ops-address";
pub const CERTIFICATE_FILE: &str = "ops-certificate";
pub const SETTINGS_FILE: &str = "ops-settings";

/// Creates a token for this start of the server and writes it to the data directory. If a full disk
/// keeps the previous token in the file, that one stays valid.
///
/// # Errors
/// If no random numbers are available, or the token cannot be written.
pub(crate) fn write_token(data_dir: &Path) -> Result<Secret, Failure> {
    let token = secret::generate()?;
    leave(data_dir, TOKEN_FILE, &token)?;

    // On a file system that copies on write, even overwriting needs space.
    let stored = fs::read_to_string(data_dir.join(TOKEN_FILE)).unwrap_or_default();
    let stored = stored.trim_end();
    let is_token =
        stored.len() == token.len() && stored.bytes().all(|byte| byte.is_ascii_hexdigit());
    let valid = if is_token { stored } else { &token };
    Ok(Secret::new(valid.as_bytes().to_vec()))
}

/// Writes the server's address to the data directory, and whether it uses TLS.
///
/// # Errors
/// If the file cannot be written.
pub(crate) fn write_address(
    data_dir: &Path,
    listen: SocketAddr,
    is_tls: bool,
) -> Result<(), Failure> {
    let scheme = if is_tls { "https" } else { "http" };
    let ip = match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    leave(data_dir, ADDRESS_FILE, &format!("{scheme}://{}", SocketAddr::new(ip, listen.port())))
}

/// Writes the server's certificate to the data directory, in PEM. The operator's client trusts only
/// this one.
///
/// # Errors
/// If the file cannot be written.
pub(crate) fn write_certificate(data_dir: &Path, certificate: &str) -> Result<(), Failure> {
    leave(data_dir, CERTIFICATE_FILE, certificate.trim_end())
}

/// Writes the path of the server's file of settings to the data directory, or removes that of an
/// earlier start.
///
/// # Errors
/// If the record cannot be written or removed.
pub(crate) fn write_settings_path(data_dir: &Path, file: Option<&Path>) -> Result<(), Failure> {
    if let Some(path) = file.and_then(Path::to_str) {
        return leave(data_dir, SETTINGS_FILE, path);
    }

    let record = data_dir.join(SETTINGS_FILE);
    match fs::remove_file(&record) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(Failure::failed(format!("cannot remove {}: {error}", record.display())))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Writes a line to a file that only its owner may read. The file is replaced atomically, unless
/// the disk is full.
fn leave(data_dir: &Path, name: &str, line: &str) -> Result<(), Failure> {
    let (place, fresh) = (data_dir.join(name), data_dir.join(format!("{name}.new")));
    let write = || -> io::Result<()> {
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&fresh)?;
        writeln!(file, "{line}")?;
        fs::rename(&fresh, &place)
    };
    let Err(error) = write() else { return Ok(()) };
    if !matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) {
        return Err(Failure::failed(format!("cannot write {}: {error}", place.display())));
    }
    // The server must still serve reads and deletions.
    if let Err(error) = overwrite(&place, line) {
        let file = place.display();
        tracing::warn!(%file, %error, "the disk is full: this file may be out of date until a restart");
    }
    Ok(())
}

/// Writes a line into the space that a file has already.
fn overwrite(path: &Path, line: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).open(path)?;
    writeln!(file, "{line}")?;
    file.set_len(line.len() as u64 + 1)
}
