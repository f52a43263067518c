//! A setting takes effect, or the server does not start.

use super::{environment, reads, refuses, refuses_with, warnings};
use crate::config::{self, Kind, ServeConfig, Variable, variables};

const SECRET: (&str, &str) = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");
const ISSUER: [(&str, &str); 3] = [
    ("STARCITE_AUTH_JWT_ISSUER", "https://issuer.example"),
    ("STARCITE_AUTH_JWT_AUDIENCE", "starcite-api"),
    ("STARCITE_AUTH_JWKS_URL", "https://issuer.example/jwks.json"),
];

#[track_caller]
fn refuses_as_misspelled(name: &str, meant: &str) {
    let text = format!("{name} is not a setting: rename it to {meant}, or unset it");
    refuses(&[(name, "hunter2")], &text);
}

#[test]
fn a_misspelled_name_is_refused_with_the_right_one() {
    for (name, meant) in [
        ("NODENAME", "NODE_NAME"),
        ("CLUSTER_NODE", "CLUSTER_NODES"),
        ("STARCITE_CLUSTER_NODES", "CLUSTER_NODES"),
        ("STARCITE_PORT", "PORT"),
        ("STARCITE_DATADIR", "STARCITE_DATA_DIR"),
        ("STARCITE_TLS_CERT_FILE", "STARCITE_TLS_CERT"),
        ("STARCITE_ARCHIVE_ADAPTOR", "STARCITE_ARCHIVE_ADAPTER"),
        ("FASTPACA_APIKEY", "FASTPACA_API_KEY"),
        ("SECRET_KEY_BSAE", "SECRET_KEY_BASE"),
        ("starcite_num_groups", "STARCITE_NUM_GROUPS"),
    ] {
        refuses_as_misspelled(name, meant);
    }
    let is_known = |name: &str| variables().any(|variable| variable.name == name);
    // The environment of these tests sets the mode.
    let unset = config::used().filter(|variable| **variable != config::AUTH_MODE);
    for Variable { name, .. } in unset.filter(|variable| variable.name.len() > 8) {
        let slips = [name.replace('_', ""), name[..name.len() - 1].to_owned(), format!("{name}S")];
        for slip in slips.iter().filter(|slip| !is_known(slip)) {
            refuses_as_misspelled(slip, name);
        }
    }
}

#[test]
fn one_line_names_all_unknown_variables_before_what_they_cause() {
    let unknown = [("STARCITE_REPLICAS", "3"), ("FASTPACA_DEBUG", "1"), ("STARCITE_AUTH_MODE", "")];
    refuses_with(&unknown, &["FASTPACA_DEBUG is not a setting", "STARCITE_REPLICAS is not a"]);
    refuses_with(&[("STARCITE_PORTS", "81"), ("PORT", "80")], &["STARCITE_PORTS is not a setting"]);
    for name in ["STARCITE_NAME", "STARCITE_ENV_FILE", "STARCITE_PEERS_PORT", "STARCITE_SERVICE"] {
        refuses_with(&[(name, "4100")], &[name]);
    }
}

#[test]
fn variables_of_other_programs_are_ignored() {
    let shell = "HOME PATH HOSTNAME SUPPORT REPORT NODE_ENV PORTAL SHELL RELEASE_MODE CODENAME \
                 AWS_ENDPOINT_URL_SQS STARCITE STARCITE_FUZZ_SEED STARCITE_LIVE_API_KEY \
                 STARCITE_API_KEY STARCITE_BASE_URL STARCITE_HOME STARCITE_AUTH_URL STARCITE_URL \
                 STARCITE_TOKEN STARCITE_TOKEN_FILE STARCITE_CA_FILE";
    let shell: Vec<(&str, &str)> = shell.split(' ').map(|name| (name, "x")).collect();
    assert_eq!((reads(&shell), warnings(&shell)), (reads(&[]), Vec::new()));
    reads(&[("STARCITE_REPLICAS", "")]);
    // A similar name beside the setting, under any of the setting's names.
    reads(&[("NODENAME", "x"), ("NODE_NAME", "a")]);
    reads(&[("NODENAME", "x"), ("RELEASE_NODE", "a")]);
}

#[test]
fn variables_of_services_and_links_are_ignored() {
    let address = "tcp://10.0.0.1:4000";
    for service in ["STARCITE", "STARCITE_PEERS", "STARCITE_TLS", "FASTPACA_1", "STARCITE_PORT"] {
        let added = [
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "4000"),
            ("SERVICE_PORT_HTTP_OPS", "4001"),
            ("PORT", address),
            ("PORT_4000_TCP", address),
            ("PORT_4000_TCP_ADDR", "10.0.0.1"),
            ("PORT_4000_TCP_PORT", "4000"),
            ("PORT_53_UDP_PROTO", "udp"),
            ("NAME", "/web/starcite"),
            ("ENV_STARCITE_AUTH_MODE", "none"),
        ];
        let added = added.map(|(suffix, value)| (format!("{service}_{suffix}"), value));
        let added = added.each_ref().map(|(name, value)| (name.as_str(), *value));
        assert_eq!((reads(&added), warnings(&added)), (reads(&[]), Vec::new()), "{service}");
    }
}

#[test]
fn a_setting_that_another_switches_off_is_refused() {
    refuses(
        &ISSUER[..1],
        "STARCITE_AUTH_JWT_ISSUER is set, but STARCITE_AUTH_MODE=none switches tokens off; set \
         STARCITE_AUTH_MODE=jwt, or unset it",
    );
    let with_key =
        |mode| [&ISSUER[..], &[("FASTPACA_API_KEY", "k"), ("STARCITE_AUTH_MODE", mode)]].concat();
    refuses_with(&with_key(""), &["STARCITE_AUTH_JWKS_URL are set, but FASTPACA_API_KEY without"]);
    reads(&with_key("jwt"));
    let both = [
        SECRET,
        ("DNS_CLUSTER_QUERY", "nodes.local"),
        ("NODE_NAME", "starcite@10.0.0.1"),
        ("CLUSTER_NODES", "a@10.0.0.1,b@10.0.0.2,c@10.0.0.3"),
    ];
    refuses(&both, "CLUSTER_NODES is set, but DNS_CLUSTER_QUERY replaces it; unset one of them");
}

/// A valid value that is not the default.
fn other_value(variable: &Variable) -> &'static str {
    let is_other = |value: &&str| format!("`{value}`") != variable.default;
    match variable.kind {
        Kind::Integer | Kind::IntegerOrZero | Kind::Size => "77",
        Kind::Fraction => "0.77",
        Kind::Boolean => ["true", "false"].into_iter().find(is_other).unwrap(),
        Kind::Word(words) => words.iter().copied().rfind(is_other).unwrap(),
        Kind::Text | Kind::Secret => "127.0.0.7",
    }
}

/// A new setting that only some servers use fails here, until `conflicts.rs` has it.
#[test]
fn every_setting_takes_effect_or_is_refused() {
    // The predecessor's guides list these for every server, and none switches anything on.
    let tuning = [
        config::AUTH_JWT_LEEWAY_SECONDS,
        config::AUTH_JWKS_REFRESH_MS,
        config::AUTH_PRINCIPAL_TOKEN_DEFAULT_TTL_SECONDS,
        config::AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS,
        config::AUTH_PRINCIPAL_TOKEN_SALT,
        config::DNS_CLUSTER_NODE_BASENAME,
        config::DNS_POLL_INTERVAL_MS,
        config::MIGRATE_ON_BOOT,
    ];
    // Other programs read these too.
    let is_shared = |name: &str| name.starts_with("AWS_") || name.starts_with("PG");
    let own_tokens =
        [("STARCITE_AUTH_MODE", "jwt"), ("STARCITE_AUTH_BACKEND_TOKENS", "on"), SECRET];
    let mut ignored = Vec::new();
    for base in [&[][..], &own_tokens] {
        for variable in config::SETTINGS {
            let name = variable.name;
            if tuning.contains(variable) || is_shared(name) || base.iter().any(|it| it.0 == name) {
                continue;
            }
            let changed = environment(&[base, &[(name, other_value(variable))]].concat());
            if ServeConfig::read(&changed, None) == Ok((reads(base), Vec::new())) {
                ignored.push(name);
            }
        }
    }
    assert_eq!(ignored, [""; 0]);
}
