use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use clap::Parser;
use model::config::{Environment, ServeConfig, variables};

use crate::command_line;
use crate::settings::{ServeFlags, env_file, quotes};

#[derive(Debug, Parser)]
struct Only {
    #[command(flatten)]
    flags: ServeFlags,
}

fn flags(words: &[&str]) -> ServeFlags {
    Only::try_parse_from([&["starcite"], words].concat()).unwrap().flags
}

fn process(variables: &[(&str, &str)]) -> impl Iterator<Item = (OsString, OsString)> {
    let owned: Vec<_> = variables.iter().map(|(n, v)| ((*n).into(), (*v).into())).collect();
    owned.into_iter()
}

#[test]
fn the_command_line_is_sound() {
    command_line().debug_assert();
}

#[test]
fn a_flag_wins_over_its_variable() {
    let variables = [("PORT", "80"), ("STARCITE_NUM_GROUPS", "8"), ("STARCITE_AUTH_MODE", "none")];
    let given = flags(&["--port", "81", "--log-level", "debug"]);
    let environment = given.over(process(&variables)).unwrap();
    assert_eq!(environment["PORT"], "81");
    assert_eq!(environment["STARCITE_NUM_GROUPS"], "8");
    let (config, warnings) = ServeConfig::read(&environment, None).unwrap();
    assert_eq!((config.listen.port(), config.groups), (81, Some(8)));
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn every_flag_of_the_table_is_taken() {
    for variable in variables().filter(|variable| !variable.flag.is_empty()) {
        let environment =
            flags(&[&format!("--{}", variable.flag), "word"]).over(process(&[])).unwrap();
        assert_eq!(environment.len(), 1);
        assert_eq!(environment[variable.name], "word");
    }
}

#[test]
fn values_that_are_not_text_are_refused_only_where_they_matter() {
    let odd = || OsString::from_vec(vec![0xff]);
    let none = ServeFlags::default();
    let foreign = [(OsString::from("LESS"), odd()), (odd(), odd())];
    assert_eq!(none.over(foreign.into_iter()).unwrap().len(), 0);
    let ours = [(OsString::from("STARCITE_DATA_DIR"), odd())];
    none.over(ours.into_iter()).expect_err("the directory would be another");
}

#[track_caller]
fn check_file(text: &str, expected: &[(&str, &str)]) {
    let found = env_file::parse(text, |_, _| ());
    let found: Vec<(&str, &str)> = found.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
    assert_eq!(found, expected, "{text:?}");
}

#[test]
fn files_are_read_as_systemd_reads_them() {
    check_file(
        "URL=https://id.example/keys?a=1&b=2\n",
        &[("URL", "https://id.example/keys?a=1&b=2")],
    );
    check_file(
        "A=api$prod\nB=my issuer  \nC=\n",
        &[("A", "api$prod"), ("B", "my issuer"), ("C", "")],
    );
    check_file("# A=1\n; B=2\n\n  C = 3 # no comment", &[("C", "3 # no comment")]);
    check_file("no assignment\nA=1", &[("A", "1")]);
    check_file(
        "A='x $y & \"z\" '\nB=\"x \\$y \\n \\\"z\\\" \"",
        &[("A", "x $y & \"z\" "), ("B", "x $y \\n \"z\" ")],
    );
    check_file("A='two\nlines'\nB=\"one \\\nline\"", &[("A", "two\nlines"), ("B", "one line")]);
    check_file("A=one\\\n line\nB=a\\ b\\ \n", &[("A", "one line"), ("B", "a b ")]);
    // Quotes within a word belong to it.
    check_file("A=it's\r\nB='a' 'b'c", &[("A", "it's"), ("B", "abc")]);
}

#[test]
fn lines_that_systemd_ignores_are_named() {
    let mut warnings = Vec::new();
    let text = "A='1\n2'\r\nexport B=2\r\n\r\n# C\nset D=4\nE\n";
    let found = env_file::parse(text, |line, what| warnings.push(format!("{line}: {what}")));
    assert_eq!(found, [("A".into(), "1\n2".into()), ("B".into(), "2".into())]);
    let expected = [
        "3: B is used here, but systemd ignores lines with `export`",
        "6: ignored, since the text before `=` is not a variable name",
        "7: ignored, since it has no `=`",
    ];
    assert_eq!(warnings, expected);
}

#[test]
fn each_way_in_which_systemd_loses_a_line_is_reported() {
    let cases: [(&str, &[usize], &str); 14] = [
        ("\u{feff}A=1\nB=2", &[1], "byte-order mark"),
        ("\u{feff}# a\nB=2", &[], ""),
        ("\u{feff}#A='\nB=2", &[1], "invisible"),
        ("# a \\\nA=1\nB=2", &[2], "ends in a backslash"),
        ("; a \\\n# b \\\nA=1", &[3], "ends in a backslash"),
        ("# a \\\\\nA=1\n# b \\\r\nB=2\n# c \\\n\nC=3", &[], ""),
        ("\u{a0}A=1\nB\u{c}=2\n \tC\t=3", &[1, 2], "blank"),
        ("A-B=1\n1A=2\n=3\n\u{200b}A=4", &[1, 2, 3, 4], "not a variable name"),
        ("A=\"1\nB=2\n\nC=3", &[2, 4], "value in line 1"),
        ("\nA=dir\\\nB=2\nC=3", &[3], "value in line 2"),
        ("A=a,\\\n  b\nB='c\nd'", &[], ""),
        ("A=1\nB=\0", &[2], "U+0000"),
        ("A=\u{ffff}", &[1], "U+FFFF"),
        ("A=\u{e9}", &[], ""),
    ];
    for (text, expected, words) in cases {
        let mut lines = Vec::new();
        env_file::parse(text, |line, what| {
            assert!(what.contains(words), "{text:?}: {what}");
            lines.push(line);
        });
        assert_eq!(lines, expected, "{text:?}");
    }
}

fn environment_of(settings: &[(&str, &str)]) -> Environment {
    settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[track_caller]
fn check_quoted(name: &str, value: &str, expected: &str, is_reported: bool) {
    let mut found = environment_of(&[(name, value)]);
    let warnings = quotes::take_off(&mut found, |path| path == Path::new("'old/data'"));
    assert_eq!(
        (found[name].as_str(), warnings.len()),
        (expected, usize::from(is_reported)),
        "{warnings:?}"
    );
    assert!(
        warnings.iter().all(|line| line.contains(name) && !line.contains("hunter")),
        "{warnings:?}"
    );
}

#[test]
fn quotes_of_docker_are_no_part_of_a_setting() {
    check_quoted("STARCITE_DATA_DIR", "\"/data\"", "/data", false);
    check_quoted("PORT", "'4001'", "4001", false);
    check_quoted("CLUSTER_NODES", "\"a@h1,b@h2\"", "a@h1,b@h2", false);
    check_quoted("DATABASE_URL", "\"postgres://h/d\"", "postgres://h/d", false);
    check_quoted("STARCITE_AUTH_JWT_ISSUER", "it's", "it's", false);
    check_quoted("STARCITE_AUTH_JWT_ISSUER", "\"", "\"", false);
    check_quoted("STARCITE_AUTH_MODE", "\"none'", "\"none'", false);
    check_quoted("EDITOR", "\"vi\"", "\"vi\"", false);
}

#[test]
fn what_is_known_with_its_quotes_keeps_them() {
    // Another node, perhaps of an older version, may use the same secret with its quotes.
    check_quoted("SECRET_KEY_BASE", "\"hunter2\"", "\"hunter2\"", true);
    check_quoted("STARCITE_S3_PREFIX", "\"chats\"", "\"chats\"", true);
    // An earlier version created a directory of this name.
    check_quoted("STARCITE_DATA_DIR", "'old/data'", "'old/data'", true);
    check_quoted("STARCITE_DATA_DIR", "'new/data'", "new/data", false);
}
