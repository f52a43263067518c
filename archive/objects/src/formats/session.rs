//! A session as a JSON document, in the formats of this version and of others.

use model::api::SessionRow;
use model::command::Principal;
use model::ending::NumberedLife;
use model::fork::ForkOrigin;
use model::ids::{Micros, Seq, SessionId};
use model::json::JsonBuf;
use model::redaction::Ranges;
use model::stream::StreamSettings;
use serde::{Deserialize, Serialize};

use crate::error::Malformed;
use crate::formats::digest::hex;
use crate::formats::timestamp;

/// A session as it is archived. Times are text, since other versions write them with other
/// precisions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SessionDocument {
    id: String,
    title: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    creator_principal: Option<Creator>,
    metadata: Option<JsonBuf>,
    created_at: String,
    #[serde(default, with = "hex", skip_serializing_if = "hex::is_zero")]
    pub generation: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    updated_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    archived: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    closed: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ttl_seconds: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    forked_from: Option<Origin>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
}

/// Where a fork begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    session: String,
    pub created_at: String,
    seq: u64,
}

impl Origin {
    pub fn of(origin: &ForkOrigin) -> Origin {
        let (session, created_at) =
            (origin.session.as_str().to_owned(), origin.created_at.to_string());
        Origin { session, created_at, seq: origin.seq.0 }
    }

    /// Reads the origin; `time` parses its time.
    pub fn read<E: From<&'static str>>(
        &self,
        time: impl Fn(&str) -> Result<Micros, E>,
    ) -> Result<ForkOrigin, E> {
        let session = SessionId::new(self.session.as_str()).ok_or("`forked_from` is empty")?;
        Ok(ForkOrigin { session, created_at: time(&self.created_at)?, seq: Seq(self.seq) })
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Creator {
    tenant_id: Option<String>,
    id: Option<String>,
    #[serde(default, rename = "type")]
    kind: Option<String>,
}

/// Later versions of the reference implementation wrap a session in an object with a number.
#[derive(Deserialize)]
struct Wrapped {
    session: SessionDocument,
}

impl SessionDocument {
    /// The document of a session's current state.
    pub fn of(row: &SessionRow, generation: u64) -> SessionDocument {
        let Principal { tenant_id, id, kind } = &row.creator;
        let metadata = row.metadata.replace(['\n', '\r'], " ");
        SessionDocument {
            id: row.id.as_str().to_owned(),
            title: row.title.as_deref().map(str::to_owned),
            tenant_id: Some(tenant_id.to_string()),
            creator_principal: Some(Creator {
                tenant_id: Some(tenant_id.to_string()),
                id: Some(id.to_string()),
                kind: Some(kind.to_string()),
            }),
            metadata: Some(JsonBuf::parse(&metadata).expect("stored metadata is JSON")),
            created_at: row.created_at.to_string(),
            generation,
            updated_at: Some(row.updated_at.to_string()),
            version: Some(row.version),
            archived: Some(row.hidden),
            closed: row.closed.then_some(true),
            ttl_seconds: row.ttl_seconds,
            // With `ttl_seconds` it is the earliest expiry: later events move it.
            expires_at: row.expires_at.map(|at| at.to_string()),
            forked_from: row.forked_from.as_deref().map(Origin::of),
            content_type: row.stream.as_ref().map(|stream| stream.content_type.to_string()),
        }
    }

    /// # Errors
    /// If the document is malformed.
    pub fn parse(json: &[u8]) -> Result<SessionDocument, Malformed> {
        let wrapped: Result<Wrapped, _> = serde_json::from_slice(json);
        match wrapped {
            Ok(wrapped) => Ok(wrapped.session),
            Err(_) => serde_json::from_slice(json).map_err(Malformed::of),
        }
    }

    /// The document with only the members that other versions know.
    pub fn as_made(&self) -> String {
        let made = SessionDocument {
            updated_at: None,
            version: None,
            archived: None,
            closed: None,
            ttl_seconds: None,
            expires_at: None,
            forked_from: None,
            content_type: None,
            ..self.clone()
        };
        serde_json::to_string(&made).expect("text and numbers can be written")
    }

    /// Whether it has members that a session's first document lacks.
    pub fn has_more_than_made(&self) -> bool {
        self.closed.is_some()
            || self.ttl_seconds.is_some()
            || self.expires_at.is_some()
            || self.forked_from.is_some()
            || self.content_type.is_some()
    }

    /// The document with all members.
    pub fn as_is(&self) -> String {
        serde_json::to_string(self).expect("text and numbers can be written")
    }

    /// Whether both documents belong to the same session. A session with the same id but another
    /// creation time or generation is a different one.
    pub fn is_same_session(&self, other: &SessionDocument) -> bool {
        (&self.id, self.generation) == (&other.id, other.generation)
            && timestamp::is_same(&self.created_at, &other.created_at)
    }

    /// Whether the document belongs to this incarnation of its id.
    pub fn is_of(&self, incarnation: &NumberedLife) -> bool {
        (self.id.as_str(), self.generation)
            == (incarnation.session().as_str(), incarnation.generation)
            && timestamp::is_same(&self.created_at, &incarnation.life.created_at.to_string())
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.unwrap_or(1)
    }

    /// Whether the other document is newer. A session's version and time of change never decrease.
    pub fn is_older_than(&self, other: &SessionDocument) -> bool {
        self.changed_at() < other.changed_at() || self.version < other.version
    }

    fn changed_at(&self) -> Micros {
        timestamp::parse(self.updated_at.as_deref().unwrap_or(&self.created_at)).unwrap_or_default()
    }

    /// # Errors
    /// If the document is malformed.
    pub fn row(&self, last_seq: Seq) -> Result<SessionRow, Malformed> {
        let time = |text: &str| {
            timestamp::parse(text).ok_or_else(|| Malformed::from(format!("{text:?} is not a time")))
        };
        let creator = self.creator_principal.as_ref();
        let tenant = creator.and_then(|creator| creator.tenant_id.clone());
        let tenant = self.tenant_id.clone().or(tenant).unwrap_or_else(|| "service".to_owned());
        let part = |part: Option<&String>, default: &str| -> Box<str> {
            part.map_or(default, String::as_str).into()
        };
        let created_at = time(&self.created_at)?;
        Ok(SessionRow {
            id: SessionId::new(self.id.as_str()).ok_or("the id is empty")?,
            title: self.title.as_deref().map(Into::into),
            metadata: self.metadata.as_ref().map_or("{}", JsonBuf::text).into(),
            creator: Principal {
                tenant_id: tenant.into(),
                id: part(creator.and_then(|creator| creator.id.as_ref()), "service"),
                kind: part(creator.and_then(|creator| creator.kind.as_ref()), "service"),
            },
            last_seq,
            created_at,
            updated_at: self.updated_at.as_deref().map_or(Ok(created_at), time)?,
            version: self.version(),
            hidden: self.archived.unwrap_or(false),
            last_event_at: None,
            closed: self.closed.unwrap_or(false),
            importing: false,
            expires_at: self.expires_at.as_deref().map(time).transpose()?,
            run: None,
            redacted: Ranges::default(),
            is_damaged: false,
            forked_from: self
                .forked_from
                .as_ref()
                .map(|it| it.read(time).map(Box::new))
                .transpose()?,
            ttl_seconds: self.ttl_seconds,
            stream: self.content_type.as_deref().map(|content_type| {
                Box::new(StreamSettings { content_type: content_type.into(), fork: None })
            }),
        })
    }
}
