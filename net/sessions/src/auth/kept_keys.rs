//! Keeps the issuer's last key set in the data directory, so that a server can start and verify
//! tokens while the issuer is unavailable.
//!
//! ```text
//! starcite issuer keys 1
//! {"fetched_at":1798761600,"url":"https://issuer.example/jwks.json"}
//! {"keys":[...]}
//! crc32 1b2c3d4e
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use model::json::Json;
use model::limits::JWKS_BYTES_MAX;
use serde_json::json;

const FILE: &str = "issuer-keys";
const FILE_TEMPORARY: &str = "issuer-keys.tmp";
const TITLE: &str = "starcite issuer keys 1\n";
const CHECKSUM: &str = "\ncrc32 ";
/// The largest file: a key set, its URL and its time.
const BYTES_MAX: u64 = JWKS_BYTES_MAX + 64 * 1024;

/// The file with the last key set of one URL.
#[derive(Debug)]
pub(super) struct KeptKeys {
    data_dir: PathBuf,
    url: Box<str>,
}

/// A key set, and when it was fetched, in seconds since 1970.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Kept {
    pub(super) document: Vec<u8>,
    pub(super) fetched_at: u64,
}

impl KeptKeys {
    pub(super) fn new(data_dir: &Path, url: &str) -> KeptKeys {
        KeptKeys { data_dir: data_dir.to_owned(), url: url.into() }
    }

    /// Replaces the stored key set, durably. Blocks.
    ///
    /// # Errors
    /// Those of the operating system; the earlier key set is then still there.
    pub(super) fn write(&self, kept: &Kept) -> io::Result<()> {
        let about = json!({"url": self.url, "fetched_at": kept.fetched_at}).to_string();
        let mut bytes = [TITLE.as_bytes(), about.as_bytes(), b"\n", &kept.document].concat();
        let checksum = format!("{CHECKSUM}{:08x}\n", crc32fast::hash(&bytes));
        bytes.extend(checksum.as_bytes());
        let temporary = self.data_dir.join(FILE_TEMPORARY);
        let mut options = OpenOptions::new();
        let mut file =
            options.write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        file.write_all(&bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, self.data_dir.join(FILE))?;
        File::open(&self.data_dir)?.sync_all()
    }

    /// The stored key set, if it is from the same URL.
    ///
    /// # Errors
    /// Why the file cannot be used.
    pub(super) fn read(&self) -> Result<Option<Kept>, String> {
        let (path, mut bytes) = (self.data_dir.join(FILE), Vec::new());
        match File::open(&path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
        }
        let (url, kept) = decode(&bytes).ok_or_else(|| format!("{} is damaged", path.display()))?;
        Ok((*url == *self.url).then_some(kept))
    }
}

/// Splits a file into the URL and the key set fetched from it.
fn decode(bytes: &[u8]) -> Option<(String, Kept)> {
    // The checksum has a fixed length.
    let (sealed, checksum) =
        bytes.split_at_checked(bytes.len().checked_sub(CHECKSUM.len() + 9)?)?;
    let expected = format!("{CHECKSUM}{:08x}\n", crc32fast::hash(sealed));
    let lines =
        sealed.strip_prefix(TITLE.as_bytes()).filter(|_| checksum == expected.as_bytes())?;
    let end = lines.iter().position(|byte| *byte == b'\n')?;
    let about = Json::parse(&lines[..end]).ok()?;
    let kept = Kept {
        document: lines[end + 1..].to_vec(),
        fetched_at: about.member("fetched_at").as_u64()?,
    };
    Some((about.member("url").as_str()?.into_owned(), kept))
}
