use crate::json::{Fields, JsonFields, payload_of};

#[test]
fn parts_are_found_where_they_lie() {
    let text = r#" { "type" : "a" , "x": [1, 2] ,"\u0074ype":{ "b" : 1 } } "#;
    assert_eq!(JsonFields::read(text).unwrap().kind, Some(r#"{ "b" : 1 }"#));
    let fields = Fields::parse(text.as_bytes()).unwrap();
    let expected = [("type", "\"a\""), ("x", "[1, 2]"), ("type", r#"{ "b" : 1 }"#)];
    assert_eq!(fields.each().collect::<Vec<_>>(), expected);
    assert_eq!(JsonFields::read("[]"), None);
    // A payload may have half of a surrogate pair in a name.
    let half = r#"{"\ud800":1,"id":2}"#;
    assert_eq!(JsonFields::read(half).unwrap().id, Some("2"));
    assert_eq!(Fields::of(half).unwrap().unwrap().get("\u{fffd}"), Some("1"));
}

#[test]
fn the_payload_of_an_event_is_that_of_a_whole_parse() {
    for event in [
        r#"{"seq":1,"type":"t","payload":{"a":"payload"},"actor":"x","refs":{}}"#,
        r#"{"seq":1,"payload":{"a":1},"actor":"x","payload":{"a":2}}"#,
        r#"{"seq":1,"payload":{"a":1},"p\u0061yload":{"a":2}}"#,
        r#"{"p\u0061yload":{"a":1},"metadata":{"payload":2}}"#,
        r#"{"seq":1,"payload" : [1] ,"metadata":{"upload":2}}"#,
        r#"{"seq":1}"#,
    ] {
        let whole = JsonFields::read(event).unwrap().payload;
        assert_eq!(payload_of(event.as_bytes()), whole, "{event}");
    }
}
