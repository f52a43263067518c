//! The text of payloads. It compresses as prose does, and each event gets another part of it.
//! Repeated text would pack to nothing, which would favor a server that compresses.

use std::ops::Range;
use std::sync::LazyLock;

use memchr::{memchr, memmem};

use crate::scenario::model_output::words;

/// The text repeats only after much more than a compressed block.
const TEXT_BYTES: usize = 1_000_003;
/// The golden section of the text, which keeps any number of writers far apart.
const WRITER_DISTANCE: usize = 618_036;
const FIELD: &[u8] = b"\"text\":\"";

static TEXT: LazyLock<String> = LazyLock::new(|| {
    let mut text = String::new();
    for word in words(0) {
        text += &word;
        if TEXT_BYTES <= text.len() {
            break;
        }
    }
    text
});

/// One writer's endless text. It needs no escapes in JSON.
#[derive(Debug)]
pub(crate) struct Prose {
    position: usize,
    /// The values of `text` in the writer's request.
    fields: Option<Vec<Range<usize>>>,
}

impl Prose {
    pub(crate) fn of_writer(writer: usize) -> Prose {
        prepare();
        Prose { position: writer % TEXT_BYTES * WRITER_DISTANCE % TEXT_BYTES, fields: None }
    }

    pub(crate) fn take(&mut self, bytes: usize) -> String {
        let mut text = vec![0; bytes];
        fill(&mut self.position, &mut text);
        String::from_utf8(text).expect("it is ASCII")
    }

    /// Replaces each `text` in a request, which must have the same layout in every call.
    pub(crate) fn renew(&mut self, request: &mut [u8]) {
        let fields = self.fields.get_or_insert_with(|| {
            let starts = memmem::find_iter(request, FIELD).map(|at| at + FIELD.len());
            starts.filter_map(|at| Some(at..at + memchr(b'"', &request[at..])?)).collect()
        });
        for field in fields {
            fill(&mut self.position, &mut request[field.clone()]);
        }
    }
}

/// Generates the text, which must not happen in a measured time.
pub(crate) fn prepare() {
    LazyLock::force(&TEXT);
}

fn fill(position: &mut usize, mut field: &mut [u8]) {
    while !field.is_empty() {
        let bytes = field.len().min(TEXT_BYTES - *position);
        field[..bytes].copy_from_slice(&TEXT.as_bytes()[*position..][..bytes]);
        field = &mut field[bytes..];
        *position = (*position + bytes) % TEXT_BYTES;
    }
}
