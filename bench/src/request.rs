//! The requests of a client, created once as bytes and patched in place, and the one value read
//! from their responses.

pub(crate) mod prose;

use std::fmt::Write as _;

use crate::address::Address;
use crate::options::Api;
use crate::request::prose::Prose;

/// The digits of a session's number in its name, so that every request has the same length.
const SESSION_DIGITS: usize = 8;
/// The number of sessions on a page.
const LISTED: u32 = 20;
/// The settings of contexts: windows above this budget are compacted, as in long conversations.
const CONTEXT: &str = "{\"token_budget\":8000}";
/// The digits of the largest producer sequence number. A JSON number may be preceded by spaces, so
/// a request's length does not change with it.
const SEQ_DIGITS: usize = 20;

/// The server, and the sessions to use.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) address: Address,
    /// A bearer token, if the server needs one.
    pub(crate) token: Option<String>,
    /// The prefix of all session names, so that runs on the same server use different sessions.
    pub(crate) prefix: String,
    /// The API to use.
    pub(crate) api: Api,
}

impl Target {
    /// The name of a session.
    pub(crate) fn session(&self, number: usize) -> String {
        format!("{}-{number:0width$}", self.prefix, width = SESSION_DIGITS)
    }

    /// The request that creates a session.
    pub(crate) fn create(&self, number: usize) -> Vec<u8> {
        let id = self.session(number);
        match self.api {
            Api::Sessions => self.request("POST /v1/sessions", &format!("{{\"id\":\"{id}\"}}")),
            Api::Contexts | Api::ContextsCounted => {
                self.request(&format!("PUT /v1/contexts/{id}"), CONTEXT)
            }
            Api::Conversations => self.request(&format!("PUT /v1/conversations/{id}"), "{}"),
            Api::Streams => self.request(&format!("PUT /v1/stream/{id}"), "[]"),
        }
    }

    /// The request that reads a session.
    pub(crate) fn get(&self, number: usize) -> Vec<u8> {
        let mut text = format!("GET /v1/sessions/{} HTTP/1.1\r\n", self.session(number));
        self.headers(&mut text);
        text.push_str("\r\n");
        text.into_bytes()
    }

    /// The request that creates a session which lists can find, by one of so many users.
    pub(crate) fn create_for_user(&self, number: usize, users: usize) -> Vec<u8> {
        let (id, user) = (self.session(number), number % users);
        let body = format!("{{\"id\":\"{id}\",\"metadata\":{{\"user\":\"{user}\"}}}}");
        self.request("POST /v1/sessions", &body)
    }

    /// The request that creates a chat as an application does.
    pub(crate) fn create_chat(&self, number: usize) -> Vec<u8> {
        let (id, user) = (self.session(number), user_of_chat(number));
        let body = format!(
            "{{\"id\":\"{id}\",\"title\":\"How do I plan a trip to Oslo in {number}?\",\
             \"metadata\":{{\"model\":\"gpt-4o\",\"user\":\"{user}\"}},\
             \"owner\":{{\"id\":\"{user}\",\"type\":\"user\"}}}}"
        );
        self.request("POST /v1/sessions", &body)
    }

    /// The request that lists sessions.
    pub(crate) fn list(&self, query: &str) -> Vec<u8> {
        let mut text = format!("GET /v1/sessions?limit={LISTED}&{query} HTTP/1.1\r\n");
        self.headers(&mut text);
        text.push_str("\r\n");
        text.into_bytes()
    }

    fn headers(&self, text: &mut String) {
        write!(text, "host: {}\r\n", self.address).expect("a string takes everything");
        if let Some(token) = &self.token {
            write!(text, "authorization: Bearer {token}\r\n").expect("a string takes everything");
        }
    }

    /// Appends a whole answer to a run, as one stream of lines.
    pub(crate) fn piped(&self, number: usize, kind: &str, run: u64, lines: &[String]) -> Vec<u8> {
        let (id, body) = (self.session(number), lines.join("\n"));
        let request = format!(
            "POST /v1/sessions/{id}/append?type={kind}&producer_id=answer&run={run} HTTP/1.1\r\n\
             host: bench\r\ncontent-type: application/x-ndjson\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        request.into_bytes()
    }

    /// A request with a JSON body.
    pub(crate) fn request(&self, method_and_path: &str, body: &str) -> Vec<u8> {
        let mut text = format!("{method_and_path} HTTP/1.1\r\n");
        self.headers(&mut text);
        write!(
            text,
            "content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("a string takes everything");
        text.into_bytes()
    }
}

pub(crate) fn user_of_chat(chat: usize) -> String {
    const USERS: usize = 5_000;
    format!("user_{:024}", chat % USERS)
}

/// A request with fields to patch.
#[derive(Debug)]
pub(crate) struct Template {
    bytes: Vec<u8>,
    session_at: usize,
    /// The offsets of the producer's sequence numbers, one for each event; messages have none.
    seqs_at: Vec<usize>,
}

impl Template {
    /// An append of one event or a batch by a producer, each with `payload`, a JSON object.
    pub(crate) fn append(target: &Target, producer: &str, payload: &str, batch: usize) -> Template {
        let session = target.session(0);
        let event = format!(
            "{{\"type\":\"content\",\"payload\":{payload},\"producer_id\":\"{producer}\",\
             \"producer_seq\":{:>SEQ_DIGITS$}}}",
            1
        );
        let (body, closing) = match batch {
            1 => (event.clone(), ""),
            _ => (format!("{{\"events\":[{}]}}", vec![&event[..]; batch].join(",")), "]}"),
        };
        let bytes = target.request(&format!("POST /v1/sessions/{session}/append"), &body);
        let last_at = bytes.len() - closing.len() - 1 - SEQ_DIGITS;
        // There is a comma between two.
        let seqs_at = (0..batch).rev().map(|later| last_at - later * (event.len() + 1)).collect();
        Template { session_at: number_at(&bytes, &session), bytes, seqs_at }
    }

    /// Like [`Template::append`], without a producer.
    pub(crate) fn plain_append(target: &Target, payload: &str, batch: usize) -> Template {
        let session = target.session(0);
        let event = format!("{{\"type\":\"content\",\"payload\":{payload}}}");
        let body = match batch {
            1 => event,
            _ => format!("{{\"events\":[{}]}}", vec![&event[..]; batch].join(",")),
        };
        let bytes = target.request(&format!("POST /v1/sessions/{session}/append"), &body);
        Template { session_at: number_at(&bytes, &session), bytes, seqs_at: Vec::new() }
    }

    /// A message to a context or a conversation, whose only part has a text of this length.
    pub(crate) fn message(target: &Target, text_bytes: usize) -> Template {
        let (session, text) = (target.session(0), Prose::of_writer(0).take(text_bytes));
        let (api, count) = match target.api {
            Api::Conversations => ("conversations", ""),
            Api::Sessions | Api::Streams | Api::Contexts => ("contexts", ",\"token_count\":60"),
            Api::ContextsCounted => ("contexts", ""),
        };
        let body = format!(
            "{{\"message\":{{\"role\":\"user\",\"parts\":[{{\"type\":\"text\",\"text\":\"{text}\"}}]{count}}}}}"
        );
        let bytes = target.request(&format!("POST /v1/{api}/{session}/messages"), &body);
        Template { session_at: number_at(&bytes, &session), bytes, seqs_at: Vec::new() }
    }

    /// Messages to a stream, each with `payload`, a JSON object.
    pub(crate) fn stream(target: &Target, payload: &str, batch: usize) -> Template {
        let session = target.session(0);
        let body = format!("[{}]", vec![payload; batch].join(","));
        let bytes = target.request(&format!("POST /v1/stream/{session}"), &body);
        Template { session_at: number_at(&bytes, &session), bytes, seqs_at: Vec::new() }
    }

    /// Whether the answer to a request has a seq.
    pub(crate) fn is_answered_with_seq(target: &Target) -> bool {
        target.api != Api::Streams
    }

    /// The length of the request in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Writes the request to an empty buffer, or patches the existing one. `seq` is that of the
    /// first event.
    pub(crate) fn write(&self, request: &mut Vec<u8>, session: usize, seq: u64) {
        if request.is_empty() {
            request.extend_from_slice(&self.bytes);
        }
        assert_eq!(request.len(), self.bytes.len(), "a client keeps its template");
        let end = self.session_at + SESSION_DIGITS;
        digits(&mut request[self.session_at..end], session as u64, b'0');
        for (later, seq_at) in self.seqs_at.iter().enumerate() {
            digits(&mut request[*seq_at..seq_at + SEQ_DIGITS], seq + later as u64, b' ');
        }
    }
}

/// The offset of the session's number in a request.
fn number_at(request: &[u8], session: &str) -> usize {
    let name = request.windows(session.len()).position(|part| part == session.as_bytes());
    name.expect("the name is in the path") + session.len() - SESSION_DIGITS
}

/// Writes a number at the end of a field, and pads it with `fill`.
pub(crate) fn digits(field: &mut [u8], mut number: u64, fill: u8) {
    for (place, byte) in field.iter_mut().rev().enumerate() {
        let digit = u8::try_from(number % 10).expect("a remainder of ten");
        *byte = if 0 < number || place == 0 { b'0' + digit } else { fill };
        number /= 10;
    }
    assert_eq!(number, 0, "the field has room for the number");
}

/// A payload of exactly `bytes` bytes of JSON.
///
/// # Errors
/// If that is too small.
pub(crate) fn payload(bytes: usize) -> Result<String, String> {
    const FRAME: &str = "{\"text\":\"\"}";
    let Some(text) = bytes.checked_sub(FRAME.len()) else {
        return Err(format!("--bytes is {bytes}; a payload has at least {} bytes", FRAME.len()));
    };
    Ok(format!("{{\"text\":\"{}\"}}", Prose::of_writer(0).take(text)))
}

/// The first `seq` in the response to an append.
pub(crate) fn seq_of(body: &[u8]) -> Option<u64> {
    const NAME: &[u8] = b"\"seq\":";
    let at = body.windows(NAME.len()).position(|part| part == NAME)? + NAME.len();
    let text = body[at..].trim_ascii_start();
    let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    std::str::from_utf8(&text[..digits]).ok()?.parse().ok()
}
