use std::io::Cursor;

use crate::client::tail::{Block, EventStream, Printer};

/// What a tail prints of frames, and whether it has enough.
fn print(printer: &mut Printer, frames: &[&str]) -> Result<(Vec<String>, bool), String> {
    let mut lines = Vec::new();
    let mut enough = printer.done();
    for frame in frames {
        let mut show = |line: &str| {
            lines.push(line.to_owned());
            Ok(())
        };
        enough = printer.frame(frame, &mut show).map_err(|failure| format!("{failure:?}"))?;
    }
    Ok((lines, enough))
}

fn printer(cursor: u64, last: Option<u64>, left: Option<u64>) -> Printer {
    Printer { cursor, last, left }
}

#[test]
fn events_are_printed_as_they_came() {
    let frames = ["{\"seq\":1,\"b\":1,\"a\":1.0}", "[{\"seq\":2},{\"seq\":3}]", "[]"];
    let (lines, enough) = print(&mut printer(0, None, None), &frames).unwrap();
    assert_eq!(lines, ["{\"seq\":1,\"b\":1,\"a\":1.0}", "{\"seq\":2}", "{\"seq\":3}"]);
    assert!(!enough);
}

#[test]
fn an_event_is_one_line_whatever_its_payload() {
    let frames = ["{\"seq\":1,\n\"payload\":{\n}}"];
    let (lines, _) = print(&mut printer(0, None, None), &frames).unwrap();
    assert_eq!(lines.len(), 1);
    assert!(!lines[0].contains('\n'));
}

#[test]
fn members_may_have_any_name() {
    let names = ["$serde_json::private::Number", "$serde_json::private::RawValue", "\\u0061"];
    let event = |name| format!("{{\"seq\":1,\"payload\":{{\"{name}\":{{\"seq\":2}}}}}}");
    for event in names.map(event) {
        let (lines, _) = print(&mut printer(0, None, None), &[&event]).unwrap();
        assert_eq!(lines, [event]);
    }
}

#[test]
fn what_was_printed_is_not_printed_again() {
    let mut printer = printer(2, None, None);
    let (lines, _) = print(&mut printer, &["[{\"seq\":1},{\"seq\":2},{\"seq\":3}]"]).unwrap();
    assert_eq!(lines, ["{\"seq\":3}"]);
    assert_eq!(printer.cursor, 3);
}

#[test]
fn a_hole_is_an_error() {
    let error = print(&mut printer(2, None, None), &["{\"seq\":4}"]).unwrap_err();
    assert!(error.contains("gap: "), "{error}");
    print(&mut printer(0, None, None), &["{\"type\":\"gap\"}"]).unwrap_err();
    print(&mut printer(0, None, None), &["hello"]).unwrap_err();
}

#[test]
fn ends_at_the_requested_event() {
    let frame = "[{\"seq\":1},{\"seq\":2},{\"seq\":3}]";
    let (lines, enough) = print(&mut printer(0, None, Some(2)), &[frame]).unwrap();
    assert_eq!((lines.len(), enough), (2, true));
    let (lines, enough) = print(&mut printer(0, Some(2), None), &[frame]).unwrap();
    assert_eq!((lines.len(), enough), (2, true));
    assert!(printer(7, Some(7), None).done(), "nothing is to come");
    assert!(printer(0, None, Some(0)).done());
    assert!(!printer(0, Some(1), Some(1)).done());
}

fn blocks(body: &str) -> Vec<Block> {
    let mut stream = EventStream::new(Cursor::new(body.to_owned()));
    std::iter::from_fn(|| stream.next().expect("it can be read")).collect()
}

#[test]
fn a_stream_is_read_in_blocks() {
    let body = "retry: 1000\nid: 4\n\ndata: {\"a\": \"b: c\"}\nid: 5\n\n: head 9\nid: 9\n\n";
    let block = |id, data: Option<&str>, comment: &str| Block {
        name: String::new(),
        id: Some(id),
        data: data.map(str::to_owned),
        comment: comment.to_owned(),
    };
    let expected =
        [block(4, None, ""), block(5, Some("{\"a\": \"b: c\"}"), ""), block(9, None, "head 9")];
    assert_eq!(blocks(body), expected);
    assert_eq!(blocks(&body.replace('\n', "\r\n")), expected);
}

#[test]
fn what_a_stream_does_not_show_moves_the_cursor() {
    let body = "id: 5\ndata: 5\n\nid: 7\n: head 7\n\nid: 6\ndata: 6\n\nid: 8\ndata: 8\n\n";
    let mut printer = printer(4, Some(8), None);
    let mut lines = Vec::new();
    let mut show = |line: &str| {
        lines.push(line.to_owned());
        Ok(())
    };
    let enough: Vec<bool> =
        blocks(body).iter().map(|block| printer.block(block, &mut show).unwrap()).collect();
    assert_eq!(enough, [false, false, false, true]);
    assert_eq!((&lines[..], printer.cursor), (&["5".to_owned(), "8".to_owned()][..], 8));
    let gap = blocks("event: cursor_expired\nid: 3\ndata: {}\n\n");
    let failure = printer.block(&gap[0], &mut |_| Ok(())).unwrap_err();
    assert!(format!("{failure:?}").contains("cursor_expired"), "{failure:?}");
}
