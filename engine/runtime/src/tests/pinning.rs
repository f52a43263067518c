use crate::pinning::{fills, physical_first};

#[test]
fn auto_pins_a_server_that_fills_its_cpus() {
    for (cores, cpus) in [(2, 2), (2, 3), (63, 64), (64, 64)] {
        assert!(fills(cores, cpus), "{cores} of {cpus}");
    }
    for (cores, cpus) in [(1, 1), (1, 2), (2, 4), (62, 64)] {
        assert!(!fills(cores, cpus), "{cores} of {cpus}");
    }
}

#[test]
fn physical_cores_come_before_their_hyper_threads() {
    let order = |cpus: &[(usize, usize)]| physical_first(&cpus.iter().copied().collect());
    assert_eq!(order(&[(0, 0), (1, 0), (2, 1), (3, 1)]), [0, 2, 1, 3]);
    assert_eq!(order(&[(0, 0), (1, 1), (2, 0), (3, 1)]), [0, 1, 2, 3]);
    // The mask has only the second hyper-thread of the last core.
    assert_eq!(order(&[(4, 2), (5, 2), (7, 3)]), [4, 7, 5]);
}
