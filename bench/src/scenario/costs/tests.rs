use std::ffi::OsString;

use super::counters::{CORE_MESSAGES, CPU, FRAMES, Growth, SYNCS, Usage};
use super::operations::Operation;
use super::options::Size;
use crate::options::{Options, Scenario};
use crate::report::{Figure, Unit};

/// Measures one cluster briefly. The result returns a figure of an operation.
fn measure(size: &'static str) -> impl Fn(&str, &str) -> f64 {
    let words = ["starcite-bench", "costs", "--smoke", "--runs", "1", "--sizes", size];
    let Options { mut common, scenario } = Options::read(&words.map(OsString::from)).unwrap();
    let Some(Scenario::Costs(options)) = scenario else { panic!("it is another scenario") };
    let binary = std::env::current_exe().unwrap();
    common.dir = binary.parent().unwrap().to_owned();
    common.server = Some(services::profile_directory(&binary).unwrap().join("starcite"));

    let report = super::run(&options, &common).unwrap();
    assert!(report.sound(), "{}", report.table());
    assert!(report.json()["settings"]["io"].as_str().unwrap().ends_with(" writes"));
    move |case, figure| report.median(&format!("quiet, {size}, {case}"), figure).unwrap()
}

#[test]
fn a_size_has_nodes_and_cores() {
    assert_eq!("3x16".parse(), Ok(Size { nodes: 3, cores: 16 }));
    for text in ["", "3", "0x1", "1x0", "1x256", "1x2x3"] {
        assert!(text.parse::<Size>().is_err(), "{text}");
    }
}

#[test]
fn the_idle_cost_is_subtracted_for_the_time_of_the_operations() {
    let usage = |amount, seconds| Usage {
        counters: vec![Growth { name: CPU, unit: Unit::Micros, amount, seconds }],
        has_elections: false,
    };
    let idle = usage(100.0, 2.0);
    assert_eq!(idle.per_second(), [Figure::new(CPU, Unit::Micros, 50.0)]);
    assert_eq!(usage(1_000.0, 4.0).per_operation(10, &idle)[0].value, 80.0);
}

#[test]
#[ignore = "slow"]
fn the_costs_of_two_cores_include_their_messages() {
    let figure = measure("1x2");
    for operation in Operation::ALL {
        assert_eq!(figure(operation.name(), FRAMES), 0.0, "{operation:?}");
    }
    for write in ["change", "append", "token"] {
        assert!(1.0 <= figure(write, SYNCS), "{write}");
    }
    assert_ne!(figure("row of all chats", CORE_MESSAGES), 0.0);
}
