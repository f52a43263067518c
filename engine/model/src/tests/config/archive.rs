//! Which archive is chosen, what it needs, and that no secret is shown.

use std::path::Path;

use super::{environment, reads, refuses, refuses_with, warnings};
use crate::config::{
    Adapter, ArchiveLayout, ArchiveSettings, Authorities, FixedKeys, Kind, PostgresSettings,
    S3Credentials, S3Settings, TlsMode, used,
};
use crate::ids::ArchiveId;

const SECRET: &str = "hunter2";

fn chosen(variables: &[(&str, &str)]) -> (&'static str, String) {
    let settings = reads(variables).archive;
    (settings.adapter.name(), settings.reason.into())
}

fn s3(variables: &[(&str, &str)]) -> S3Settings {
    match reads(variables).archive.adapter {
        Adapter::S3(settings) => *settings,
        other => panic!("{variables:?}: {other}"),
    }
}

fn keys(settings: S3Settings) -> FixedKeys {
    match settings.credentials {
        S3Credentials::Keys(keys) => keys,
        other => panic!("{other}"),
    }
}

fn postgres(variables: &[(&str, &str)]) -> PostgresSettings {
    match reads(variables).archive.adapter {
        Adapter::Postgres(settings) => *settings,
        other => panic!("{variables:?}: {other}"),
    }
}

const BUCKET: [(&str, &str); 3] = [
    ("STARCITE_S3_BUCKET", "events"),
    ("STARCITE_S3_ACCESS_KEY_ID", "key"),
    ("STARCITE_S3_SECRET_ACCESS_KEY", SECRET),
];
const DATABASE: (&str, &str) = ("DATABASE_URL", "postgres://me:hunter2@db/starcite");

#[test]
fn which_archive_it_is_and_why() {
    let adapter = "STARCITE_ARCHIVE_ADAPTER";
    let because = |variable: &str, how: &str| format!("{variable} is {how}");
    assert_eq!(chosen(&[]).0, "none");
    assert_eq!(chosen(&[(adapter, " None ")]), ("none", because(adapter, "set")));
    assert_eq!(chosen(&BUCKET), ("s3", because("STARCITE_S3_BUCKET", "set")));
    for name in ["STARCITE_ARCHIVER_ENABLED", "FASTPACA_ARCHIVER_ENABLED"] {
        assert_eq!(chosen(&[(name, "true"), DATABASE]), ("postgres", because(name, "on")));
        assert_eq!(chosen(&[(name, "off"), DATABASE]).0, "none");
        let both: Vec<_> = BUCKET.into_iter().chain([(name, "true"), DATABASE]).collect();
        refuses_with(&both, &["STARCITE_S3_BUCKET", name, "DATABASE_URL", adapter]);
        assert_eq!(chosen(&[&BUCKET[..], &[(name, "true")]].concat()).0, "s3");
        let named: Vec<_> = both.into_iter().chain([(adapter, "postgres")]).collect();
        assert_eq!(chosen(&named), ("postgres", because(adapter, "set")));
    }
    assert_eq!(chosen(&[(adapter, "local"), ("STARCITE_ARCHIVE_DIR", "a")]).0, "local");
    assert_eq!(chosen(&[(adapter, "")]).0, "none", "empty is unset");
    refuses(
        &[(adapter, "disk")],
        "invalid value for STARCITE_ARCHIVE_ADAPTER: \"disk\" (one of none, local, s3, postgres)",
    );
}

#[test]
fn a_named_archive_that_lacks_a_setting_stops_the_start() {
    let adapter = "STARCITE_ARCHIVE_ADAPTER";
    refuses_with(&[(adapter, "local")], &["local", adapter, "STARCITE_ARCHIVE_DIR is not set"]);
    refuses_with(&[(adapter, "postgres")], &["DATABASE_URL or STARCITE_POSTGRES_URL"]);
    refuses_with(&[("STARCITE_ARCHIVER_ENABLED", "1")], &["STARCITE_ARCHIVER_ENABLED is on"]);
    for missing in BUCKET {
        let rest: Vec<_> = BUCKET.into_iter().filter(|given| *given != missing).collect();
        let rest: Vec<_> = rest.into_iter().chain([(adapter, "s3")]).collect();
        refuses_with(&rest, &[adapter, missing.0, "is not set"]);
    }
}

#[test]
fn a_bucket() {
    let defaults = s3(&BUCKET);
    assert_eq!((&*defaults.region, &*defaults.prefix), ("us-east-1", "starcite"));
    assert_eq!((defaults.path_style, defaults.write_retries), (true, 4));
    assert_eq!(defaults.endpoint, None);
    assert_eq!(keys(defaults).session_token, None);
    let with = |variables: &[(&'static str, &'static str)]| {
        s3(&BUCKET.into_iter().chain(variables.iter().copied()).collect::<Vec<_>>())
    };
    assert_eq!(&*with(&[("STARCITE_S3_PREFIX", "/a/b/")]).prefix, "a/b");
    assert_eq!(&*with(&[("AWS_REGION", "eu-west-1")]).region, "eu-west-1");
    assert_eq!(keys(with(&[("AWS_SESSION_TOKEN", "of another key")])).session_token, None);
    assert!(!with(&[("STARCITE_S3_PATH_STYLE", "off")]).path_style);
    let of_amazon = keys(s3(&[
        ("STARCITE_S3_BUCKET", "events"),
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_SESSION_TOKEN", SECRET),
    ]));
    assert_eq!(of_amazon.secret_access_key.expose(), SECRET.as_bytes());
    assert!(of_amazon.session_token.is_some());
}

#[test]
fn endpoints() {
    let endpoint = |value: &str| {
        let variables: Vec<_> =
            BUCKET.into_iter().chain([("STARCITE_S3_ENDPOINT", value)]).collect();
        ArchiveSettings::read(&environment(&variables))
    };
    for good in ["http://127.0.0.1:9000", "https://t3.storage.dev", "https://[::1]:9000/"] {
        assert!(endpoint(good).is_ok(), "{good}");
    }
    for bad in
        ["minio:9000", "ftp://a", "http://", "http://a/b", "https://me:hunter2@a", "http://a b"]
    {
        let problem = endpoint(bad).expect_err(bad).to_string();
        assert!(problem.starts_with("STARCITE_S3_ENDPOINT must be"), "{problem}");
        assert!(!problem.contains(SECRET), "{problem}");
    }
}

#[test]
fn the_endpoint_of_amazons_tools_is_neither_ignored_nor_followed() {
    for name in ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"] {
        let theirs = (name, "http://127.0.0.1:81");
        let alone = [&BUCKET[..], &[theirs]].concat();
        refuses_with(&alone, &[name, "set STARCITE_S3_ENDPOINT"]);
        let named = [&alone[..], &[("STARCITE_ARCHIVE_ADAPTER", "s3")]].concat();
        refuses_with(&named, &[name]);

        let beside_ours = [&alone[..], &[("STARCITE_S3_ENDPOINT", "http://127.0.0.1:82")]].concat();
        assert_eq!(warnings(&beside_ours), [""; 0]);
        assert_eq!(warnings(&[theirs]), [""; 0]);
    }
}

#[test]
fn encryption() {
    let (kind, key) = ("STARCITE_S3_ENCRYPTION", "STARCITE_S3_KMS_KEY_ID");
    let with = |more: &[(&'static str, &'static str)]| [&BUCKET[..], more].concat();
    let requested = |more| s3(&with(more)).encryption.map(|it| (it.algorithm, it.kms_key_id));
    assert_eq!(requested(&[]), None);
    assert_eq!(requested(&[("STARCITE_S3_ENCRYPTION", "AES256")]), Some(("AES256", None)));

    let of_key = s3(&with(&[(kind, "aws:kms:dsse"), (key, "alias/Chats")])).encryption.unwrap();
    assert_eq!(of_key.algorithm, "aws:kms:dsse");
    assert_eq!(of_key.kms_key_id.as_deref(), Some("alias/Chats"));

    refuses_with(&with(&[(kind, "yes")]), &[kind, "aws:kms"]);
    refuses_with(&with(&[(kind, "aes256"), (key, "a")]), &[key, "needs", kind]);
    refuses_with(&with(&[(kind, "aws:kms"), (key, "a\nb")]), &["invalid key id", key]);
}

#[test]
fn a_database() {
    let enabled = ("STARCITE_ARCHIVER_ENABLED", "true");
    let defaults = postgres(&[enabled, DATABASE]);
    assert_eq!((defaults.pool_size, defaults.write_batch_rows, defaults.migrate), (10, 1000, true));
    let older = ("STARCITE_POSTGRES_URL", "postgres://other/x");
    assert_eq!(postgres(&[enabled, DATABASE, older]).database, defaults.database);
    assert_eq!(postgres(&[enabled, older]).url_variable, "STARCITE_POSTGRES_URL");
    let mistaken = ("DATABASE_URL", "postgres://me:hunter2@db/x?sslmod=require");
    refuses(
        &[enabled, mistaken],
        "DATABASE_URL: its option sslmod is unknown, to PostgreSQL's clients too",
    );
    let shared = ("DATABASE_URL", "postgres://me:hunter2@db/x?pgbouncer=true&sslmode=require");
    assert_eq!(
        warnings(&[enabled, shared]),
        ["The option pgbouncer of DATABASE_URL has no effect: it belongs to other programs."]
    );
    let batch = ("STARCITE_ARCHIVE_DB_WRITE_BATCH_SIZE", "60000");
    assert_eq!(postgres(&[enabled, DATABASE, batch]).write_batch_rows, 5000);
}

#[test]
fn the_read_cache() {
    let cache = |variables: &[(&str, &str)]| reads(variables).archive.read_cache;
    assert_eq!(cache(&[]).bytes_max, 512 * 1024 * 1024);
    assert_eq!(cache(&[("STARCITE_EVENT_STORE_MAX_SIZE", "64MB")]).bytes_max, 16 * 1024 * 1024);
    let fraction = "STARCITE_ARCHIVE_READ_CACHE_RECLAIM_FRACTION";
    for (given, permille) in [("0.01", 10), ("0.25", 250), ("0.333", 333), ("0.99", 990)] {
        assert_eq!(cache(&[(fraction, given)]).reclaim_permille, permille, "{given}");
    }
}

#[test]
fn no_secret_is_shown() {
    for variables in [&BUCKET[..], &[("STARCITE_ARCHIVER_ENABLED", "true"), DATABASE]] {
        let settings = reads(variables).archive;
        for shown in [format!("{settings:?}"), settings.adapter.to_string()] {
            assert!(!shown.contains(SECRET), "{shown}");
        }
    }
}

#[test]
fn the_environment_decides_the_tls_that_a_url_leaves_open() {
    let (mode, root) = (("PGSSLMODE", "verify-full"), ("PGSSLROOTCERT", "ca.pem"));
    let adapter = ("STARCITE_ARCHIVE_ADAPTER", "postgres");
    let tls = |query: &str| {
        let url = format!("{}?{query}", DATABASE.1);
        let tls = postgres(&[adapter, ("DATABASE_URL", &url), mode, root]).database.tls;
        (tls.mode, tls.authorities)
    };
    let file = |name: &str| Authorities::File(name.into());
    assert_eq!(tls(""), (TlsMode::VerifyFull, file("ca.pem")));
    assert_eq!(tls("sslrootcert=own.pem"), (TlsMode::VerifyFull, file("own.pem")));
    assert_eq!(tls("sslmode=disable").0, TlsMode::Disable);

    let mistaken = ("PGSSLMODE", "verify");
    refuses_with(&[adapter, DATABASE, mistaken], &["PGSSLMODE", "verify-full"]);
    assert_eq!(warnings(&[mistaken, root]), [""; 0], "other programs read them too");
}

#[test]
fn a_setting_of_an_archive_that_nobody_has_chosen_stops_the_start() {
    let prefixes = ["S3_", "ARCHIVE_DIR", "ARCHIVE_LAYOUT", "ARCHIVE_DB_", "POSTGRES_"];
    let of_archives = used().filter(|variable| {
        let name = variable.name.split_once('_').map_or("", |(_, name)| name);
        prefixes.iter().any(|prefix| name.starts_with(prefix)) && name != "S3_BUCKET"
    });
    let of_archives = Vec::from_iter(of_archives);
    assert!(of_archives.len() > 10);
    for variable in of_archives {
        let value = if let Kind::Word(words) = variable.kind { words[0] } else { "1" };
        let lone = (variable.name, value);
        refuses_with(&[lone], &[variable.name, "set STARCITE_ARCHIVE_ADAPTER to"]);
        let warning = format!("{} has no effect: the archive is none.", variable.name);
        for choice in [("STARCITE_ARCHIVE_ADAPTER", "none"), ("STARCITE_ARCHIVER_ENABLED", "off")] {
            assert_eq!(warnings(&[lone, choice]), [warning.as_str()]);
        }
    }

    let two = [&BUCKET[..], &[("STARCITE_ARCHIVE_DIR", "a")]].concat();
    refuses_with(&two, &["STARCITE_ARCHIVE_DIR", "the archive is s3", "to local"]);
}

#[test]
fn settings_that_other_programs_may_read_stop_nothing() {
    assert_eq!(warnings(&[DATABASE]), ["DATABASE_URL has no effect: the archive is none."]);
    assert!(warnings(&[("AWS_REGION", "eu-west-1")]).is_empty(), "other programs read it too");
    assert_eq!(reads(&[DATABASE]).archive.adapter, Adapter::None);
    assert!(!Path::new("a").exists(), "reading settings makes nothing");
}

#[test]
fn only_buckets_and_directories_have_a_layout() {
    let packed = [("STARCITE_ARCHIVE_LAYOUT", "packed")];
    let layout = |more: &[(&str, &str)]| reads(&[&BUCKET[..], more].concat()).archive.layout;
    assert_eq!(layout(&[]), None);
    assert_eq!(layout(&packed), Some(ArchiveLayout::Packed));
    assert_eq!(layout(&[("STARCITE_ARCHIVE_LAYOUT", "v1")]), Some(ArchiveLayout::V1));
    let database = [("STARCITE_ARCHIVER_ENABLED", "true"), DATABASE, packed[0]];
    assert_eq!(reads(&database).archive.layout, None);
    let warning = "STARCITE_ARCHIVE_LAYOUT has no effect: the archive is postgres.";
    assert_eq!(warnings(&database), [warning]);
    refuses_with(&[("STARCITE_ARCHIVE_LAYOUT", "v2")], &["STARCITE_ARCHIVE_LAYOUT", "packed"]);
}

#[test]
fn lost_archives_are_named_by_their_ids() {
    let name = "STARCITE_LOST_ARCHIVES";
    let lost = reads(&[(name, "00000000000000ff, 000000000000000A")]).archive.lost;
    assert_eq!(lost, [ArchiveId(255), ArchiveId(10)]);
    refuses_with(&[(name, "00000000000000ff,ff")], &[name, "16 hexadecimal digits"]);
}
