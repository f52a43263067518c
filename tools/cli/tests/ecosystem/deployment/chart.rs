//! What the Helm chart renders, and what it refuses.

use model::config::{Kind, SCRUB_INTERVAL, SETTINGS};
use serde_json::{Value, json};

use super::operator::PAGE;
use super::release::{CHART, Release, helm};
use super::{documents, list, number, output, python, source, text};

const VALUES: &str = include_str!("values.yaml");

/// Values that switch on each optional part of the templates.
const OPTIONAL: [&str; 15] = [
    "spread.hosts=preferred,spread.zones=required",
    "image.tag=next,image.pullSecrets={registry}",
    "storage.className=fast",
    "service.type=LoadBalancer,service.port=80,service.annotations.a=b",
    "serviceAccount.name=archiver,serviceAccount.annotations.role=archive",
    "extraVolumes[0].name=tls,extraVolumes[0].secret.secretName=tls",
    "extraVolumeMounts[0].name=tls,extraVolumeMounts[0].mountPath=/tls",
    "podAnnotations.a=b",
    "podLabels.team=chat",
    "nodeSelector.disk=ssd",
    "tolerations[0].operator=Exists",
    "priorityClassName=high",
    "cores=4",
    "backup.claimName=backups,backup.times={01:30,13:30},backup.keep=7",
    "settings.MIGRATE_ON_BOOT=false",
];

/// Checks the objects against the schemas of the oldest and the newest Kubernetes.
fn check_schemas(releases: &[Release]) {
    for version in ["1.28", "1.37"] {
        let mut validate = python();
        validate.args(["-m", "kubernetes_validate", "--strict", "-k", version]);
        let report = output(validate.args(releases.iter().map(Release::file))).unwrap();
        // Kubernetes has no schemas for the objects of the Prometheus Operator.
        let objects = releases.iter().flat_map(|release| &release.objects);
        let objects = objects.filter(|it| it["apiVersion"] != "monitoring.coreos.com/v1").count();
        assert_eq!(report.matches(" passed for ").count(), objects, "{report}");
    }
}

/// Checks each rule of the Pod Security Standard "Restricted", which includes "Baseline".
fn check_restricted(release: &Release, container: &Value) {
    let pod = release.pod();
    let (outer, inner) = (&pod["securityContext"], &container["securityContext"]);
    let effective = |name: &str| if inner[name].is_null() { &outer[name] } else { &inner[name] };
    let is_unset = |name: &str| outer[name].is_null() && inner[name].is_null();
    let has_any = |values: &Value, name: &str| list(values).iter().any(|it| !it[name].is_null());
    let volume_types = "name configMap csi downwardAPI emptyDir ephemeral persistentVolumeClaim \
                        projected secret";
    let is_allowed = |volume: &Value| {
        let mut fields = volume.as_object().unwrap().keys();
        fields.all(|field| volume_types.split(' ').any(|allowed| allowed == field))
    };
    let hooks = ["startupProbe", "livenessProbe", "readinessProbe"].map(|name| &container[name]);
    let hooks = [&hooks[..], &["postStart", "preStop"].map(|it| &container["lifecycle"][it])];
    let is_local = |hook: &&Value| hook["httpGet"]["host"].is_null() && hook["tcpSocket"].is_null();
    let annotations = release.set()["template"]["metadata"]["annotations"].to_string();
    let rules = [
        ("no other containers", pod["initContainers"].is_null()),
        ("host process", is_unset("windowsOptions")),
        ("host namespaces", ["hostNetwork", "hostPID", "hostIPC"].iter().all(|it| pod[it] != true)),
        ("privileged containers", inner["privileged"] != true),
        ("capabilities", inner["capabilities"] == json!({"drop": ["ALL"]})),
        ("volume types, host paths", list(&pod["volumes"]).iter().all(is_allowed)),
        ("host ports", !has_any(&container["ports"], "hostPort")),
        ("hosts of probes and hooks", hooks.concat().iter().all(is_local)),
        ("AppArmor", is_unset("appArmorProfile") && !annotations.contains("apparmor")),
        ("SELinux", is_unset("seLinuxOptions")),
        ("mount type of /proc", is_unset("procMount")),
        ("seccomp", effective("seccompProfile")["type"] == "RuntimeDefault"),
        ("sysctls", is_unset("sysctls")),
        ("privilege escalation", inner["allowPrivilegeEscalation"] == false),
        ("running as non-root", *effective("runAsNonRoot") == true),
        ("non-root user", number(effective("runAsUser")) != 0),
    ];
    for (rule, holds) in rules {
        assert!(holds, "the pod breaks the rule: {rule}");
    }
}

#[test]
#[ignore = "needs Python"]
fn the_objects_are_valid_and_restricted() {
    let blocks = PAGE.split("```yaml\n").skip(1);
    let examples: Vec<&str> = blocks.map(|block| block.split_once("```").unwrap().0).collect();
    let all_examples = examples.concat();
    let cases = [
        (VALUES, &[][..]),
        (VALUES, &["replicas=1"]),
        (VALUES, &OPTIONAL),
        (examples[0], &[]),
        (&all_examples, &[]),
        (&all_examples, &["maintenance=true"]),
    ];
    let render = |(values, overrides)| Release::render(values, overrides).unwrap();
    let releases: Vec<Release> = cases.into_iter().map(render).collect();
    check_schemas(&releases);
    for release in &releases {
        release.containers().iter().for_each(|container| check_restricted(release, container));
    }

    let values = source("tools/cli/tests/ecosystem/deployment/values.yaml");
    output(helm().args(["lint", "--strict", "--values"]).arg(values).arg(source(CHART))).unwrap();
    let chart = documents(&source(CHART).join("Chart.yaml")).remove(0);
    for field in ["version", "appVersion"] {
        assert_eq!(chart[field], env!("CARGO_PKG_VERSION"), "{field} of Chart.yaml");
    }
}

#[test]
#[ignore = "needs other programs"]
fn three_pods_are_spread_and_evicted_one_at_a_time() {
    let release = Release::render(VALUES, &[]).unwrap();
    let budget = &release.find("PodDisruptionBudget", "starcite").unwrap()["spec"];
    assert_eq!(budget["maxUnavailable"], 1);
    let pod = release.pod();
    let hosts = &pod["affinity"]["podAntiAffinity"];
    let hosts = &hosts["requiredDuringSchedulingIgnoredDuringExecution"][0];
    assert_eq!(hosts["topologyKey"], "kubernetes.io/hostname");
    let zones = &pod["topologySpreadConstraints"][0];
    assert_eq!(zones["topologyKey"], "topology.kubernetes.io/zone");
    for selector in [&budget["selector"], &hosts["labelSelector"], &zones["labelSelector"]] {
        assert!(release.is_selected_by(&selector["matchLabels"]), "{selector}");
    }
    let alone = Release::render(VALUES, &["replicas=1"]).unwrap();
    assert!(alone.find("PodDisruptionBudget", "starcite").is_none());
}

#[test]
#[ignore = "needs other programs"]
fn values_reach_the_pods() {
    let values = "{image: {repository: r}, existingSecret: mine, settings: \
                  {STARCITE_AUTH_MODE: jwt, STARCITE_SHUTDOWN_DRAIN_TIMEOUT_MS: 3600000}}";
    let release = Release::render(values, &OPTIONAL).unwrap();
    let account = release.find("ServiceAccount", text(&release.pod()["serviceAccountName"]));
    assert_eq!(account.unwrap()["metadata"]["annotations"], json!({"role": "archive"}));
    assert_eq!(release.container()["envFrom"], json!([{"secretRef": {"name": "mine"}}]));
    assert!(release.objects.iter().all(|object| object["kind"] != "Secret"));
    for (name, value) in
        [("STARCITE_SHUTDOWN_DRAIN_TIMEOUT_MS", "3600000"), ("MIGRATE_ON_BOOT", "false")]
    {
        let variable = json!({"name": name, "value": value});
        assert!(list(&release.container()["env"]).contains(&variable), "{variable}");
    }
    assert!(2 * 3600 < number(&release.pod()["terminationGracePeriodSeconds"]));

    let template =
        |overrides| Release::render(VALUES, overrides).unwrap().set()["template"].clone();
    assert_ne!(template(&[]), template(&["secrets.DATABASE_URL=x"]), "a new secret restarts pods");
}

#[test]
#[ignore = "needs other programs"]
fn the_user_is_set_or_left_to_the_platform() {
    for (value, id) in [("null", Some(999)), ("1000680000", Some(1_000_680_000)), ("auto", None)] {
        let release = Release::render(&format!("{VALUES}userId: {value}"), &[]).unwrap();
        let security = &release.pod()["securityContext"];
        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            assert_eq!(security[field], json!(id), "{field} with {value}");
        }
        assert_eq!(security["runAsNonRoot"], true);
    }
}

#[test]
#[ignore = "needs other programs"]
fn the_chart_switches_no_archive_to_another_layout() {
    let layouts = |overrides: &[&str]| -> Vec<String> {
        let release = Release::render(VALUES, overrides).unwrap();
        let variables = list(&release.container()["env"]).iter();
        let layouts = variables.filter(|variable| variable["name"] == "STARCITE_ARCHIVE_LAYOUT");
        layouts.map(|variable| text(&variable["value"]).to_owned()).collect()
    };
    let bucket = "settings.STARCITE_S3_BUCKET=events";
    assert!(layouts(&[]).is_empty());
    assert!(layouts(&[bucket]).is_empty());
    assert_eq!(layouts(&[bucket, "settings.STARCITE_ARCHIVE_LAYOUT=v1"]), ["v1"]);
}

#[test]
#[ignore = "needs other programs"]
fn a_bare_off_is_refused_where_the_server_refuses_false() {
    let render = |name: &str, value: &str| {
        Release::render(&VALUES.replace("settings:", &format!("settings:\n  {name}: {value}")), &[])
    };
    let takes_off = SETTINGS.iter().filter(|variable| match variable.kind {
        Kind::Word(words) => words.contains(&"off"),
        _ => variable.name == SCRUB_INTERVAL.name,
    });
    let names: Vec<&str> = takes_off.map(|variable| variable.name).collect();
    assert!(names.len() >= 3, "{names:?}");

    for name in names {
        let Err(refusal) = render(name, "off") else { panic!("{name} passes as a boolean") };
        assert!(refusal.contains(name) && refusal.contains("string"), "{refusal}");
        let release = render(name, "'off'").unwrap();
        assert!(list(&release.container()["env"]).contains(&json!({"name": name, "value": "off"})));
    }
}

/// `--reuse-values` replaces the chart's defaults with those of the installed release.
#[test]
#[ignore = "needs other programs"]
fn values_that_an_earlier_chart_lacks_have_their_defaults() {
    let objects = |overrides: &[&str]| Release::render(VALUES, overrides).unwrap().objects;
    assert_eq!(objects(&["backup=null,maintenance=null,monitoring=null"]), objects(&[]));

    let enabled = "backup.claimName=backups,monitoring.podMonitor=true";
    let absent = "backup.times=null,backup.keep=null,backup.resources=null,monitoring.labels=null";
    assert_eq!(objects(&[enabled, absent]), objects(&[enabled]));
}

#[test]
#[ignore = "needs other programs"]
fn the_pods_are_scraped_and_have_the_shipped_alerts() {
    let values = "monitoring.podMonitor=true,monitoring.prometheusRule=true,monitoring.labels.a=b";
    let release = Release::render(VALUES, &[values]).unwrap();
    let monitor = release.find("PodMonitor", "starcite").unwrap();
    let rule = release.find("PrometheusRule", "starcite").unwrap();
    for object in [monitor, rule] {
        assert_eq!(object["metadata"]["labels"]["a"], "b");
    }

    assert!(release.is_selected_by(&monitor["spec"]["selector"]["matchLabels"]));
    let port = &monitor["spec"]["podMetricsEndpoints"][0]["port"];
    let port = json!({"name": port, "containerPort": 4001});
    assert!(list(&release.container()["ports"]).contains(&port), "{port}");
    assert_eq!(rule["spec"], documents(&source("tools/package/alerts.yaml"))[0]);
}

#[test]
#[ignore = "needs other programs"]
fn bad_values_are_refused_by_name() {
    for (value, message) in [
        ("replicas=2", "replicas"),
        ("replica=1", "replica"),
        ("cores=0", "cores"),
        ("userId=0", "userId"),
        ("image.repository=", "set image.repository"),
        ("settings.STARCITE_AUTH_MODE=open", "STARCITE_AUTH_MODE"),
        ("settings=null", "set settings.STARCITE_AUTH_MODE"),
        ("settings.PORT=80", "remove PORT"),
        ("secrets=null", "three nodes need SECRET_KEY_BASE"),
        ("secrets.SECRET_KEY_BASE=short", "SECRET_KEY_BASE"),
        ("existingSecret=mine", "not both"),
        ("resources.limits.memory=null", "memory"),
        ("storage.size=large", "size"),
        ("backup.times={3am}", "times"),
        ("backup.keep=0", "keep"),
        ("backup.claim=backups", "claim"),
    ] {
        let Err(refusal) = Release::render(VALUES, &[value]) else { panic!("{value} passes") };
        assert!(refusal.contains(message), "{value}: {refusal}");
    }
}
