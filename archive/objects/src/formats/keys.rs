//! The names of objects. Other versions and people read them, so they never change.
//!
//! | object | name |
//! | --- | --- |
//! | events | `events/v1/<session>/<first seq>.ndjson` |
//! | a session when it was created | `sessions/v1/<session>.json` |
//! | a session's current state | `session-states/v1/<session>.json` |
//! | a context or a conversation without its messages | `context-states/v1/<session>.json` |
//! | a session's record | `records/v1/<session>.json` |
//! | the checksum of a complete event object | `checksums/v1/<session>/<first seq>.json` |
//! | a deletion tombstone | `deletions/v1/<session>/<incarnation>[-kept].json` |
//! | a redaction tombstone | `redactions/v1/<session>/<incarnation>-<from>-<to>-<time>.json` |
//! | a session's `packed` object | `events/v2/<session>/<incarnation>-....ndjson.zst` |
//! | a pack | `packs/v2/<time>-<hash>.ndjson.zst` |
//! | the archive's id and layout | `archive.json` |
//! | the owner, in the layout `v1` | `owner.json` |
//! | a node's counter | `counters/v1/<cluster>-<node>.json` |
//! | its witness | `counters/v1/<cluster>-<node>.witness.json` |
//! | whether the store supports conditional writes | `conditions/<hash of the place>.json` |
//! | a probe of the store, for a moment | `races/<random>.json` |
//!
//! `<session>` is the session's id in URL-safe Base64. If that is too long for a file name, it is
//! `blake3.` and the id's hash.

use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};
use model::limits::ARCHIVE_OBJECT_EVENTS;
use serde::{Deserialize, Serialize};

/// The longest encoded id that is used as a name: file systems allow 255 bytes, including the
/// extension.
const NAME_BYTES_MAX: usize = 200;
/// The longest encoded id that the tenant layout can hold: S3 refuses names above 1,024 bytes.
const TENANT_NAME_BYTES_MAX: usize = 900;
/// The prefix of hashed names; Base64 has no dot.
const HASHED: &str = "blake3.";

/// The object with the archive's id.
pub const ARCHIVE: &str = "archive.json";
/// The prefix of event objects.
pub const EVENTS: &str = "events/v1/";
/// The prefix of sessions as they were created.
pub const SESSIONS: &str = "sessions/v1/";
pub const STATES: &str = "session-states/v1/";

/// The prefix of contexts and conversations.
const CONTEXTS: &str = "context-states/v1/";
const RECORDS: &str = "records/v1/";
const CHECKSUMS: &str = "checksums/v1/";
pub const OWNER: &str = "owner.json";
pub const COUNTERS: &str = "counters/v1/";
pub const DELETIONS: &str = "deletions/v1/";
pub const REDACTIONS: &str = "redactions/v1/";
/// The prefix of sessions' objects in the layout `packed`.
pub const PACKED: &str = "events/v2/";
pub const PACKS: &str = "packs/v2/";
/// The prefixes that are followed by a session's name, and hold its text.
pub(crate) const OF_SESSIONS: [&str; 6] = [PACKED, EVENTS, SESSIONS, STATES, CONTEXTS, RECORDS];

/// The location of a bucket, as configured.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketLocation {
    /// `http(s)://HOST[:PORT]` of the store.
    pub endpoint: String,
    pub bucket: String,
    /// The prefix of all object names.
    pub prefix: String,
}

/// The name of the object that records whether the store supports conditional writes.
pub fn conditions(place: &BucketLocation) -> String {
    let BucketLocation { endpoint, bucket, prefix } = place;
    let hash = blake3::hash(format!("{endpoint}\n{bucket}\n{prefix}").as_bytes()).to_hex();
    format!("conditions/{}.json", &hash[..16])
}

/// The name of an object that only serves to probe the store.
pub fn probe(random: u64) -> String {
    format!("races/{random:016x}.json")
}

/// The first seq of the object that should contain an event. Objects of very large events may begin
/// later.
pub fn object_start(seq: Seq) -> Seq {
    assert!(1 <= seq.0, "events count from 1");
    Seq((seq.0 - 1) / ARCHIVE_OBJECT_EVENTS * ARCHIVE_OBJECT_EVENTS + 1)
}

/// The last seq that can be in the same object.
pub fn object_end(seq: Seq) -> Seq {
    Seq(object_start(seq).0 + ARCHIVE_OBJECT_EVENTS - 1)
}

/// A range within the same 256 for each object with some of these events. `end_of` returns the last
/// event of the object that holds a seq.
pub fn split_read(
    seqs: RangeInclusive<Seq>,
    end_of: impl Fn(Seq) -> Seq,
) -> Vec<RangeInclusive<Seq>> {
    let (first, last) = seqs.into_inner();
    let starts = std::iter::successors(Some(first), |seq| Some(end_of(*seq).next()));
    starts.take_while(|seq| *seq <= last).map(|seq| seq..=last.min(object_end(seq))).collect()
}

/// A session's id as part of a key.
pub fn name(session: &SessionId) -> String {
    let name = encoded(session.as_str());
    if name.len() <= NAME_BYTES_MAX {
        return name;
    }
    format!("{HASHED}{}", blake3::hash(session.as_str().as_bytes()).to_hex())
}

/// The id that a name stands for; `None` if the name is a hash.
pub(crate) fn session_named(name: &str) -> Option<SessionId> {
    SessionId::new(String::from_utf8(URL_SAFE_NO_PAD.decode(name).ok()?).ok()?)
}

fn encoded(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(text)
}

/// The prefix of a session's event objects.
pub fn folder(session: &SessionId) -> String {
    format!("{EVENTS}{}/", name(session))
}

/// The same prefix in the tenant layout, which later versions of the reference implementation
/// write. It lies inside the folder of a session that is named like the tenant.
pub fn folder_of_tenant(tenant: &str, session: &SessionId) -> String {
    format!("{EVENTS}{}/{}/", encoded(tenant), encoded(session.as_str()))
}

/// The name of the event object that begins with `start`.
pub fn events(session: &SessionId, start: Seq) -> String {
    object(&folder(session), start)
}

/// The name of an event object in a folder.
pub fn object(folder: &str, start: Seq) -> String {
    format!("{folder}{start}.ndjson")
}

/// The seq in the name of an event object; `None` if the object lies elsewhere or deeper.
pub fn start_in(folder: &str, key: &str) -> Option<Seq> {
    key.strip_prefix(folder)?.strip_suffix(".ndjson")?.parse().ok().map(Seq)
}

/// The object with a session's tenant in the tenant layout; `None` if the id is too long for it.
pub fn tenant(session: &SessionId) -> Option<String> {
    let name = encoded(session.as_str());
    (name.len() <= TENANT_NAME_BYTES_MAX).then(|| format!("session-tenants/v1/{name}.json"))
}

/// The object with a session in the tenant layout.
pub fn session_of_tenant(tenant: &str, session: &SessionId) -> String {
    format!("{SESSIONS}{}/{}.json", encoded(tenant), encoded(session.as_str()))
}

/// The object with a session as it was created.
pub fn session(session: &SessionId) -> String {
    format!("{SESSIONS}{}.json", name(session))
}

/// The object with a session's current state.
pub fn state(session: &SessionId) -> String {
    format!("{STATES}{}.json", name(session))
}

/// The object with a context or a conversation without its messages.
pub fn context(session: &SessionId) -> String {
    format!("{CONTEXTS}{}.json", name(session))
}

pub fn record(session: &SessionId) -> String {
    format!("{RECORDS}{}.json", name(session))
}

/// The prefix of a session's checksums.
pub(crate) fn checksums(session: &SessionId) -> String {
    format!("{CHECKSUMS}{}/", name(session))
}

pub fn checksum(session: &SessionId, start: Seq) -> String {
    format!("{}{start}.json", checksums(session))
}

/// An incarnation as part of a key.
pub(crate) fn incarnation(incarnation: &NumberedLife) -> String {
    incarnation_of(incarnation.life.created_at, incarnation.generation)
}

pub(crate) fn incarnation_of(created_at: Micros, generation: u64) -> String {
    format!("{:016}-{generation:x}", created_at.0)
}

/// The prefix of an id's deletion tombstones.
pub(crate) fn deletions(session: &SessionId) -> String {
    format!("{DELETIONS}{}/", name(session))
}

pub fn deletion(of: &NumberedLife, is_erasable: bool) -> String {
    format!(
        "{}{}{}.json",
        deletions(of.session()),
        incarnation(of),
        if is_erasable { "" } else { "-kept" }
    )
}

/// The prefix of an incarnation's redaction tombstones.
pub(crate) fn redactions(of: &NumberedLife) -> String {
    format!("{}{}-", redactions_of_id(of.session()), incarnation(of))
}

pub(crate) fn redactions_of_id(session: &SessionId) -> String {
    format!("{REDACTIONS}{}/", name(session))
}

/// The prefix of an id's objects in the layout `packed`.
pub fn packed_folder(session: &SessionId) -> String {
    format!("{PACKED}{}/", name(session))
}

/// The session's name in a key with this prefix.
pub(crate) fn name_in<'a>(prefix: &str, key: &'a str) -> Option<&'a str> {
    let rest = key.strip_prefix(prefix)?;
    rest.split_once('/').map(|(name, _)| name).or_else(|| rest.strip_suffix(".json"))
}

/// Names the session of such a key for an operator. A key with a hash stands for itself.
pub(crate) fn describe_session(prefix: &str, key: &str) -> String {
    match name_in(prefix, key).and_then(session_named) {
        Some(session) => format!("session {}", session.as_str().escape_debug()),
        None => key.to_owned(),
    }
}
