use std::cell::Cell;
use std::future::pending;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};

use hyper::header::{HeaderMap, HeaderValue};

use crate::headers::trace::{Trace, Traced};

const ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

fn has_trace_id(parents: &[&str]) -> bool {
    let mut headers = HeaderMap::new();
    for parent in parents {
        headers.append("traceparent", HeaderValue::from_str(&parent.replace("ID", ID)).unwrap());
    }
    let trace = Trace::take(&mut headers);
    assert!(headers.is_empty());
    trace.fields().inspect(|field| assert_eq!(*field, ("trace_id", ID))).count() == 1
}

#[test]
fn only_one_valid_parent_gives_a_trace_id() {
    let valid = "00-ID-00f067aa0ba902b7-01";
    assert!(has_trace_id(&[valid]));
    assert!(has_trace_id(&["01-ID-00f067aa0ba902b7-00-more"]));
    assert!(!has_trace_id(&[valid, valid]));
    for invalid in [
        "",
        "00-ID",
        "ff-ID-00f067aa0ba902b7-01",
        "00-ID-00f067aa0ba902b7-01-more",
        "00-ID-00F067AA0BA902B7-01",
        "00-ID-0000000000000000-01",
        "00-ID0-00f067aa0ba902b7-01",
        "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
    ] {
        assert!(!has_trace_id(&[invalid]), "{invalid}");
    }
}

#[test]
fn a_trace_is_current_while_its_future_runs_or_is_dropped() {
    struct Witness<'a>(&'a Cell<bool>);
    impl Drop for Witness<'_> {
        fn drop(&mut self) {
            self.0.set(Trace::current().is_some());
        }
    }

    let was_traced = Cell::new(false);
    let mut traced = Traced::new(Rc::new(Trace::take(&mut HeaderMap::new())), async {
        let _witness = Witness(&was_traced);
        assert!(Trace::current().is_some());
        pending::<()>().await;
    });
    assert!(Pin::new(&mut traced).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    assert!(Trace::current().is_none());

    drop(traced);
    assert!(was_traced.get() && Trace::current().is_none());
}
