//! Patterns of paths: `*` stands for one segment, `**` for any number of them.

/// Each append is compared with the pattern of every feed, so this allocates nothing.
pub(super) fn matches(pattern: &str, path: &str) -> bool {
    let (mut parts, mut segments) = (segments_of(pattern), segments_of(path));
    // What follows the last `**`, and the segments that it does not stand for so far.
    let mut tried = None;
    loop {
        let unmatched = segments.clone();
        let Some(segment) = segments.next() else { return parts.all(|part| part == b"**") };
        match parts.next() {
            Some(b"**") => {
                tried = Some((parts.clone(), unmatched.clone()));
                segments = unmatched;
            }
            Some(part) if part == b"*" || part == segment => {}
            _ => {
                // Let it stand for one segment more.
                let Some((after_any, rest)) = &mut tried else { return false };
                rest.next();
                parts = after_any.clone();
                segments = rest.clone();
            }
        }
    }
}

fn segments_of(path: &str) -> impl Iterator<Item = &[u8]> + Clone {
    path.as_bytes().split(|byte| *byte == b'/')
}

/// What all matching paths begin with: whole segments without wildcards.
pub(super) fn beginning(pattern: &str) -> &str {
    let segments = pattern.split('/').take_while(|part| !matches!(*part, "*" | "**"));
    let bytes: usize = segments.map(|part| part.len() + 1).sum();
    pattern[..bytes.min(pattern.len())].trim_end_matches('/')
}

#[cfg(test)]
mod tests;
