//! The manual's steps for backups and lost volumes, on the chart's pods.

use std::fs;

use serde_json::{Value, json};

use super::load::client;
use super::operator::{BACKUP, Operator, blocks};
use super::words;
use crate::harness::http::Request;
use crate::harness::session::{numbered, unique};

const BACKUPS: &str = "backup: {claimName: backups}\n";
/// Settings that continue the list of `values.yaml`, and the volume of that archive.
const ARCHIVE: &str = "  STARCITE_ARCHIVE_ADAPTER: local
  STARCITE_ARCHIVE_DIR: /archive/events
  STARCITE_ARCHIVE_FLUSH_INTERVAL_MS: 100
extraVolumes: [{name: archive, persistentVolumeClaim: {claimName: archive}}]
extraVolumeMounts: [{name: archive, mountPath: /archive}]
secrets:";
const VALUES: &str = include_str!("values.yaml");
const SIDECAR: &str = "starcite-backup";

/// A chat's id and events.
type Chat = (String, Vec<Value>);

fn start(operator: &mut Operator) {
    operator.cluster.create_pods();
    operator.cluster.await_available();
}

fn write_chat(operator: &Operator) -> Chat {
    let api = client(&operator.cluster.endpoints());
    let id = unique("chat");
    let created = api.call_retrying(&Request::post("/v1/sessions").json(&json!({"id": id})));
    assert!([201, 409].contains(&created.status), "{created:?}");
    for number in 1..=3 {
        let append = Request::post(&format!("/v1/sessions/{id}/append"));
        api.call_retrying(&append.json(&numbered("p", number))).expect(201);
    }
    let events = api.events(&id);
    (id, events)
}

#[track_caller]
fn check_chat(operator: &Operator, (id, events): &Chat) {
    assert_eq!(client(&operator.cluster.endpoints()).events(id), *events);
}

/// Waits until the schedule has created so many copies of the first pod. Returns the last one.
fn await_copies(operator: &mut Operator, count: usize) -> String {
    let mut copy = None;
    operator.cluster.run_until("the pod is backed up", |cluster| {
        let log = cluster.log(0, Some(SIDECAR));
        let mut copies = log.lines().filter_map(|line| line.strip_prefix("/data copied to "));
        copy = copies.nth(count - 1).map(str::to_owned);
        copy.is_some()
    });
    copy.expect("the log has named it")
}

/// Removes the copy that the first pod has created at its start, so that it creates another.
fn back_up_again(operator: &mut Operator) -> String {
    let first = await_copies(operator, 1);
    operator.cluster.exec(0, None, &["rm", "-r", &first]).unwrap();
    await_copies(operator, 2)
}

/// Loses these pods and their volumes, and takes the steps that precede the servers' start.
fn set_aside(operator: &mut Operator, lost: &[u64]) {
    let steps = blocks("On Kubernetes");
    lost.iter().for_each(|ordinal| operator.cluster.kill(*ordinal));
    let claims: Vec<_> = lost.iter().map(|ordinal| format!("data-starcite-{ordinal}")).collect();
    operator.enter(&steps[0].replace("LOST_CLAIMS", &claims.join(" ")));

    operator.enter(steps[1]);
    assert!(operator.cluster.endpoints().read().unwrap().is_empty(), "no client reaches a pod");

    let ordinals = operator.cluster.ordinals();
    let pods: Vec<_> = ordinals.iter().map(|ordinal| format!("starcite-{ordinal}")).collect();
    let printed =
        operator.enter(&steps[2].replace("starcite-0 starcite-1 starcite-2", &pods.join(" ")));
    assert_eq!(printed, "lost+found\n".repeat(pods.len()));
}

fn start_servers(operator: &mut Operator) {
    operator.enter(blocks("On Kubernetes")[3]);
}

#[test]
#[ignore = "needs root"]
fn all_volumes_return_from_a_backup_and_the_archive() {
    let values = VALUES.replace("secrets:", ARCHIVE) + BACKUPS;
    Operator::run(values, |operator| {
        start(operator);
        let early = write_chat(operator);
        let copy = back_up_again(operator);
        let late = write_chat(operator);
        operator.cluster.run_until("the archive has the later chat", |cluster| {
            let printed = cluster.exec(0, None, &["starcite", "archive", "cat", &late.0]);
            printed.is_ok_and(|events| events.lines().count() == late.1.len())
        });

        set_aside(operator, &[0, 1, 2]);
        start_servers(operator);
        let printed = operator.enter_in("starcite-0", "All nodes, with backups", &copy);
        assert!(printed.contains(&copy) && printed.contains("not_restored=0"), "{printed}");
        check_chat(operator, &early);
        check_chat(operator, &late);

        let printed = operator.enter(blocks("Back up")[0]);
        assert!(printed.contains(&format!("{copy} is of another cluster")), "{printed}");
    });
}

#[test]
#[ignore = "needs root"]
fn the_surviving_volume_restores_the_other_two_which_then_replace_it() {
    Operator::run(VALUES.to_owned(), |operator| {
        start(operator);
        // Every quorum now includes the survivor, so it cannot lag.
        operator.cluster.delete(&[0]);
        let chat = write_chat(operator);
        operator.cluster.create_pods();

        set_aside(operator, &[0, 2]);
        start_servers(operator);
        operator.enter_in("starcite-1", "Two nodes of three", BACKUP);
        check_chat(operator, &chat);

        operator.cluster.kill(1);
        operator.enter(blocks("The disk of a node")[1]);
        check_chat(operator, &chat);
    });
}

#[test]
#[ignore = "needs root"]
fn a_single_node_reports_a_failed_backup_and_returns_from_the_next() {
    Operator::run(format!("{VALUES}{BACKUPS}replicas: 1"), |operator| {
        let probe = operator.cluster.release().containers()[1]["livenessProbe"].clone();
        assert_eq!(probe["failureThreshold"], i32::MAX, "the probe restarts nothing");
        let probe = words(&probe["exec"]["command"]);
        let obstacle = operator.cluster.claim("backups").join("starcite-0");
        fs::write(&obstacle, "no directory").unwrap();

        start(operator);
        operator.cluster.run_until("the probe reports the failure", |cluster| {
            let report = cluster.exec(0, Some(SIDECAR), &probe);
            report.is_err_and(|error| error.contains("cannot change /backups/starcite-0"))
        });
        operator.cluster.await_available();
        let chat = write_chat(operator);

        fs::remove_file(obstacle).unwrap();
        let printed = operator.enter(blocks("Back up")[0]);
        let (_, copy) = printed.trim_end().rsplit_once("copied to ").expect(&printed);
        operator.cluster.run_until("the probe passes again", |cluster| {
            cluster.exec(0, Some(SIDECAR), &probe).is_ok()
        });

        set_aside(operator, &[0]);
        let commands = blocks("A single node")[0].replace(BACKUP, copy);
        let cp = commands.lines().find(|line| line.starts_with("cp ")).expect(&commands);
        operator.enter(&format!("kubectl exec starcite-0 -c maintenance -- {cp}"));
        start_servers(operator);
        check_chat(operator, &chat);

        operator.enter(&format!("kubectl exec starcite-0 -- starcite delete {}", chat.0));
        let pipe = blocks("A chat deleted by mistake")[0].replace(BACKUP, copy);
        let pipe = pipe.replace("ses_42", &chat.0).replace("--archive-dir /mnt/archive-copy", "");
        operator.enter(&format!("kubectl exec starcite-0 -- bash -o pipefail -c '{pipe}'"));
        check_chat(operator, &chat);
    });
}
