//! A fragment on its way from a request to a session's pack. The handler writes its short form
//! once. The log's entry has the same bytes, and the state machine borrows them from there.

use std::borrow::Cow;
use std::fmt;

use rkyv::boxed::{ArchivedBox, BoxResolver};
use rkyv::rancor::Fallible;
use rkyv::ser::Writer;
use rkyv::{Archive, Deserialize, Place, Serialize};

use super::envelope::{Envelope, Shortened, Split};

const LENGTH_BYTES: usize = size_of::<usize>();

/// The members of an event from `"type"` to `"idempotency_key"`, without braces. It holds the
/// length of that text, and its short form. Commands that are not packed archive it as the text.
#[derive(Clone, PartialEq, Eq)]
pub struct Fragment(Box<[u8]>);

impl Fragment {
    /// `None` for the few envelopes that must be joined to a text first.
    pub fn of_envelope(envelope: &Envelope<'_>) -> Option<Fragment> {
        Split::of_envelope(envelope).as_ref().map(Fragment::of_split)
    }

    #[inline]
    fn of_split(split: &Split<'_>) -> Fragment {
        let mut bytes = Vec::with_capacity(LENGTH_BYTES + split.short_bytes());
        bytes.extend_from_slice(&split.text_bytes().to_le_bytes());
        split.write_short(&mut bytes);
        Fragment(bytes.into())
    }

    /// Bytes of the text.
    #[inline]
    pub fn len(&self) -> usize {
        self.shortened().text_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub(crate) fn shortened(&self) -> Shortened<'_> {
        let (length, bytes) = self.0.split_first_chunk().expect("it begins with its length");
        Shortened { bytes, text_bytes: usize::from_le_bytes(*length) }
    }
}

impl From<&str> for Fragment {
    fn from(text: &str) -> Fragment {
        Fragment::of_split(&Split::of_text(text.as_bytes()))
    }
}

impl From<String> for Fragment {
    fn from(text: String) -> Fragment {
        text.as_str().into()
    }
}

impl fmt::Display for Fragment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.shortened().to_fragment();
        f.write_str(std::str::from_utf8(&text).expect("it was made of text"))
    }
}

impl fmt::Debug for Fragment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_string().fmt(f)
    }
}

impl Archive for Fragment {
    type Archived = ArchivedBox<str>;
    type Resolver = BoxResolver;

    fn resolve(&self, resolver: BoxResolver, out: Place<ArchivedBox<str>>) {
        let length = u32::try_from(self.len()).expect("requests are bounded");
        ArchivedBox::resolve_from_raw_parts(resolver, length.into(), out);
    }
}

impl<S: Fallible + Writer + ?Sized> Serialize<S> for Fragment {
    fn serialize(&self, serializer: &mut S) -> Result<BoxResolver, S::Error> {
        let start = serializer.pos();
        serializer.write(&self.shortened().to_fragment())?;
        Ok(BoxResolver::from_pos(start))
    }
}

impl<D: Fallible + ?Sized> Deserialize<Fragment, D> for ArchivedBox<str> {
    fn deserialize(&self, _: &mut D) -> Result<Fragment, D::Error> {
        Ok(Fragment::from(&**self))
    }
}

/// A fragment in the bytes that hold it.
#[derive(Debug, Clone, Copy)]
pub enum FragmentRef<'a> {
    /// A [`Fragment`] in its short form.
    Short(Shortened<'a>),
    /// A [`Fragment`] as its text.
    Expanded(&'a [u8]),
    /// A text with any members, such as a context's message.
    Other(&'a [u8]),
}

impl<'a> FragmentRef<'a> {
    #[inline]
    pub fn text_bytes(self) -> usize {
        match self {
            FragmentRef::Short(short) => short.text_bytes,
            FragmentRef::Expanded(text) | FragmentRef::Other(text) => text.len(),
        }
    }

    pub fn text(self) -> Cow<'a, [u8]> {
        match self {
            FragmentRef::Short(short) => short.to_fragment().into(),
            FragmentRef::Expanded(text) | FragmentRef::Other(text) => text.into(),
        }
    }

    /// The short form or the text, whichever it has.
    pub(crate) fn as_bytes(self) -> &'a [u8] {
        match self {
            FragmentRef::Short(short) => short.bytes,
            FragmentRef::Expanded(text) | FragmentRef::Other(text) => text,
        }
    }

    pub(crate) fn is_text(self) -> bool {
        match self {
            FragmentRef::Short(short) => short.is_text(),
            FragmentRef::Expanded(it) | FragmentRef::Other(it) => std::str::from_utf8(it).is_ok(),
        }
    }

    /// Appends the short form.
    #[inline]
    pub(crate) fn write_short(self, out: &mut Vec<u8>) {
        match self {
            FragmentRef::Short(short) => out.extend_from_slice(short.bytes),
            FragmentRef::Expanded(it) | FragmentRef::Other(it) => {
                Split::of_text(it).write_short(out)
            }
        }
    }

    /// A copy. The fragment must be [text](FragmentRef::is_text).
    pub(crate) fn to_fragment(self) -> Fragment {
        Fragment::of_split(&match self {
            FragmentRef::Short(short) => short.split(),
            FragmentRef::Expanded(text) | FragmentRef::Other(text) => Split::of_text(text),
        })
    }
}

impl<'a> From<&'a Fragment> for FragmentRef<'a> {
    #[inline]
    fn from(fragment: &'a Fragment) -> FragmentRef<'a> {
        FragmentRef::Short(fragment.shortened())
    }
}

impl<'a> From<&'a str> for FragmentRef<'a> {
    fn from(text: &'a str) -> FragmentRef<'a> {
        FragmentRef::Other(text.as_bytes())
    }
}
