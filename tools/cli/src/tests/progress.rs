use std::time::Duration;

use crate::base::parallel;
use crate::base::progress::Progress;

#[test]
fn progress_is_printed_every_five_seconds() {
    let progress = Progress::new("verify");
    let line = |seconds| progress.line_after(1, 10, Duration::from_secs(seconds));
    assert_eq!(line(4), None);
    assert_eq!(line(6).as_deref(), Some("verify: 2 sessions and 20 events after 6 s"));
    assert_eq!(line(10), None);
    progress.set_hint("pass x");
    assert_eq!(line(11).as_deref(), Some("verify: 4 sessions and 40 events after 11 s; pass x"));
}

#[test]
fn parallel_results_keep_their_order() {
    let items: Vec<usize> = (0..1_000).collect();
    assert_eq!(parallel::map(&items, |item| *item), items);
}
