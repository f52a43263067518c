//! A bad option gets one line that names it and its permitted values.

use crate::harness::directory::Directory;
use crate::harness::server::starcite;

/// Arguments, and two parts of their error.
const CASES: &str = "
serf                                          | similar: serve | init, token, serve
ops members grow                              | 'grow'         | add, remove
create --titel x                              | '--titel'      | --title, --metadata
create --url localhost                        | --url          | http:// or https://
append s - --format xml                       | --format       | sse
append s --batch 0                            | --batch        | from 1 to 1000
append s --batch many                         | --batch        | from 1 to 1000
append s --run -1                             | --run          | 0 or more
dev --port x                                  | --port         | from 1 to 65535
dev --log-level loud                          | --log-level    | error, warn
serve --check --pin maybe                     | --pin          | auto, on, off
serve --check --groups few                    | --groups       | 1 or more
serve --check --disk-max-size 1x              | --disk-max-size | MB, GB
delete --owner ann                            | --owner        | `user:ID`, `agent:ID`
delete --owner user:a --metadata a=b          | --owner        | --metadata
delete s --tenant acme                        | --tenant       | SESSION
redact s                                      | FROM           | --actor
redact s 1 --actor user:bob                   | FROM           | --actor
redact s --actor=                             | --actor        | value
archive cat --until 2026-01-31T00:00:00Z      | required       | SESSION
archive cat s --since 2026-01-31T00:00:00Z    | --since        | SESSION
archive cat --since yesterday                 | --since        | 2026-01-31T12:00:00Z
token                                         | --tenant       | --name
token --tenant= --name b                      | --tenant       | 1 to 255 bytes
token --tenant a --name b --scopes read       | --scopes       | session:create, session:read
token --tenant a --name b --expires-in 11y    | --expires-in   | 1s to 10years
run s --ttl 1500ms -- true                    | --ttl          | whole seconds from 1
archive restore --all --run-wait 1year        | --run-wait     | whole seconds from 0
ops wait-ready soon                           | TIMEOUT        | 30s
list --order size                             | --order        | id, recent
init d                                        | --nodes        | --renew
init d --nodes ../a@h                         | --nodes        | NAME@HOST
init d --nodes a@h,b@i                        | --nodes        | one node, or three
init d --nodes a@h,a@i,b@j                    | --nodes        | its own
init d --nodes a@h/i                          | --nodes        | name@host
init d --nodes a@h --archive bucket           | --archive      | s3://BUCKET
init d --nodes a@h --archive s3://bucket      | --env-file     | STARCITE_S3_
";

#[test]
fn a_bad_option_gets_one_line() {
    let directory = Directory::new();
    for case in CASES.trim().lines() {
        let mut cells = case.split('|').map(str::trim);
        let words = cells.next().unwrap().split(' ');
        let output = starcite().args(words).current_dir(directory.path()).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), text.lines().count()), (Some(64), 1), "{case}: {text}");
        assert!(cells.all(|part| text.contains(part)), "{case}: {text}");
    }
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}

#[test]
fn durations_take_units() {
    let directory = Directory::new();
    for (words, expected) in [
        ("ops wait-ready 1s", "after 1000ms"),
        ("ops members wait 7", "after 7ms"),
        ("serve --check --idle-timeout-ms 100years", "not 3155760000000"),
    ] {
        let mut command = starcite();
        command.env("STARCITE_DATA_DIR", directory.path()).env("STARCITE_AUTH_MODE", "none");
        let output = command.args(words.split(' ')).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{words}: {output:?}");
    }
}
