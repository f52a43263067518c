//! The ids by which clients and proxies know a request. They are current on the core's thread while
//! the request's future runs, and the log adds them to each line. So code that logs passes nothing
//! along, and a request without ids does no work here.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use hyper::header::{Entry, HeaderMap, HeaderName, HeaderValue};
use model::limits::AUDIT_FIELD_BYTES_MAX;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

thread_local! {
    static CURRENT: RefCell<Option<Rc<Trace>>> = const { RefCell::new(None) };
}

/// The ids of one request.
#[derive(Debug)]
pub struct Trace {
    trace_id: Option<String>,
    request_id: Option<String>,
}

impl Trace {
    /// The ids in the values of `traceparent` and `x-request-id`. Invalid ones are ignored.
    pub(crate) fn new(parent: Option<&[u8]>, request_id: Option<&[u8]>) -> Trace {
        Trace {
            trace_id: parent.and_then(trace_id_of).map(str::to_owned),
            request_id: request_id.filter(|id| !id.is_empty()).map(bounded_text),
        }
    }

    /// Removes the headers with the ids from a request.
    pub fn take(headers: &mut HeaderMap) -> Trace {
        let mut parent = None;
        if let Entry::Occupied(parents) = headers.entry(TRACEPARENT) {
            // Several headers are one list, which is no valid parent.
            let is_single = parents.iter().count() == 1;
            parent = is_single.then_some(parents.remove());
        }

        let request_id = headers.remove(REQUEST_ID);
        let bytes = HeaderValue::as_bytes;
        Trace::new(parent.as_ref().map(bytes), request_id.as_ref().map(bytes))
    }

    /// The ids of the request that runs on this thread.
    pub fn current() -> Option<Rc<Trace>> {
        // A thread may log while its locals are destroyed.
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    /// The ids with their names in the log. A request id is any text of the client.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let fields = [("trace_id", &self.trace_id), ("request_id", &self.request_id)];
        fields.into_iter().filter_map(|(name, id)| Some((name, id.as_deref()?)))
    }
}

/// A future during whose polls a trace is current.
#[derive(Debug)]
pub struct Traced<F> {
    trace: Rc<Trace>,
    /// `None` only while it is dropped.
    future: Option<Pin<Box<F>>>,
}

impl<F> Traced<F> {
    pub fn new(trace: Rc<Trace>, future: F) -> Traced<F> {
        Traced { trace, future: Some(Box::pin(future)) }
    }

    fn enter<T>(&mut self, work: impl FnOnce(&mut Option<Pin<Box<F>>>) -> T) -> T {
        // A thread that ends may drop its tasks after its locals.
        let replace = |trace| CURRENT.try_with(|current| current.replace(trace)).ok().flatten();
        let outer = replace(Some(Rc::clone(&self.trace)));
        let output = work(&mut self.future);
        replace(outer);
        output
    }
}

impl<F: Future> Future for Traced<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        self.enter(|future| future.as_mut().expect("it is not dropped").as_mut().poll(cx))
    }
}

/// A change whose connection breaks writes its audit line when it is dropped.
impl<F> Drop for Traced<F> {
    fn drop(&mut self) {
        self.enter(|future| *future = None);
    }
}

/// The trace id of a `traceparent` that is valid by W3C Trace Context.
fn trace_id_of(parent: &[u8]) -> Option<&str> {
    let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let mut parts = super::text(parent)?.split('-');
    let mut next = |digits| parts.next().filter(|it| it.len() == digits && it.bytes().all(is_hex));
    let version = next(2)?;
    let trace_id = next(32)?;
    let parent_id = next(16)?;
    let _flags = next(2)?;

    let is_zero = |id: &str| id.bytes().all(|digit| digit == b'0');
    // Later versions may append fields.
    let has_valid_end = version != "00" || parts.next().is_none();
    let is_valid = version != "ff" && has_valid_end && !is_zero(trace_id) && !is_zero(parent_id);
    is_valid.then_some(trace_id)
}

fn bounded_text(id: &[u8]) -> String {
    let text = String::from_utf8_lossy(id);
    if text.len() <= AUDIT_FIELD_BYTES_MAX {
        return text.into_owned();
    }
    format!("{}...", &text[..text.floor_char_boundary(AUDIT_FIELD_BYTES_MAX)])
}
