//! Tests that the futures that are moved with each request stay small.

use http::Handler;

use crate::router::Router;

#[test]
fn a_request_under_way_takes_little_room() {
    fn room<A, B, C, F: Future>(_: impl Fn(A, B, C) -> F) -> usize {
        size_of::<F>()
    }
    // It was 12 KB once, and moving that took a fifth of the time of an append.
    let bytes = room(Router::respond);
    assert!(bytes <= 5_000, "{bytes} bytes");
    fn direct_room<A, B, C, D, F: Future>(_: impl Fn(A, B, C, D) -> F) -> usize {
        size_of::<F>()
    }
    let bytes = direct_room(Router::respond_directly);
    assert!(bytes <= 5_000, "{bytes} bytes on the direct path");
}
