//! Clients read flushed chats from the page cache, which must neither keep erased text nor hide the
//! disk from the scrub.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use runtime::{direct, page_cache};
use serde_json::json;

use crate::harness::confined;
use crate::harness::deletion::AT_ONCE;
use crate::harness::disk::chunks;
use crate::harness::operator::metric;
use crate::harness::random::noise;
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;

/// Without core dumps, only root can list a server's open files.
const SETTINGS: [(&str, &str); 3] =
    [("STARCITE_SHARDS", "1"), ("STARCITE_CORE_DUMPS", "true"), AT_ONCE];

/// Creates two chats, and returns them with their chunk.
fn flushed_chats(server: &Server) -> ([String; 2], PathBuf) {
    let api = server.api();
    let chats = [api.session("first"), api.session("second")];
    for chat in &chats {
        let events: Vec<_> = (0..20).map(|seed| loose(&noise(seed, 1_000))).collect();
        api.append(chat, &json!({"events": events})).expect(201);
    }
    api.flush();
    let [chunk] = &chunks(server)[..] else { panic!("one flush writes one chunk") };
    (chats, chunk.canonicalize().unwrap())
}

/// The server's open chunks and tables. The kernel appends ` (deleted)` to an unlinked one.
fn open_files(server: &Server) -> Vec<String> {
    let links = fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("the server runs");
    let paths = links.filter_map(|link| fs::read_link(link.ok()?.path()).ok());
    let paths = paths.map(|path| path.display().to_string());
    paths.filter(|path| path.contains("/chunk-") || path.contains("/table-")).collect()
}

fn cached_pages(path: &Path) -> Option<u64> {
    let file = File::open(path).unwrap();
    page_cache::cached_pages(&file, 0, file.metadata().unwrap().len())
}

#[test]
fn no_descriptor_names_an_unlinked_file_after_an_erasure() {
    let mut server = Server::start_with(&SETTINGS);
    let ([first, second], chunk) = flushed_chats(&server);
    // After a start, the chats are only in their chunk and their table.
    server.kill();
    server.run();
    let api = server.api();
    let name = chunk.display().to_string();
    let erase = |chat: &str| {
        // A file that is opened while another one is replaced does not stay open.
        until("a read leaves the chunk open", || {
            assert_eq!(api.events(chat).len(), 20);
            open_files(&server).contains(&name)
        });
        api.delete(chat);
        api.await_erased(chat);
        let open = open_files(&server);
        assert!(!open.contains(&format!("{name} (deleted)")), "{open:?}");
        // A merge may be removing a table just now.
        until("no open file is unlinked", || {
            open_files(&server).iter().all(|path| !path.ends_with("(deleted)"))
        });
    };

    // As for a chunk that a backup has linked, the erasure renames a copy over it.
    fs::hard_link(&chunk, server.directory().join("backup")).unwrap();
    erase(&first);
    assert!(chunk.exists());

    erase(&second);
    until("the chunk is removed and closed", || {
        !chunk.exists() && open_files(&server).iter().all(|path| !path.starts_with(&name))
    });
}

#[test]
fn the_scrub_reads_with_direct_io() {
    let server =
        Server::start_with(&[&SETTINGS[..], &[("STARCITE_SCRUB_INTERVAL", "1s")]].concat());
    let (_, chunk) = flushed_chats(&server);
    direct::drop_cached(&chunk).unwrap();
    let is_buffered = confined::current() == Some(confined::Confinement::Buffered);
    // An old kernel does not tell, and a file system in memory has only its cache.
    if is_buffered || cached_pages(&chunk).is_none() || is_in_memory(&chunk) {
        return;
    }

    let scrubbed = || metric(&server.api(), "starcite_chunk_blocks_scrubbed_total");
    let before = scrubbed();
    until("the scrub has read both blocks", || {
        assert_eq!(cached_pages(&chunk), Some(0), "any other read fills the cache");
        scrubbed() >= before + 3.0
    });
    assert_eq!(cached_pages(&chunk), Some(0));
}

fn is_in_memory(path: &Path) -> bool {
    rustix::fs::statfs(path).unwrap().f_type == libc::TMPFS_MAGIC
}
