use std::fs;

use crate::base::memory::{group_limit, total};

#[test]
fn the_machines_memory_is_known() {
    assert_eq!(total("MemFree: 5 kB\nMemTotal:       16384 kB\n"), Some(16 << 20));
    assert_eq!(total("MemFree: 5 kB\n"), None);
}

#[test]
fn the_lowest_limit_of_all_groups_above_counts() {
    let directory = services::TempDir::new();
    let root = directory.path();
    let group = |path: &str, file: &str, limit: &str| {
        fs::create_dir_all(root.join(path)).unwrap();
        fs::write(root.join(path).join(file), limit).unwrap();
    };
    group("a", "memory.max", "1000\n");
    group("a/b", "memory.max", "max\n");
    group("a/c", "memory.max", "500\n");
    group("memory", "memory.limit_in_bytes", "9223372036854771712\n");
    group("memory/docker", "memory.limit_in_bytes", "700\n");
    let limits = ["0::/a/b\n", "0::/a/c\n", "0::/\n", "5:cpu:/a\n4:memory,x:/docker\n0::/\n"]
        .map(|groups| group_limit(groups, root));
    assert_eq!(limits, [Some(1000), Some(500), None, Some(700)]);
    group("a", "memory.high", "800\n");
    group("a/b", "memory.high", "max\n");
    let limits = ["0::/a/b\n", "0::/a/c\n"].map(|groups| group_limit(groups, root));
    assert_eq!(limits, [Some(800), Some(500)]);
}
