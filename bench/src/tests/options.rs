use clap::CommandFactory;

use crate::options::{Options, Scenario};

#[test]
fn the_words_are_consistent() {
    Options::command().debug_assert();
}

pub(super) fn parse(line: &str) -> Result<Options, String> {
    Options::read(&line.split(' ').map(Into::into).collect::<Vec<_>>())
}

#[test]
fn good_lines_are_understood() {
    let hogs = |line: &str| parse(line).unwrap().common.hog;
    assert_eq!(hogs("bench disk"), None);
    assert_eq!(hogs("bench disk --hog"), Some(0));
    assert_eq!(hogs("bench disk --hog 1"), Some(1));
    let Some(Scenario::Append(append)) =
        parse("bench append --rate 500 --clients 8 --sessions 100 --runs 3").unwrap().scenario
    else {
        panic!("it is an append");
    };
    assert_eq!(append.rate.unwrap().get(), 500);
    assert_eq!((append.clients.get(), append.sessions.unwrap().get()), (8, 100));
    let Some(Scenario::Log(log)) = parse("bench log --writers 1,8").unwrap().scenario else {
        panic!("it is a log");
    };
    assert_eq!(log.writers.iter().map(|count| count.get()).collect::<Vec<_>>(), [1, 8]);
    assert!(parse("bench append --closed --beside redis,valkey --versus old/starcite").is_ok());
    assert!(parse("bench answers --way production --beside valkey").is_ok());
    assert!(parse("bench answers --seconds 2m --warmup 500ms").is_ok());
    assert!(parse("bench --smoke").unwrap().common.smoke);
    assert!(parse("bench append --closed --url 127.0.0.1:4000 --token x").is_ok());
}

#[test]
fn a_bad_option_gets_one_line_with_its_permitted_values() {
    let cases = [
        ("answers --answers 100,0", "'--answers <ANSWERS>': it must be an integer of 1 or more"),
        ("answers --kill-leader --nodes 3 --beside nats", "cannot be used with '--beside"),
        ("answers --nodes 0", "'--nodes <NODES>': it must be an integer from 1 to 5"),
        ("answers --beside kafka", "redis, valkey, nats"),
        ("append", "--rate"),
        ("append --rate 500 --closed", "--closed"),
        ("append --rate 0", "--rate"),
        ("append --closed --clients 0", "--clients"),
        ("append --closed --token x", "--url"),
        ("disk --runs 0", "'--runs <RUNS>': it must be an integer of 1 or more"),
        ("disk --seconds -1", "'--seconds <SECONDS>': it must be a number of seconds from 0 to"),
        ("disk --second 1", "`disk` takes --seconds"),
        ("log --writers 0", "--writers"),
        ("product --tokens 0", "from 1 to 2000"),
        ("report --url 127.0.0.1:1", "--max-rate"),
        ("report --seconds nan", "from 0.1 to"),
        ("nothing", "takes report, product, answers"),
    ];
    for (words, part) in cases {
        let line = parse(&format!("bench {words}")).unwrap_err();
        assert!(line.contains(part) && !line.contains('\n'), "{words}: {line}");
    }
}
