//! The path of a route, split into its segments at compile time.

const SEGMENTS_MAX: usize = 8;

#[derive(Debug, PartialEq, Eq)]
pub struct Pattern {
    segments: [Segment; SEGMENTS_MAX],
    /// The texts before and after the parameter, if there is exactly one.
    around: Option<[&'static str; 2]>,
}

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
        let (mut rest, mut around, mut parameters) = (path.as_bytes(), None, 0);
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
                [b'{', ..] => {
                    let (before, after) = (path.len() - below.len(), path.len() - rest.len());
                    around = Some([path.split_at(before).0, path.split_at(after).1]);
                    Segment::Parameter
                }
                _ => Segment::Literal(text),
            };
            parameters += !matches!(segments[count], Segment::Literal(_)) as usize;
            count += 1;
        }
        assert!(rest.is_empty(), "a path begins with a slash");
        Pattern { segments, around: if parameters == 1 { around } else { None } }
    }

    /// The texts that match the segments in braces; `None` if the path does not match.
    #[inline]
    pub(super) fn parameters<'a>(&self, path: &'a str) -> Option<[&'a str; 2]> {
        // A path that is spelled like the pattern, as that of an append is, needs two comparisons.
        if let Some([before, after]) = self.around
            && let Some(id) = path.strip_prefix(before).and_then(|rest| rest.strip_suffix(after))
            && !id.is_empty()
            && memchr::memchr(b'/', id.as_bytes()).is_none()
        {
            return Some([id, ""]);
        }
        self.match_segments(path)
    }

    fn match_segments<'a>(&self, path: &'a str) -> Option<[&'a str; 2]> {
        let (mut found, mut rest) = ([""; 2], path.as_bytes());
        for segment in &self.segments {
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
