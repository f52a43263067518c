//! Which changes of a shard's conditions are logged.

use std::time::{Duration, Instant};

use shard::Condition::{self, FoundDamagedChunk, NoSpace, WrongClock};

use crate::status::condition_log::Change::{self, Began, Ended};
use crate::status::condition_log::ConditionLog;

#[test]
fn a_condition_is_logged_once_however_often_it_returns_or_is_measured() {
    let steps: [(u64, &[Condition], &[Change]); 8] = [
        (0, &[NoSpace], &[Began(NoSpace)]),
        (1, &[], &[]),
        (4, &[NoSpace], &[]),
        (8, &[WrongClock { seconds: 20 }], &[Began(WrongClock { seconds: 20 })]),
        (9, &[WrongClock { seconds: 21 }], &[Ended(NoSpace)]),
        (10, &[FoundDamagedChunk(1)], &[Began(FoundDamagedChunk(1))]),
        (11, &[FoundDamagedChunk(2)], &[Began(FoundDamagedChunk(2))]),
        (12, &[FoundDamagedChunk(2), NoSpace], &[Began(NoSpace)]),
    ];
    let (mut log, began) = (ConditionLog::default(), Instant::now());
    for (second, conditions, expected) in steps {
        let changes = log.update(conditions, began + Duration::from_secs(second));
        assert_eq!(changes, expected, "second {second}");
    }
}
