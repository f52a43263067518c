//! Which source of S3 credentials is chosen, and how its address is formed. Reading settings opens
//! no connection.

use super::{environment, reads, refuses, refuses_with, warnings};
use crate::config::{
    Adapter, ArchiveSettings, ContainerAuthorization, ContainerCredentials, S3Credentials,
    S3Settings, Secret,
};

type Setting<'a> = (&'a str, &'a str);

const SECRET: &str = "hunter2";
const SOURCE: &str = "STARCITE_S3_CREDENTIALS";
const FULL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const RELATIVE: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const KEYS: [Setting; 2] = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", SECRET)];
const ROLE: [Setting; 2] =
    [("AWS_WEB_IDENTITY_TOKEN_FILE", "token"), ("AWS_ROLE_ARN", "arn:aws:iam::1:role/a")];
const FILE: Setting = ("AWS_SHARED_CREDENTIALS_FILE", "credentials");
const CONTAINER: Setting = (FULL, "http://127.0.0.1:81/hunter2");
const STORE: Setting = ("STARCITE_S3_ENDPOINT", "http://minio:9000");
const INSTANCE: Setting = (SOURCE, "instance");

fn with_bucket<'a>(variables: &[Setting<'a>]) -> Vec<Setting<'a>> {
    [&[("STARCITE_S3_BUCKET", "events")], variables].concat()
}

#[track_caller]
fn s3(variables: &[Setting]) -> S3Settings {
    match reads(&with_bucket(variables)).archive.adapter {
        Adapter::S3(settings) => *settings,
        other => panic!("{variables:?}: {other}"),
    }
}

#[track_caller]
fn source(variables: &[Setting]) -> String {
    s3(variables).credentials.to_string()
}

#[track_caller]
fn container(variables: &[Setting]) -> ContainerCredentials {
    match s3(variables).credentials {
        S3Credentials::Container(container) => container,
        other => panic!("{variables:?}: {other}"),
    }
}

/// The last variable is refused, in one line that begins with its name and has no secret.
#[track_caller]
fn refuses_last(variables: &[Setting]) {
    let (name, value) = variables.last().unwrap();
    let read = ArchiveSettings::read(&environment(&with_bucket(variables)));
    let problem = read.expect_err(value).to_string();
    assert!(problem.starts_with(&format!("{name} must be ")), "{value}: {problem}");
    assert!(!problem.contains(SECRET) && !problem.contains('\n'), "{problem}");
}

#[test]
fn the_first_source_that_is_set_is_chosen() {
    let all = [&KEYS[..], &ROLE, &[FILE], &[CONTAINER]];
    let names = ["keys", "web-identity", "file", "container"];
    for (first, name) in names.into_iter().enumerate() {
        let detected = s3(&all[first..].concat());
        assert!(detected.credentials.to_string().starts_with(name), "{detected:?}");
        assert_eq!(*detected.credentials_reason, format!("{} is set", all[first][0].0));
        let named = s3(&[&all.concat()[..], &[(SOURCE, name)]].concat());
        assert_eq!(named.credentials, detected.credentials);
        assert_eq!(*named.credentials_reason, format!("{SOURCE} is {name}"));
    }
}

#[test]
fn nothing_is_chosen_by_default() {
    let hints = [("HOME", "/root"), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:81")];
    refuses(
        &with_bucket(&hints),
        "the archive is s3 because STARCITE_S3_BUCKET is set, but no source of credentials is \
         set: set STARCITE_S3_ACCESS_KEY_ID and STARCITE_S3_SECRET_ACCESS_KEY, or set \
         STARCITE_S3_CREDENTIALS to web-identity, container, file or instance",
    );
}

#[test]
fn a_source_that_lacks_a_setting_is_not_replaced_by_another() {
    refuses_with(&with_bucket(&[KEYS[0], CONTAINER]), &["AWS_SECRET_ACCESS_KEY is not set"]);
    refuses_with(&with_bucket(&[ROLE[0], CONTAINER]), &[ROLE[0].0, "AWS_ROLE_ARN is not set"]);
    for (name, missing) in [("web-identity", ROLE[0].0), ("file", FILE.0), ("container", FULL)] {
        let variables = with_bucket(&[KEYS[0], KEYS[1], (SOURCE, name)]);
        refuses_with(&variables, &[SOURCE, &format!("{missing} is not set")]);
    }
    refuses_with(&with_bucket(&[(SOURCE, "role")]), &[SOURCE, "one of auto, keys, web-identity"]);
}

#[test]
fn variables_of_other_sources_are_left_to_other_programs() {
    let others = [
        ("AWS_ROLE_ARN", "?"),
        (FULL, "?"),
        ("AWS_EC2_METADATA_DISABLED", "?"),
        ("AWS_STS_REGIONAL_ENDPOINTS", "?"),
        ("AWS_ENDPOINT_URL_SQS", "?"),
    ];
    let all = [&KEYS[..], &others].concat();
    assert_eq!(s3(&all), s3(&KEYS));
    assert_eq!(warnings(&with_bucket(&all)), [""; 0]);
    assert_eq!(warnings(&others), [""; 0]);
}

#[test]
fn own_keys_without_effect_are_named() {
    let variables = [FILE, (SOURCE, "file"), ("STARCITE_S3_ACCESS_KEY_ID", "key")];
    assert_eq!(
        warnings(&with_bucket(&variables)),
        ["STARCITE_S3_ACCESS_KEY_ID has no effect: STARCITE_S3_CREDENTIALS is file."]
    );
    let half = with_bucket(&[FILE, ("STARCITE_S3_SESSION_TOKEN", "token")]);
    super::refuses_with(&half, &["STARCITE_S3_SESSION_TOKEN", "set STARCITE_S3_ACCESS_KEY_ID"]);
}

#[test]
fn the_address_of_sts() {
    let legacy = ("AWS_STS_REGIONAL_ENDPOINTS", "legacy");
    let (region, of_bucket) = ("AWS_REGION", ("STARCITE_S3_REGION", "eu-north-1"));
    let general = ("AWS_ENDPOINT_URL", "http://minio:9000");
    let cases: [(&[Setting], &str); 8] = [
        (&[], "https://sts.us-east-1.amazonaws.com/"),
        (&[of_bucket], "https://sts.eu-north-1.amazonaws.com/"),
        (&[of_bucket, (region, "eu-west-1")], "https://sts.eu-west-1.amazonaws.com/"),
        (&[legacy, (region, "eu-west-1")], "https://sts.amazonaws.com/"),
        (&[legacy, (region, "cn-north-1")], "https://sts.cn-north-1.amazonaws.com.cn/"),
        (&[legacy, (region, "us-gov-west-1")], "https://sts.us-gov-west-1.amazonaws.com/"),
        (&[general, STORE, (region, "auto")], "http://minio:9000/"),
        (&[general, STORE, ("AWS_ENDPOINT_URL_STS", "https://sts:4223/a")], "https://sts:4223/a"),
    ];
    for (variables, expected) in cases {
        let S3Credentials::WebIdentity(identity) = s3(&[&ROLE, variables].concat()).credentials
        else {
            panic!("{variables:?}")
        };
        assert_eq!(format!("{}{}", identity.sts, identity.sts.path), expected);
    }
}

#[test]
fn bad_settings_of_a_role() {
    for bad in [
        ("AWS_ROLE_ARN", "archive"),
        ("AWS_ROLE_SESSION_NAME", "a"),
        ("AWS_ROLE_SESSION_NAME", "node 1"),
        ("AWS_REGION", "auto"),
        ("AWS_REGION", "a-b.example/"),
        ("AWS_ENDPOINT_URL_STS", "sts:443"),
        ("AWS_ENDPOINT_URL", "https://me:hunter2@sts"),
    ] {
        refuses_last(&[ROLE[0], ROLE[1], STORE, bad]);
    }
    let mode = ("AWS_STS_REGIONAL_ENDPOINTS", "global");
    refuses_with(&with_bucket(&[ROLE[0], ROLE[1], mode]), &[mode.0, "one of regional, legacy"]);
}

#[test]
fn the_address_of_a_containers_credentials() {
    let address = |variables: &[Setting]| {
        let url = container(variables).url;
        format!("{url}{}", url.path)
    };
    assert_eq!(address(&[CONTAINER, (RELATIVE, "/v2/a?b=c")]), "http://169.254.170.2/v2/a?b=c");
    assert_eq!(address(&[(RELATIVE, "//a.example/b")]), "http://169.254.170.2//a.example/b");
    for bad in ["v2/a", "3/a", ".example/a", "@a.example/", ":81/a", "/a b", "http://a.example"] {
        refuses_last(&[(RELATIVE, bad)]);
    }
    for good in [
        "https://a.example/b",
        "http://localhost:81/a?b",
        "http://127.1.2.3/",
        "http://[::1]:81/",
        "http://169.254.170.2/a",
        "http://169.254.170.23/v1/credentials",
        "http://[fd00:ec2::23]/v1/credentials",
    ] {
        assert_eq!(address(&[(FULL, good)]), good);
    }
    for bad in [
        "http://a.example/hunter2",
        "http://localhost.example/",
        "http://127.0.0.1.example/",
        "http://127.0.0.1@a.example/",
        "http://10.0.0.1/",
        "http://169.254.169.254/",
        "http://[fd00:ec2::24]/",
        "http://::1/",
        "http://localhost:0/",
        "http://localhost:65536/",
        "https://",
        "ftp://localhost/",
    ] {
        refuses_last(&[(FULL, bad)]);
    }
}

#[test]
fn the_authorization_of_a_container() {
    let token = ("AWS_CONTAINER_AUTHORIZATION_TOKEN", SECRET);
    let file = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token");
    let of = |variables: &[Setting]| container(variables).authorization;
    assert_eq!(of(&[CONTAINER]), ContainerAuthorization::None);
    let secret = Secret::new(SECRET.as_bytes());
    assert_eq!(of(&[CONTAINER, token]), ContainerAuthorization::Token(secret));
    assert_eq!(of(&[CONTAINER, token, file]), ContainerAuthorization::File("token".into()));
    refuses_last(&[CONTAINER, (token.0, "hunter2\r\nHost: a")]);
    let settings = s3(&[CONTAINER, token]);
    let shown = format!("{settings:?} {}", settings.credentials);
    assert!(!shown.contains(SECRET), "{shown}");
}

#[test]
fn the_address_of_an_instances_role() {
    let v6 = ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "IPv6");
    let endpoint = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:81/");
    assert_eq!(source(&[INSTANCE]), "instance, from http://169.254.169.254");
    assert_eq!(source(&[INSTANCE, v6]), "instance, from http://[fd00:ec2::254]");
    assert_eq!(source(&[INSTANCE, v6, endpoint]), "instance, from http://127.0.0.1:81");
    refuses_last(&[INSTANCE, (endpoint.0, "http://127.0.0.1/latest")]);
    refuses_last(&[INSTANCE, ("AWS_EC2_METADATA_DISABLED", "true")]);
    refuses_with(&with_bucket(&[INSTANCE, (v6.0, "6")]), &[v6.0, "one of ipv4, ipv6"]);
}

#[test]
fn the_path_of_a_credentials_file() {
    let home = ("HOME", "/root");
    assert_eq!(source(&[home, FILE]), "file, profile default of credentials");
    assert_eq!(source(&[home, (FILE.0, "~/keys")]), "file, profile default of /root/keys");
    assert_eq!(source(&[home, ("AWS_PROFILE", "a")]), "file, profile a of /root/.aws/credentials");
}
