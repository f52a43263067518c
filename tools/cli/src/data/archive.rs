//! `starcite archive`: reads, checks and converts an archive without a server, and restores its
//! sessions to one.

pub(crate) mod messages;
mod parts;
mod period;
mod repack;
pub(crate) mod restore;
mod takeover;
mod verify;

use archive::{Browser, Sessions};
use clap::{Args, Subcommand};
use model::api::SessionRow;
use model::config::{self, Adapter, ArchiveSettings, Variable};
use model::error::Fatal;
use model::fork::is_keeper;
use model::ids::{Micros, Seq, SessionId};
use model::json::Json;
use model::life::Life;
use serde::Serialize;
use serde_json::{Value, json};

use crate::base::failure::Failure;
use crate::base::output;
use crate::data::export_format::GivenArchive;
use crate::settings;

#[derive(Debug, Args)]
pub(crate) struct Archive {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    place: ArchiveFlags,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the archive's identity and layout, and whether it is readable. Warn if the keys of an
    /// S3 store cannot write or delete an object.
    Status,
    /// List the sessions and their owners, one JSON object a line.
    Ls,
    /// Print the events of a session, or those of all sessions from a period, one JSON object a
    /// line.
    Cat {
        /// The session's id.
        #[arg(required_unless_present = "since")]
        session: Option<String>,
        /// If two clusters have used the id, print the session that was created at this time.
        #[arg(long, value_name = "TIME", conflicts_with = "since")]
        created_at: Option<Micros>,
        #[command(flatten)]
        period: period::Period,
    },
    /// Read every event and record, and report damage, gaps and all that `restore` would refuse.
    Verify(verify::Verify),
    /// Convert the sessions of layout v1 to the layout packed, while servers run. Repeat the
    /// command after an interruption.
    Repack,
    /// Restore sessions to a running server. If the server uses the same packed archive, their
    /// events stay there. Repeat the command after an interruption.
    Restore(restore::Restore),
    /// Make a running server the owner of its archive, even if it runs on a rejected copy or the
    /// present owner is running. That owner then stops archiving, evicting and erasing.
    TakeOver(takeover::TakeOver),
    /// Erase a session that another cluster has left in the archive of a running server.
    Discard(takeover::Discard),
}

/// The location of the archive; missing values are read from the environment, as `serve` reads
/// them.
#[derive(Debug, Args)]
pub(crate) struct ArchiveFlags {
    /// The kind of archive: local, s3 or postgres.
    #[arg(long, global = true, value_name = "WORD")]
    archive_adapter: Option<String>,
    /// The directory of a local archive.
    #[arg(long, global = true, value_name = "DIR")]
    archive_dir: Option<String>,
    /// The bucket of an archive in an S3 store.
    #[arg(long, global = true, value_name = "NAME")]
    s3_bucket: Option<String>,
    /// The region that requests are signed for.
    #[arg(long, global = true, value_name = "NAME")]
    s3_region: Option<String>,
    /// The address of a store other than Amazon's.
    #[arg(long, global = true, value_name = "URL")]
    s3_endpoint: Option<String>,
    /// The prefix of all object names.
    #[arg(long, global = true, value_name = "TEXT")]
    s3_prefix: Option<String>,
}

impl ArchiveFlags {
    /// Whether they ask for no archive, whatever the environment says.
    pub(crate) fn declines(&self) -> bool {
        self.archive_adapter.as_deref() == Some("none")
    }

    pub(crate) fn settings(self) -> Result<ArchiveSettings, Failure> {
        let mut environment = settings::of_process()?;
        // A flag that names a place overrules the archive of the environment.
        let named = match (&self.archive_dir, &self.s3_bucket) {
            (Some(_), None) => Some("local".to_owned()),
            (None, Some(_)) => Some("s3".to_owned()),
            (Some(_), Some(_)) | (None, None) => None,
        };
        let flags: [(Variable, Option<String>); 6] = [
            (config::ARCHIVE_ADAPTER, self.archive_adapter.or(named)),
            (config::ARCHIVE_DIR, self.archive_dir),
            (config::S3_BUCKET, self.s3_bucket),
            (config::S3_REGION, self.s3_region),
            (config::S3_ENDPOINT, self.s3_endpoint),
            (config::S3_PREFIX, self.s3_prefix),
        ];
        for (variable, value) in flags {
            environment.extend(value.map(|value| (variable.name.to_owned(), value)));
        }

        Ok(ArchiveSettings::read(&environment)?)
    }
}

impl Archive {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let settings = self.place.settings()?;
        if settings.adapter == Adapter::None {
            return Err(Failure::configuration(
                "no archive is configured; name a server's settings with --env-file, or an \
                 archive with --archive-dir or --s3-bucket",
            ));
        }
        let browser =
            Browser::new(&settings).map_err(|error| Failure::new(Fatal::Configuration, error))?;
        let given = |browser| GivenArchive::new(browser, &settings).map_err(Failure::failed);
        if let Action::Ls | Action::Verify(_) | Action::Repack | Action::Restore(_) = self.action {
            require_archive(&browser, &settings)?;
        }
        match self.action {
            Action::Status => status(&browser, &settings),
            Action::Ls => sessions(&browser, list),
            Action::Cat { session: None, period, .. } => {
                require_archive(&browser, &settings)?;
                period.run(&browser)
            }
            Action::Cat { session: Some(session), created_at, .. } => {
                let session = SessionId::new(session).ok_or_else(|| {
                    Failure::new(Fatal::Configuration, "the session's id is empty")
                })?;
                choose(&browser, &session, created_at)?;
                cat(&browser, &session)
            }
            Action::Verify(verify) => verify.run(&browser),
            Action::Repack => repack::repack(&browser),
            Action::Restore(restore) => restore.run(&given(browser)?),
            Action::TakeOver(take_over) => take_over.run(&given(browser)?),
            Action::Discard(discard) => discard.run(&given(browser)?),
        }
    }
}

/// Fails if a path is mistyped or a volume is missing, which would look like an archive without
/// faults. A server's archive has an id even if it is empty, and the predecessor's has sessions.
pub(crate) fn require_archive(
    browser: &Browser,
    settings: &ArchiveSettings,
) -> Result<(), Failure> {
    if browser.id().map_err(Failure::failed)?.is_some() {
        return Ok(());
    }
    let page = browser.sessions(None).map_err(Failure::failed)?;
    if page == Sessions::default() {
        let place = &settings.adapter;
        return Err(Failure::failed(format!("there is no archive in {place}; check the place")));
    }
    Ok(())
}

/// Applies the flag `--created-at`.
fn choose(
    browser: &Browser,
    session: &SessionId,
    created_at: Option<Micros>,
) -> Result<(), Failure> {
    let Some(created_at) = created_at else { return Ok(()) };
    let life = Life { session: session.clone(), created_at };
    browser.choose(&life).map_err(Failure::failed)?.map(drop).ok_or_else(|| not_found(&life))
}

fn not_found(Life { session, created_at }: &Life) -> Failure {
    Failure::failed(format!(
        "the archive has no session {session} that was created at {created_at}"
    ))
}

fn status(browser: &Browser, settings: &ArchiveSettings) -> Result<(), Failure> {
    let id = browser.id().map_err(Failure::failed)?.map(|id| id.to_string());
    let place = settings.adapter.to_string();
    let layout = browser.layout().map_err(Failure::failed)?.name();
    let status = json!({ "archive": place, "reason": settings.reason, "id": id, "layout": layout });
    output::line(&status.to_string())?;

    // Keys that only read suffice for most commands, so this is no failure.
    if let Some(warning) = browser.warning().map_err(Failure::failed)? {
        output::note(&format!("warning: {warning}"));
    }
    Ok(())
}

/// A line of `ls`.
#[derive(Serialize)]
struct Listed<'a> {
    id: &'a str,
    title: Option<&'a str>,
    tenant_id: &'a str,
    owner: Value,
    /// Not parsed: it may hold half a surrogate pair.
    metadata: Json<'a>,
    created_at: String,
    updated_at: String,
    version: u64,
    archived: bool,
}

fn list(row: &SessionRow) -> Result<(), Failure> {
    let metadata = row.metadata.replace(['\n', '\r'], " ");
    let listed = Listed {
        id: row.id.as_str(),
        title: row.title.as_deref(),
        tenant_id: &row.creator.tenant_id,
        owner: owner(row),
        metadata: Json::parse(&metadata).map_err(Failure::failed)?,
        created_at: row.created_at.to_string(),
        updated_at: row.updated_at.to_string(),
        version: row.version,
        archived: row.hidden,
    };
    output::line(&serde_json::to_string(&listed).map_err(Failure::failed)?)
}

fn owner(SessionRow { creator, .. }: &SessionRow) -> Value {
    json!({"tenant_id": &*creator.tenant_id, "type": &*creator.kind, "id": &*creator.id})
}

/// Calls `each` for each session. Damaged ones are reported, and make the command fail at the end.
fn sessions(
    browser: &Browser,
    mut each: impl FnMut(&SessionRow) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (mut after, mut damaged) = (None, 0);
    loop {
        let page = browser.sessions(after.as_deref()).map_err(Failure::failed)?;
        // The archive has each fork whole, so keepers hold nothing that it lacks otherwise.
        page.rows.iter().filter(|row| !is_keeper(row.id.as_str())).try_for_each(&mut each)?;
        damaged += page.damaged.len();
        page.damaged.iter().for_each(|text| output::note(text));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    if 0 < damaged {
        return Err(Failure::failed(format!("{damaged} sessions are damaged")));
    }
    Ok(())
}

fn cat(browser: &Browser, session: &SessionId) -> Result<(), Failure> {
    let bounds = browser.bounds(session).map_err(Failure::failed)?;
    let (first, last) = bounds.ok_or_else(|| {
        Failure::failed(format!("the archive has no events of session {session}"))
    })?;
    let missing =
        read(browser, session, first, last, |json| output::line(&String::from_utf8_lossy(json)))?;
    if missing.is_empty() { Ok(()) } else { Err(Failure::failed(missing.join("; "))) }
}

/// Reads the events of a range; returns descriptions of gaps and damage.
fn read(
    browser: &Browser,
    session: &SessionId,
    first: Seq,
    last: Seq,
    mut each: impl FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
    let (mut next, mut from, mut gaps) = (first, first, Vec::new());
    while from <= last {
        let events = match browser.events(session, from) {
            Ok(events) => events,
            Err(error) => {
                gaps.push(error.to_string());
                return Ok(gaps);
            }
        };
        for event in &events {
            if event.seq != next {
                gaps.push(format!("events {next} to {} are missing", event.seq.0 - 1));
            }
            each(&event.json)?;
            next = event.seq.next();
        }
        // None of these 256 events is left; the next ones may exist.
        from = match events.last() {
            Some(event) => event.seq.next(),
            None => Seq(archive::object_start(from).0 + model::limits::ARCHIVE_OBJECT_EVENTS),
        };
    }
    // A keeper may have no event of its own.
    if next <= last && !(first == last && is_keeper(session.as_str())) {
        gaps.push(format!("events {next} to {last} are missing"));
    }
    Ok(gaps)
}
