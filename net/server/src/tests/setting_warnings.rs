use model::config::{Environment, ServeConfig};

use crate::setting_warnings::{Process, setting_warnings};

/// The warnings for these settings, on two cores and without privileges.
fn found(settings: &[(&str, &str)]) -> Vec<String> {
    let usual = [("STARCITE_AUTH_MODE", "none"), ("STARCITE_BIND", "127.0.0.1")];
    let all = usual.iter().chain(settings);
    let environment: Environment =
        all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let (config, _) = ServeConfig::read(&environment, None).expect("it can be used");
    setting_warnings(&config, Process { cores: 2, is_root: false })
}

#[track_caller]
fn check(settings: &[(&str, &str)], words: &str) {
    let found = found(settings);
    assert!(found.len() == 1 && found[0].contains(words), "{settings:?}: {found:?}");
}

#[test]
fn usual_settings_give_no_warning() {
    assert_eq!(found(&[]), [""; 0]);
    assert_eq!(found(&[("STARCITE_CORES", "2")]), [""; 0]);
}

#[test]
fn what_an_operator_may_not_expect_is_named() {
    let nodes = ("CLUSTER_NODES", "a@127.0.0.1,b@127.0.0.2,c@127.0.0.3,d@127.0.0.4");
    let cluster = |more: &[(&'static str, &'static str)]| {
        let rest =
            [nodes, ("NODE_NAME", "a"), ("SECRET_KEY_BASE", "a secret that is hard to guess")];
        [&rest, more].concat()
    };
    assert_eq!(found(&cluster(&[])), [""; 0]);
    let factor = "STARCITE_WRITE_REPLICATION_FACTOR";
    check(&cluster(&[(factor, "1")]), "lost with its disk");
    check(&cluster(&[(factor, "2")]), "while one of the two nodes is down");
    check(&cluster(&[(factor, "4")]), "4 copies tolerate no more failed nodes than 3 do");
    let local = [("STARCITE_ARCHIVE_ADAPTER", "local"), ("STARCITE_ARCHIVE_DIR", "/archive")];
    check(&cluster(&local), "/archive must be one directory that all nodes share");
    check(&[("STARCITE_BIND", "0.0.0.0")], "anyone who can reach 0.0.0.0:4000 has full access");
    check(
        &[("STARCITE_DISK_MAX_SIZE", "1GB")],
        "without an archive no event is evicted from the disk",
    );
    check(&[("PORT", "443")], "port 443 is privileged");
    check(&[("STARCITE_CORES", "3")], "may only run on 2");
}

#[test]
fn a_large_rsa_key_is_named() {
    let warnings = |name: &str| {
        let path = format!("{}/src/tests/certificates/{name}.pem", env!("CARGO_MANIFEST_DIR"));
        found(&[("STARCITE_TLS_CERT", &path), ("STARCITE_TLS_KEY", "/unread.key")])
    };
    assert_eq!(warnings("ecdsa"), [""; 0]);
    assert_eq!(warnings("rsa-2048"), [""; 0]);

    let large = warnings("rsa-3072");
    let words = "rsa-3072.pem has an RSA key of 3072 bits";
    assert!(large.len() == 1 && large[0].contains(words), "{large:?}");
}
