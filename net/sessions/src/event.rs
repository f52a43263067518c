//! Builds an append from the fields of a request: validates each field in the order that the public
//! API defines, keeps the stored fields as the client wrote them, and computes the fingerprint that
//! recognizes a retry.

use std::borrow::Cow;
use std::cell::RefCell;

use http::Problem;
use model::canonical::{Fingerprinter, Part, fingerprint_of, write_form};
use model::command::{Append, AppendBatch, BatchEvent, Dedupe, Principal, Producer};
use model::error::Code;
use model::ids::SessionId;
use model::json::elements;
use model::limits::{BATCH_EVENTS_MAX, NAME_BYTES_MAX, PRODUCER_NUMBER_MAX};
use model::packed::{Envelope, Fragment};
use model::run::{CLIENT_MARK, RUN_ENDED, RUN_TYPES, RunId};
use serde_json::Value;

use crate::identity::Identity;
use crate::json::{
    JsonFields, check_length, given, integer, integer_from, is_object, object, string,
};

thread_local! {
    /// The single appends of a core share its memory.
    static FINGERPRINTER: RefCell<Fingerprinter> = RefCell::default();
}

/// A valid string: its JSON text as sent, and its decoded value.
struct Text<'a> {
    json: &'a str,
    decoded: Cow<'a, str>,
}

impl<'a> Text<'a> {
    fn part(&self) -> Part<'a> {
        match self.decoded {
            Cow::Borrowed(_) => Part::Form(self.json),
            Cow::Owned(_) => Part::Text(self.json),
        }
    }
}

/// The producer of an event, and its `producer_seq`.
struct ProducerText<'a> {
    id: Text<'a>,
    seq: u64,
}

/// The fields of an append in the order in which they are checked: the first invalid one determines
/// the error.
struct Fields<'a> {
    kind: Text<'a>,
    /// A JSON object, as are metadata and refs.
    payload: &'a str,
    producer: Option<ProducerText<'a>>,
    actor: Option<Text<'a>>,
    source: Option<Text<'a>>,
    /// Borrowed from the identity if the client sent none.
    metadata: Cow<'a, str>,
    /// The canonical form of borrowed metadata.
    bare_form: &'a str,
    /// Whether readers would take it for the server's event about a run, unless it is marked.
    needs_client_mark: bool,
    run: Option<RunId>,
    refs: &'a str,
    idempotency_key: Option<Text<'a>>,
    expected_seq: Option<u64>,
}

/// An append, and the size of its payload.
#[derive(Debug)]
pub struct Parsed {
    /// The command for the shard, which sets the time.
    pub append: Append,
    /// The size of the payload's JSON text.
    pub payload_bytes: usize,
}

/// # Errors
/// `InvalidEvent`, `InvalidMetadata`, `InvalidRefs`, or `InvalidJson`.
#[inline]
pub fn append(
    session: SessionId,
    members: &JsonFields<'_>,
    identity: &Identity,
    run: Option<RunId>,
) -> Result<Parsed, Problem> {
    let fields = Fields::check(members, identity, run)?;
    let fingerprint = FINGERPRINTER.with_borrow_mut(|prints| {
        let fingerprint = fields.fingerprint(identity, is_recognized(members), prints);
        prints.shrink();
        fingerprint
    })?;
    let fragment = fields.fragment(identity);
    let payload_bytes = fields.payload.len();
    let append = Append {
        session,
        fragment,
        fingerprint,
        expected_seq: fields.expected_seq,
        dedupe: fields.dedupe(),
        at: 0,
    };
    Ok(Parsed { append, payload_bytes })
}

/// The producer of a stream: one that numbers its events by itself.
#[derive(Debug)]
pub struct StreamProducer {
    id: String,
    json: String,
}

impl StreamProducer {
    pub fn new(id: String) -> StreamProducer {
        StreamProducer { json: Value::from(id.as_str()).to_string(), id }
    }

    pub fn id(&self) -> &str {
        &self.id
    }
}

/// Builds the events of one stream, and keeps what they have in common.
#[derive(Debug)]
pub struct StreamWriter<'a> {
    identity: &'a Identity,
    run: Option<RunId>,
    producer: Option<&'a StreamProducer>,
    /// The metadata of the run's events that have none, and its canonical form.
    run_metadata: Option<(String, String)>,
    fingerprinter: Fingerprinter,
}

impl<'a> StreamWriter<'a> {
    pub fn new(
        identity: &'a Identity,
        run: Option<RunId>,
        producer: Option<&'a StreamProducer>,
    ) -> StreamWriter<'a> {
        let run_metadata = run.and_then(|_| {
            let (metadata, mut form) = (identity.stamped("{}", run).ok()?, Vec::new());
            write_form(&metadata, &mut form)?;
            Some((metadata, String::from_utf8(form).ok()?))
        });
        StreamWriter { identity, run, producer, run_metadata, fingerprinter: Default::default() }
    }

    /// The stored fields of the event with this number, its fingerprint, and the size of its
    /// payload. The fingerprint has a meaning only with a producer.
    ///
    /// # Errors
    /// Those of [`append`].
    pub fn line(
        &mut self,
        members: &JsonFields<'_>,
        seq: u64,
    ) -> Result<(Fragment, [u8; 16], usize), Problem> {
        let own = [
            ("producer_id", members.producer_id),
            ("producer_seq", members.producer_seq),
            ("producer_epoch", members.producer_epoch),
            ("expected_seq", members.expected_seq),
            ("run", members.run),
            ("close", members.close),
        ];
        if let Some((name, _)) = own.iter().find(|(_, member)| given(*member).is_some()) {
            let cause = format_args!("`{name}`: no event of a stream has one of its own");
            return Err(Problem::because(Code::InvalidEvent, cause));
        }
        let producer = self.producer.map(|StreamProducer { id, json }| ProducerText {
            id: Text { json, decoded: Cow::Borrowed(id) },
            seq,
        });
        let identity = self.identity;
        let bare = self.run_metadata.as_ref().map(|(json, form)| (&**json, &**form));
        let fields = Fields::check_with(members, identity, (self.run, bare), || Ok(producer))?;
        let is_recognized = fields.producer.is_some();
        let fingerprint = fields.fingerprint(identity, is_recognized, &mut self.fingerprinter)?;
        Ok((fields.fragment(identity), fingerprint, fields.payload.len()))
    }
}

/// Several appends, and the size of each payload.
#[derive(Debug)]
pub struct ParsedBatch {
    /// The command for the shard, which sets the time.
    pub batch: AppendBatch,
    /// The sizes of the payloads' JSON texts.
    pub payload_bytes: Vec<usize>,
}

/// The events of a batch; `None` for a single event. A body with a `type` is a single event.
pub fn batched<'a>(members: &JsonFields<'a>) -> Option<&'a str> {
    given(members.events).filter(|_| members.kind.is_none())
}

/// Whether an append, or a batch, is the last one of its session.
///
/// # Errors
/// `InvalidEvent`.
#[inline]
pub fn closes(members: &JsonFields<'_>) -> Result<bool, Problem> {
    match given(members.close) {
        None | Some("false" | "\"false\"") => Ok(false),
        // A form has texts alone.
        Some("true" | "\"true\"") => Ok(true),
        Some(other) => Err(wrong("close", Some(other), "`true` or `false`")),
    }
}

/// The run that an append, or a batch, belongs to.
///
/// # Errors
/// `InvalidEvent`.
#[inline]
pub fn run(members: &JsonFields<'_>) -> Result<Option<RunId>, Problem> {
    let Some(json) = given(members.run) else { return Ok(None) };
    let number = integer(json)?.and_then(|number| u64::try_from(number).ok());
    let number = number.filter(|number| (1..=RunId::MAX).contains(number));
    let run = number.ok_or_else(|| wrong("run", Some(json), "the number of a run"))?;
    Ok(Some(RunId(run)))
}

/// The epoch of the producer of an append, or of all producers in a batch; 0 if there is none.
///
/// # Errors
/// `InvalidEvent`.
#[inline]
pub fn epoch(members: &JsonFields<'_>) -> Result<u64, Problem> {
    let Some(json) = given(members.producer_epoch) else { return Ok(0) };
    if given(members.run).is_some() {
        let rule = "absent in a run, which fences off earlier workers by itself";
        return Err(wrong("producer_epoch", Some(json), rule));
    }
    let number = integer(json)?.and_then(|number| u64::try_from(number).ok());
    let number = number.filter(|number| *number <= PRODUCER_NUMBER_MAX);
    let rule = format!("an integer from 0 to {PRODUCER_NUMBER_MAX}");
    number.ok_or_else(|| wrong("producer_epoch", Some(json), &rule))
}

/// Whether the session can recognize a retry of the event.
fn is_recognized(members: &JsonFields<'_>) -> bool {
    given(members.producer_id).is_some() || given(members.idempotency_key).is_some()
}

/// Builds a batch from the list of its events.
///
/// # Errors
/// Those of [`append`], with the event's index in the list.
pub fn batch(
    session: SessionId,
    members: &JsonFields<'_>,
    listed: &[JsonFields<'_>],
    (identity, run): (&Identity, Option<RunId>),
) -> Result<ParsedBatch, Problem> {
    let mut expected_seq = expected_seq(members)?;
    let mut events = Vec::with_capacity(listed.len());
    let mut payload_bytes = Vec::with_capacity(listed.len());
    // A retry is recognized by the fingerprints of all events.
    let (is_recognized, mut prints) = (listed.iter().any(is_recognized), Fingerprinter::default());
    for (place, members) in listed.iter().enumerate() {
        if let Some(name) = member_of_batch(members) {
            let event = name_of_listed(place);
            let cause = format_args!("`{event}.{name}`: it stands beside `events`");
            return Err(Problem::because(Code::InvalidEvent, cause));
        }
        let fields = Fields::check(members, identity, run)
            .map_err(|problem| problem.within(name_of_listed(place)))?;
        match fields.expected_seq {
            Some(_) if 0 < place => {
                let name = name_of_listed(place);
                let cause =
                    format_args!("`{name}.expected_seq`: only the first event may have one");
                return Err(Problem::because(Code::InvalidEvent, cause));
            }
            first => expected_seq = expected_seq.or(first),
        }
        let fingerprint = fields.fingerprint(identity, is_recognized, &mut prints)?;
        payload_bytes.push(fields.payload.len());
        let fragment = fields.fragment(identity);
        events.push(BatchEvent { fragment, fingerprint, dedupe: fields.dedupe() });
    }
    let fingerprint = match is_recognized {
        true => fingerprint_of(events.iter().map(|event| event.fingerprint)),
        false => [0; 16],
    };
    let batch = AppendBatch { session, events, expected_seq, fingerprint, at: 0 };
    Ok(ParsedBatch { batch, payload_bytes })
}

/// Builds a batch of events of one type from their payloads, each a JSON object.
///
/// # Errors
/// `InvalidJson`.
pub fn of_payloads(
    session: SessionId,
    (kind, payloads): (&str, &[&str]),
    refs: &str,
    identity: &Identity,
) -> Result<ParsedBatch, Problem> {
    let (kind, mut prints) = (Value::from(kind).to_string(), Fingerprinter::default());
    let mut events = Vec::with_capacity(payloads.len());
    for payload in payloads {
        let (kind, payload, refs) = (Some(&*kind), Some(*payload), Some(refs));
        let members = JsonFields { kind, payload, refs, ..JsonFields::default() };
        let fields = Fields::check_with(&members, identity, (None, None), || Ok(None))?;
        let fingerprint = fields.fingerprint(identity, false, &mut prints)?;
        let fragment = fields.fragment(identity);
        events.push(BatchEvent { fragment, fingerprint, dedupe: Dedupe::Nothing });
    }
    let batch = AppendBatch { session, events, expected_seq: None, fingerprint: [0; 16], at: 0 };
    Ok(ParsedBatch { batch, payload_bytes: payloads.iter().map(|it| it.len()).collect() })
}

/// The fields of each event in a list.
///
/// # Errors
/// `InvalidEvent` for another text, and for too few or too many events.
pub fn listed(list: &str) -> Result<Vec<JsonFields<'_>>, Problem> {
    if let Some(objects) = JsonFields::list(list, BATCH_EVENTS_MAX)
        && !objects.is_empty()
    {
        return Ok(objects);
    }
    // Too many events, none, or elements that are not objects.
    let values = elements(list, BATCH_EVENTS_MAX).filter(|values| !values.is_empty());
    let values = values.ok_or_else(|| {
        let rule = format!("a list of 1 to {BATCH_EVENTS_MAX} events");
        wrong("events", Some(list), &rule)
    })?;
    let mut objects = Vec::with_capacity(values.len());
    for (place, value) in values.into_iter().enumerate() {
        let members = object(value)?;
        objects
            .push(members.ok_or_else(|| wrong(&name_of_listed(place), Some(value), "an object"))?);
    }
    Ok(objects)
}

/// A member of a listed event that only its batch may have.
#[inline]
fn member_of_batch(members: &JsonFields<'_>) -> Option<&'static str> {
    let shared = [
        ("run", members.run),
        ("close", members.close),
        ("producer_epoch", members.producer_epoch),
    ];
    shared.into_iter().find(|(_, member)| given(*member).is_some()).map(|(name, _)| name)
}

pub fn name_of_listed(place: usize) -> String {
    format!("events[{place}]")
}

/// The `expected_seq` of a request: the `last_seq` that the session must have.
#[inline(always)]
fn expected_seq(members: &JsonFields<'_>) -> Result<Option<u64>, Problem> {
    let expected = given(members.expected_seq);
    expected.map(|text| integer_from("expected_seq", text, 0, Code::InvalidEvent)).transpose()
}

impl<'a> Fields<'a> {
    #[inline(always)]
    fn check(
        members: &JsonFields<'a>,
        identity: &'a Identity,
        run: Option<RunId>,
    ) -> Result<Fields<'a>, Problem> {
        let has_key = given(members.idempotency_key).is_some();
        Fields::check_with(members, identity, (run, None), || match producer(members)? {
            None if identity.is_proven && !has_key => {
                let rule = "given with a token, unless there is an `idempotency_key`";
                Err(wrong("producer_id", None, rule))
            }
            producer => Ok(producer),
        })
    }

    /// The same with another way to find the producer. `bare` is the metadata of the run's events
    /// that have none, with its canonical form, if the caller has it.
    #[inline(always)]
    fn check_with(
        members: &JsonFields<'a>,
        identity: &'a Identity,
        (run, bare): (Option<RunId>, Option<(&'a str, &'a str)>),
        producer: impl FnOnce() -> Result<Option<ProducerText<'a>>, Problem>,
    ) -> Result<Fields<'a>, Problem> {
        let kind = text("type", members.kind)?.ok_or_else(|| wrong("type", members.kind, TEXT))?;
        if run.is_some() && kind.decoded == RUN_ENDED {
            // A reader that checks only the type would take it for the end.
            return Err(wrong("type", members.kind, "another one: the server ends runs"));
        }
        let bare = bare
            .or(run.is_none().then_some((&identity.bare_metadata, &identity.bare_metadata_form)));
        Ok(Fields {
            needs_client_mark: run.is_some() && RUN_TYPES.contains(&&*kind.decoded),
            kind,
            payload: payload(members.payload)?,
            producer: producer()?,
            actor: actor(members.actor, identity)?,
            source: text("source", members.source)?,
            metadata: match bare.filter(|_| given(members.metadata).is_none()) {
                Some((json, _)) => Cow::Borrowed(json),
                None => Cow::Owned(metadata(members.metadata, identity, run)?),
            },
            bare_form: bare.map_or("", |(_, form)| form),
            run,
            refs: refs(members.refs)?,
            idempotency_key: remembered("idempotency_key", members.idempotency_key)?,
            expected_seq: expected_seq(members)?,
        })
    }

    /// The actor as JSON.
    fn actor<'b>(&'b self, identity: &'b Identity) -> &'b str {
        self.actor.as_ref().map_or(&identity.actor_json, |actor| actor.json)
    }

    /// The stored fields in the order in which clients read them, without braces.
    fn fragment(&self, identity: &Identity) -> Fragment {
        self.short_fragment(identity).unwrap_or_else(|| self.text(identity).into())
    }

    /// The fragment straight from the fields. `None` if the metadata does not end as usual.
    fn short_fragment(&self, identity: &Identity) -> Option<Fragment> {
        let (mut seq, mut run) = (itoa::Buffer::new(), itoa::Buffer::new());
        let run = self.run.map_or("", |id| run.format(id.0));
        let metadata = match &self.metadata {
            _ if self.needs_client_mark => return None,
            Cow::Borrowed(_) => "",
            Cow::Owned(stamped) => identity.before_stamp(stamped, run)?,
        };
        let source = self.source.as_ref().map(|source| [",\"source\":", source.json].concat());
        Fragment::of_envelope(&Envelope {
            kind: self.kind.json,
            payload: self.payload,
            actor: self.actor.as_ref().map(|it| it.json).filter(|it| **it != *identity.actor_json),
            producer: self.producer.as_ref().map(|it| (it.id.json, seq.format(it.seq))),
            source: source.as_deref().unwrap_or_default(),
            principal: identity.principal_json(),
            metadata,
            run,
            refs: self.refs,
            key: self.idempotency_key.as_ref().map_or("null", |key| key.json),
        })
    }

    fn text(&self, identity: &Identity) -> String {
        let mut seq = itoa::Buffer::new();
        let [named, producer_id, numbered, producer_seq] = match &self.producer {
            Some(ProducerText { id, seq: number }) => {
                [",\"producer_id\":", id.json, ",\"producer_seq\":", seq.format(*number)]
            }
            None => [""; 4],
        };
        let [sourced, source] =
            self.source.as_ref().map_or([""; 2], |source| [",\"source\":", source.json]);
        let [metadata, mark] = match self.needs_client_mark {
            true => [&self.metadata[..self.metadata.len() - 1], CLIENT_MARK],
            false => [&*self.metadata, ""],
        };
        let pieces = [
            "\"type\":",
            self.kind.json,
            ",\"payload\":",
            self.payload,
            ",\"actor\":",
            self.actor(identity),
            named,
            producer_id,
            numbered,
            producer_seq,
            ",\"tenant_id\":",
            &identity.tenant_json,
            sourced,
            source,
            ",\"metadata\":",
            metadata,
            mark,
            ",\"refs\":",
            self.refs,
            ",\"idempotency_key\":",
            self.idempotency_key.as_ref().map_or("null", |key| key.json),
        ];
        pieces.concat()
    }

    /// The digest by which a retry is recognized. If none can be, it is never compared, so nothing
    /// is computed.
    ///
    /// # Errors
    /// `InvalidJson` if a field nests too deeply.
    #[inline(always)]
    fn fingerprint(
        &self,
        identity: &Identity,
        is_recognized: bool,
        fingerprinter: &mut Fingerprinter,
    ) -> Result<[u8; 16], Code> {
        if !is_recognized {
            return Ok([0; 16]);
        }
        const NULL: Part<'_> = Part::Form("null");
        let part = |text: &Option<Text<'a>>| text.as_ref().map_or(NULL, Text::part);
        let mut seq = itoa::Buffer::new();
        let [producer_id, producer_seq] = match &self.producer {
            Some(producer) => [producer.id.part(), Part::Form(seq.format(producer.seq))],
            None => [NULL; 2],
        };
        let parts = [
            self.kind.part(),
            Part::Text(self.payload),
            self.actor.as_ref().map_or(Part::Form(&identity.actor_json), Text::part),
            part(&self.source),
            match &self.metadata {
                Cow::Borrowed(_) => Part::Form(self.bare_form),
                Cow::Owned(metadata) => Part::Text(metadata),
            },
            Part::Text(self.refs),
            part(&self.idempotency_key),
            producer_id,
            producer_seq,
        ];
        fingerprinter.fingerprint(&parts).ok_or(Code::InvalidJson)
    }

    /// If the client sends `producer_seq`, that is used to recognize retries, and the idempotency
    /// key is only stored.
    #[inline(always)]
    fn dedupe(self) -> Dedupe {
        match (self.producer, self.idempotency_key) {
            (Some(producer), _) => {
                Dedupe::Producer(Producer { id: producer.id.decoded.into(), seq: producer.seq })
            }
            (None, Some(key)) => Dedupe::Key(key.decoded.into()),
            (None, None) => Dedupe::Nothing,
        }
    }
}

/// The requirement for most strings, in errors.
const TEXT: &str = "a non-empty string";

fn wrong(name: &str, value: Option<&str>, must_be: &str) -> Problem {
    Problem::field(Code::InvalidEvent, name, value, must_be)
}

/// An optional string that must not be empty.
#[inline(always)]
fn text<'a>(name: &str, member: Option<&'a str>) -> Result<Option<Text<'a>>, Problem> {
    given(member).map(|json| given_text(name, json)).transpose()
}

/// The same for a name by which the session recognizes retries.
#[inline(always)]
fn remembered<'a>(name: &str, member: Option<&'a str>) -> Result<Option<Text<'a>>, Problem> {
    let text = text(name, member)?;
    if let Some(text) = &text {
        check_length(Code::InvalidEvent, name, &text.decoded, NAME_BYTES_MAX)?;
    }
    Ok(text)
}

fn given_text<'a>(name: &str, json: &'a str) -> Result<Text<'a>, Problem> {
    let member = Some(json);
    let rule = "a string without half of a surrogate pair";
    match string(json).map_err(|code| Problem::field(code, name, member, rule))? {
        Some(decoded) if !decoded.is_empty() => Ok(Text { json, decoded }),
        Some(_) | None => Err(wrong(name, member, TEXT)),
    }
}

/// A caller with a token cannot append as another actor.
#[inline(always)]
fn actor<'a>(member: Option<&'a str>, identity: &Identity) -> Result<Option<Text<'a>>, Problem> {
    let actor = text("actor", member)?;
    let Principal { kind, id, .. } = &identity.principal;
    let is_own = |actor: &Text<'_>| actor.decoded.split_once(':') == Some((&**kind, &**id));
    match actor {
        Some(actor) if identity.is_proven && !is_own(&actor) => {
            Err(wrong("actor", member, &format!("{}, as the token says", identity.actor_json)))
        }
        // The identity's own text is stored, whichever escapes the client used.
        Some(_) if identity.is_proven => Ok(None),
        actor => Ok(actor),
    }
}

#[inline(always)]
fn payload(member: Option<&str>) -> Result<&str, Problem> {
    member.filter(|json| is_object(json)).ok_or_else(|| wrong("payload", member, "an object"))
}

/// Either both fields are present or neither.
fn producer<'a>(members: &JsonFields<'a>) -> Result<Option<ProducerText<'a>>, Problem> {
    let seq = given(members.producer_seq);
    match (remembered("producer_id", members.producer_id)?, seq) {
        (None, None) => Ok(None),
        (Some(id), Some(seq)) => {
            let seq = integer_from("producer_seq", seq, 1, Code::InvalidEvent)?;
            Ok(Some(ProducerText { id, seq }))
        }
        (Some(_), None) => Err(wrong("producer_seq", None, "given with `producer_id`")),
        (None, Some(_)) => Err(wrong("producer_id", None, "given with `producer_seq`")),
    }
}

fn metadata(
    member: Option<&str>,
    identity: &Identity,
    run: Option<RunId>,
) -> Result<String, Problem> {
    match given(member) {
        None => identity.stamped("{}", run),
        Some(json) if is_object(json) => identity.stamped(json, run),
        Some(_) => Err(Problem::field(Code::InvalidMetadata, "metadata", member, "an object")),
    }
}

/// A JSON object. Its known fields must be seqs or request ids.
fn refs(member: Option<&str>) -> Result<&str, Problem> {
    let Some(json) = given(member) else { return Ok("{}") };
    let members = object(json)?;
    let members =
        members.ok_or_else(|| Problem::field(Code::InvalidRefs, "refs", member, "an object"))?;
    for (name, place) in [("refs.to_seq", members.to_seq), ("refs.step", members.step)] {
        given(place).map(|text| integer_from(name, text, 0, Code::InvalidEvent)).transpose()?;
    }
    let names =
        [("refs.request_id", members.request_id), ("refs.sequence_id", members.sequence_id)];
    for (name, member) in names {
        if let Some(text) = given(member) {
            string(text)?.ok_or_else(|| wrong(name, member, "a string"))?;
        }
    }
    Ok(json)
}
