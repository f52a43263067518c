//! The archive of one test, in any store and layout, and the commands that read it.

mod snapshots;

use std::path::PathBuf;
use std::process::Command;

use archive::Browser;
use model::config::ArchiveSettings;
use model::ids::SessionId;
use serde_json::Value;
use services::{Bucket, MemoryStore, Postgres, Seaweed};

use crate::harness::archive::{borrowed, local, s3};
use crate::harness::deletion::has_text;
use crate::harness::directory::Directory;
use crate::harness::operator::{ask, metric, run};
use crate::harness::server::{Server, starcite};
use crate::harness::wait::until;

/// Creates a test of each case for each layout, with the case's attributes.
macro_rules! for_each_layout {
    (@ $layout:ident $($(#[$attribute:meta])* $case:ident)*) => {
        mod $layout {
            $(
                #[test]
                $(#[$attribute])*
                fn $case() {
                    super::$case(stringify!($layout));
                }
            )*
        }
    };
    ($($cases:tt)*) => {
        crate::storage::test_archive::for_each_layout!(@ v1 $($cases)*);
        crate::storage::test_archive::for_each_layout!(@ packed $($cases)*);
    };
}
pub(super) use for_each_layout;

/// An archive that no other test uses.
pub(super) struct Archive {
    environment: Vec<(&'static str, String)>,
    place: Place,
}

enum Place {
    Directory(Directory),
    Bucket(MemoryStore),
    /// The name of a bucket in a real S3 server.
    S3Server(String),
    Database(&'static str),
    /// A store that the test runs itself, or reaches through a proxy.
    Other,
}

impl Archive {
    pub(super) fn local(layout: &str) -> Archive {
        let directory = Directory::for_server();
        Archive::new(local(&directory).to_vec(), layout, Place::Directory(directory))
    }

    pub(super) fn bucket(store: &MemoryStore, layout: &str) -> Archive {
        Archive {
            place: Place::Bucket(store.clone()),
            ..Archive::at_bucket(&store.bucket("events"), layout)
        }
    }

    pub(super) fn s3_server(name: &str, layout: &str) -> Archive {
        let bucket = Seaweed::shared().bucket(name);
        Archive {
            place: Place::S3Server(bucket.name.clone()),
            ..Archive::at_bucket(&bucket, layout)
        }
    }

    pub(super) fn postgres(database: &'static str) -> Archive {
        let url = Postgres::shared().database(database);
        Archive { place: Place::Database(database), ..Archive::at_database(&url) }
    }

    pub(super) fn at_bucket(bucket: &Bucket, layout: &str) -> Archive {
        let environment = s3(bucket).map(|(name, value)| (name, value.to_owned())).to_vec();
        Archive::new(environment, layout, Place::Other)
    }

    /// A database has no layouts, so the server ignores that setting.
    pub(super) fn at_database(url: &str) -> Archive {
        let environment = [("STARCITE_ARCHIVE_ADAPTER", "postgres"), ("DATABASE_URL", url)];
        let environment = environment.map(|(name, value)| (name, value.to_owned())).to_vec();
        Archive::new(environment, "v1", Place::Other)
    }

    fn new(mut environment: Vec<(&'static str, String)>, layout: &str, place: Place) -> Archive {
        environment.push(("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "100".to_owned()));
        Archive { environment, place }.set("STARCITE_ARCHIVE_LAYOUT", layout)
    }

    pub(super) fn set(self, name: &'static str, value: &str) -> Archive {
        let mut archive = self.unset(name);
        archive.environment.push((name, value.to_owned()));
        archive
    }

    pub(super) fn unset(mut self, name: &str) -> Archive {
        self.environment.retain(|(known, _)| *known != name);
        self
    }

    pub(super) fn settings(&self) -> Vec<(&str, &str)> {
        borrowed(&self.environment)
    }

    /// Its settings and further ones.
    pub(super) fn with<'a>(&'a self, settings: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        [&self.settings()[..], settings].concat()
    }

    pub(super) fn start(&self, settings: &[(&str, &str)]) -> Server {
        Server::start_with(&self.with(settings))
    }

    /// The same although the archive is full, unreachable or another cluster's.
    pub(super) fn start_opened(&self, settings: &[(&str, &str)]) -> Server {
        Server::start_opened(&self.with(settings))
    }

    pub(super) fn path(&self) -> PathBuf {
        let Place::Directory(directory) = &self.place else { panic!("it is no directory") };
        directory.path().join("archive")
    }

    /// Whether any object or row has a text, compressed or not.
    pub(super) fn has_text(&self, text: &str) -> bool {
        match &self.place {
            Place::Directory(directory) => has_text(directory.path(), text),
            Place::Bucket(store) => {
                store.bodies().iter().any(|it| histories::stored_text::find(it, text).is_some())
            }
            Place::S3Server(_) => {
                self.snapshot().values().any(|it| histories::stored_text::find(it, text).is_some())
            }
            Place::Database(database) => {
                let tables = "select query_to_xml(format('select t::text from %I t', tablename), \
                              true, false, '') from pg_tables where schemaname = 'public'";
                let rows = Postgres::shared().query(database, tables);
                // A row shows a column of bytes in hexadecimal.
                let hex: Vec<String> = text.bytes().map(|byte| format!("{byte:02x}")).collect();
                rows.contains(text) || rows.contains(&hex.concat())
            }
            Place::Other => panic!("the store is unknown"),
        }
    }

    /// Runs `starcite archive`.
    pub(super) fn command(&self, words: &[&str]) -> Ended {
        Ended::of(starcite().arg("archive").args(words).envs(self.settings()))
    }

    /// The output of `starcite archive`, which must succeed.
    #[track_caller]
    pub(super) fn says(&self, words: &[&str]) -> String {
        let Ended { status, output, errors } = self.command(words);
        let said = output + &errors;
        assert_eq!(status, Some(0), "{words:?}: {said}");
        said
    }

    /// The archived events of a session; none if the archive lacks it.
    pub(super) fn events(&self, id: &str) -> Vec<Value> {
        let text = self.command(&["cat", id]).output;
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    #[track_caller]
    pub(super) fn await_events(&self, id: &str, events: &[Value]) {
        until("the archive has the events", || self.events(id) == events);
    }

    /// A new server without an archive, which has a copy of all sessions.
    #[track_caller]
    pub(super) fn restored(&self) -> Server {
        let server = Server::start_with(&[]);
        self.says(&["restore", "--all", "--data-dir", server.data().to_str().unwrap()]);
        server
    }

    /// A copy of a directory, taken while no server writes.
    pub(super) fn copy(&self) -> Archive {
        let copy = Archive::local("v1");
        let mut command = Command::new("cp");
        Ended::of(command.arg("-R").arg(self.path()).arg(copy.path())).says(0, "");
        copy
    }

    pub(super) fn browser(&self) -> Browser {
        let pairs =
            self.environment.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        Browser::new(&ArchiveSettings::read(&pairs.collect()).unwrap()).unwrap()
    }

    /// Waits until it has all events of some sessions, and the record after them.
    pub(super) fn await_records(&self, server: &Server, ids: &[&str]) {
        for id in ids {
            let last = server.api().row(id)["last_seq"].as_u64();
            let id = SessionId::new(*id).unwrap();
            until("the record is archived", || {
                let browser = self.browser();
                let bounds = browser.bounds(&id).ok().map(|it| it.map_or(0, |(_, last)| last.0));
                bounds == last && browser.record(&id).is_ok_and(|it| it.map(|it| it.0.0) == last)
            });
        }
    }

    /// Waits until the own objects of some sessions hold all that the packed archive has of them.
    pub(super) fn await_objects(&self, ids: &[&str]) {
        for id in ids.iter().map(|id| SessionId::new(*id).unwrap()) {
            until("the session has its own objects", || {
                let found = self.browser().attachment(&id).ok().flatten();
                found.and_then(|it| it.packed).is_some_and(|packed| packed.tail.is_empty())
            });
        }
    }

    /// Waits until it has a session's events up to `last`, and the server has nothing left to
    /// write.
    pub(super) fn await_flushed(&self, server: &Server, id: &str, last: usize) {
        until("the events are archived", || {
            let events = self.command(&["cat", id]);
            events.output.lines().count() == last
                && metric(&server.api(), "starcite_archive_pending_rows") == 0.0
        });
    }

    /// Waits until its list of sessions shows a text.
    pub(super) fn await_row(&self, text: &str) {
        until("the row is archived", || self.command(&["ls"]).output.contains(text));
    }

    pub(super) fn restore(&self, to: &Server, flags: &[&str]) -> Ended {
        self.restore_some(to, &[&["--all"], flags].concat())
    }

    pub(super) fn restore_some(&self, to: &Server, words: &[&str]) -> Ended {
        self.command(&[&["restore", "--data-dir", to.data().to_str().unwrap()], words].concat())
    }
}

/// Waits until `status` fails with a text, and returns its output.
#[track_caller]
pub(super) fn await_degraded(server: &Server, text: &str) -> String {
    let mut said = String::new();
    until(text, || {
        let (status, output) = run(server, &["status"]);
        said = output;
        status == 1 && said.contains("degraded") && said.contains(text)
    });
    said
}

/// A busy machine may give a node other problems.
#[track_caller]
pub(super) fn await_no_archive_problem(server: &Server) {
    until("`status` has no problem of the archive", || {
        let overview = ask(server, "/ops/overview");
        let causes = overview["causes"].as_array().expect("each problem has a cause");
        !causes.iter().any(|it| it["cause"].as_str().is_some_and(|name| name.contains("archive")))
    });
}

/// How a command ended.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) status: Option<i32>,
    pub(super) output: String,
    pub(super) errors: String,
}

impl Ended {
    pub(super) fn of(command: &mut Command) -> Ended {
        let done = command.output().expect("it can be run");
        let text = |bytes| String::from_utf8(bytes).expect("commands print UTF-8");
        Ended { status: done.status.code(), output: text(done.stdout), errors: text(done.stderr) }
    }

    #[track_caller]
    pub(super) fn says(self, status: i32, text: &str) -> Ended {
        let said = format!("{}{}", self.errors, self.output.lines().last().unwrap_or_default());
        assert!(self.status == Some(status) && said.contains(text), "{:?}: {said}", self.status);
        self
    }
}
