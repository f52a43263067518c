//! The path of a route, split into its segments at compile time.

const SEGMENTS_MAX: usize = 8;

#[derive(Debug, PartialEq, Eq)]
pub struct Pattern([Segment; SEGMENTS_MAX]);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Segment {
    Literal(&'static [u8]),
    Parameter,
    /// `{path}`.
    Rest,
    End,
}

impl Pattern {
    pub const fn of(path: &'static str) -> Pattern {
        let (mut segments, mut count) = ([Segment::End; SEGMENTS_MAX], 0);
        let mut rest = path.as_bytes();
        while let [b'/', below @ ..] = rest {
            let mut length = 0;
            while length < below.len() && below[length] != b'/' {
                length += 1;
            }
            let text;
            (text, rest) = below.split_at(length);
            segments[count] = match text {
                [] => continue,
                b"{path}" => Segment::Rest,
                [b'{', ..] => Segment::Parameter,
                _ => Segment::Literal(text),
            };
            count += 1;
        }
        assert!(rest.is_empty(), "a path begins with a slash");
        Pattern(segments)
    }

    /// The texts that match the segments in braces; `None` if the path does not match.
    pub(super) fn parameters<'a>(&self, path: &'a str) -> Option<[&'a str; 2]> {
        let (mut found, mut rest) = ([""; 2], path.as_bytes());
        for segment in &self.0 {
            let (start, length) = match segment {
                Segment::End => break,
                Segment::Literal(text) => {
                    rest = after_slashes(rest).strip_prefix(*text)?;
                    match rest {
                        [] | [b'/', ..] => continue,
                        _ => return None,
                    }
                }
                Segment::Parameter => {
                    let start = after_slashes(rest);
                    (start, memchr::memchr(b'/', start).unwrap_or(start.len()))
                }
                Segment::Rest => (rest.strip_prefix(b"/")?, rest.len() - 1),
            };
            if length == 0 {
                return None;
            }
            let at = path.len() - start.len();
            found[usize::from(!found[0].is_empty())] = &path[at..at + length];
            rest = &start[length..];
        }
        after_slashes(rest).is_empty().then_some(found)
    }
}

fn after_slashes(mut path: &[u8]) -> &[u8] {
    while let [b'/', rest @ ..] = path {
        path = rest;
    }
    path
}
