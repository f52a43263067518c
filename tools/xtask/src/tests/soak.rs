use std::num::NonZeroUsize;

use crate::soak::command_line;

#[test]
fn a_soak_needs_its_time_and_may_name_its_first_seed() {
    let line =
        |text: &str| command_line(&text.split(' ').collect::<Vec<_>>(), 7, NonZeroUsize::MIN);
    assert_eq!(
        line("--minutes 30").unwrap(),
        "sim --seeds 7..1000000000007 features=some --threads 1 --minutes 30"
    );
    assert_eq!(
        line("--seed 5 --jobs 3 --minutes 1").unwrap(),
        "sim --seeds 5..1000000000005 features=some --threads 3 --minutes 1"
    );
    for (wrong, named) in [
        ("--seed 5", "--minutes"),
        ("--minutes 0", "--minutes"),
        ("--minutes 1 --jobs", "--jobs"),
        ("--hours 1", "--hours"),
    ] {
        assert!(line(wrong).unwrap_err().contains(named), "{wrong}");
    }
}
