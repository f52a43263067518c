//! Every source of keys, with a store that checks the keys of each request. All services are mocks
//! on the loopback address.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use futures_util::future::{join, join_all};
use model::config::{Adapter, ArchiveSettings};
use objects::bucket::{Bucket, Only};
use services::{KeyIssuer, MemoryStore, TempDir};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{Keys, REFUSAL_PAUSE};
use crate::retry::User;
use crate::s3::S3Bucket;

/// Has characters that a form must escape.
const TOKEN: &str = "hunter2 a+b&c=d";
const DENIED: (&str, &str) = ("403 Forbidden", r#"{"code": "AccessDenied", "message": "no"}"#);
const SERVICES: [&str; 3] = ["web-identity", "container", "instance"];

struct World {
    issuer: KeyIssuer,
    store: MemoryStore,
    directory: TempDir,
    user: User,
}

impl World {
    fn new() -> World {
        services::watch_test();
        let issuer = KeyIssuer::start(TOKEN);
        let store = MemoryStore::start_for(&issuer);
        let world = World { issuer, store, directory: TempDir::in_memory(), user: User::Server };
        world.write("token", &format!("{TOKEN}\n"));
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path("new"), text).unwrap();
        fs::rename(self.path("new"), self.path(name)).unwrap();
    }

    /// Writes new keys to the credentials file.
    fn rotate_file(&self) {
        let [id, secret, token] = self.issuer.issue();
        let keys = format!("aws_access_key_id={id}\naws_secret_access_key={secret}");
        self.write("credentials", &format!("[default]\n{keys}\naws_session_token={token}\n"));
    }

    /// Every service is set to the mock, whichever is chosen.
    fn open_with(&self, source: &str, more: &[(&str, &str)]) -> Result<S3Bucket, String> {
        let (token, file) = (self.path("token"), self.path("credentials"));
        let (endpoint, container) = (self.store.url(), format!("{}/container", self.issuer.url));
        let variables = [
            ("STARCITE_S3_BUCKET", "events"),
            ("STARCITE_S3_ENDPOINT", &endpoint),
            ("STARCITE_S3_CREDENTIALS", source),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
            ("AWS_ROLE_ARN", KeyIssuer::ROLE),
            ("AWS_ENDPOINT_URL_STS", &self.issuer.url),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &container),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.to_str().unwrap()),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &self.issuer.url),
            ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap()),
        ];
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let environment = variables.iter().chain(more).map(owned).collect();
        match ArchiveSettings::read(&environment).unwrap().adapter {
            Adapter::S3(settings) => {
                S3Bucket::new(&settings, self.user).map_err(|error| error.to_string())
            }
            other => panic!("{other}"),
        }
    }

    fn open(&self, source: &str) -> S3Bucket {
        self.open_with(source, &[]).unwrap()
    }
}

async fn get(bucket: &S3Bucket) -> Result<(), String> {
    bucket.get("a").await.map(drop).map_err(|error| error.to_string())
}

/// The error of a request, which is one line without secrets.
async fn error(bucket: &S3Bucket) -> String {
    let error = get(bucket).await.unwrap_err();
    assert!(!error.contains("hunter2") && !error.contains('\n'), "{error}");
    error
}

fn current(bucket: &S3Bucket) -> [String; 3] {
    let keys = bucket.credentials.state().keys.clone().unwrap();
    [keys.id.clone(), keys.secret.clone(), keys.token.clone().unwrap_or_default()]
}

/// Skips the waits of the renewal.
fn let_time_pass(bucket: &S3Bucket) {
    let mut state = bucket.credentials.state();
    (state.due, state.refused) = (Some(Instant::now()), None);
}

/// Sends requests, which must all succeed, until a condition holds.
async fn request_until(bucket: &S3Bucket, is_so: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < Duration::from_secs(60), "not in time");
        get(bucket).await.unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn every_operation_continues_after_the_store_refuses_expired_keys() {
    for source in SERVICES {
        let world = World::new();
        let bucket = world.open(source);
        assert_eq!(world.issuer.requests(), 0, "checking the settings sends nothing");
        get(&bucket).await.unwrap();
        let expire = || {
            world.issuer.expire();
            bucket.credentials.state().refused = None;
        };
        expire();
        bucket.put("a", Bytes::from("text"), &Only::IfAbsent).await.unwrap();
        expire();
        assert_eq!(bucket.get("a").await.unwrap().unwrap().body, "text");
        expire();
        assert_eq!(bucket.list("", None).await.unwrap().keys, ["a"]);
        expire();
        bucket.delete("a").await.unwrap();
        assert_eq!(world.store.keys(""), [""; 0]);
        assert_eq!(current(&bucket), KeyIssuer::keys(5), "{source}");
    }
}

#[tokio::test]
async fn keys_are_renewed_without_a_refusal() {
    let renew = async |source| {
        let world = World::new();
        let soon = OffsetDateTime::now_utc() + Duration::from_secs(3);
        world.issuer.set_expiration(&soon.format(&Rfc3339).unwrap());
        let bucket = world.open(source);
        get(&bucket).await.unwrap();
        request_until(&bucket, || current(&bucket) != KeyIssuer::keys(1)).await;
        assert_eq!(world.store.refusals(), 0, "{source}");
    };
    join_all(SERVICES.map(renew)).await;
}

#[test]
fn keys_are_renewed_after_half_of_their_lifetime() {
    let bucket = World::new().open("container");
    let now = SystemTime::now();
    for (lifetime, wait) in [(Some(3600), 1800), (Some(60), 30), (Some(1), 1), (None, 900)] {
        let expires = lifetime.map(|seconds| now + Duration::from_secs(seconds));
        let keys = Keys { id: "a".to_owned(), secret: "b".to_owned(), token: None, expires };
        let found = bucket.credentials.0.source.renewal_wait(&keys, now);
        assert_eq!(found, Some(Duration::from_secs(wait)));
    }
}

#[tokio::test]
async fn concurrent_requests_cause_one_renewal() {
    let world = World::new();
    let bucket = world.open("web-identity");
    for round in 1..=2 {
        let results = join_all((0..16).map(|_| get(&bucket))).await;
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(world.issuer.requests(), round);
        world.issuer.expire();
    }
}

#[tokio::test]
async fn a_token_file_is_read_for_each_renewal() {
    for source in ["web-identity", "container"] {
        let world = World::new();
        let bucket = world.open(source);
        get(&bucket).await.unwrap();
        world.issuer.set_token("hunter2-next");
        world.issuer.expire();
        let refused = error(&bucket).await;
        for part in ["ExpiredToken", "cannot renew", &world.issuer.url, "is not valid"] {
            assert!(refused.contains(part), "{refused}");
        }
        world.write("token", "hunter2-next");
        let_time_pass(&bucket);
        get(&bucket).await.unwrap();
        assert_eq!(bucket.credentials.failure(), None);
    }
}

#[tokio::test]
async fn a_containers_token_may_be_in_the_environment() {
    let world = World::new();
    let no_file = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "");
    let token = ("AWS_CONTAINER_AUTHORIZATION_TOKEN", TOKEN);
    get(&world.open_with("container", &[no_file, token]).unwrap()).await.unwrap();
    let refused = error(&world.open_with("container", &[no_file]).unwrap()).await;
    assert!(refused.contains("responded 401"), "{refused}");
}

#[tokio::test]
async fn a_failed_renewal_keeps_the_keys_and_is_retried_with_backoff() {
    let world = World::new();
    let bucket = world.open("container");
    let failures = || bucket.credentials.state().failed.as_ref().map_or(0, |(_, count)| *count);
    get(&bucket).await.unwrap();
    world.issuer.set_fault(Some(DENIED));
    let began = Instant::now();
    let_time_pass(&bucket);
    request_until(&bucket, || 3 <= failures()).await;
    // The shortest first and second waits. Load can only lengthen them.
    assert!(Duration::from_millis(400 + 800) <= began.elapsed());
    let cause = format!("{} responded 403 AccessDenied: no", world.issuer.url);
    let expected = format!("cannot renew the S3 credentials: {cause}");
    assert_eq!(bucket.credentials.failure(), Some(expected));
    assert_eq!(current(&bucket), KeyIssuer::keys(1));
    world.issuer.set_fault(None);
    request_until(&bucket, || failures() == 0).await;
    assert_eq!((current(&bucket), world.store.refusals()), (KeyIssuer::keys(2), 0));
}

#[test]
fn no_request_with_valid_keys_waits_for_the_source() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let world = World::new();
    let bucket = world.open("container");
    runtime.block_on(get(&bucket)).unwrap();
    let pause = world.issuer.pause();
    let_time_pass(&bucket);
    runtime.block_on(get(&bucket)).unwrap();
    assert!(bucket.credentials.0.renewing.try_lock().is_err(), "the renewal still runs");
    drop(pause);
    runtime.block_on(request_until(&bucket, || current(&bucket) != KeyIssuer::keys(1)));
}

#[tokio::test]
async fn a_store_that_refuses_every_key_does_not_flood_the_source() {
    let world = World::new();
    let foreign = MemoryStore::start_for(&KeyIssuer::start(TOKEN)).url();
    let bucket = world.open_with("container", &[("STARCITE_S3_ENDPOINT", &foreign)]).unwrap();
    let began = Instant::now();
    for _ in 0..20 {
        assert!(error(&bucket).await.contains("403 InvalidAccessKeyId"));
    }
    let pauses = began.elapsed().as_secs() / REFUSAL_PAUSE.as_secs();
    assert!(world.issuer.requests() as u64 <= 2 + pauses, "{}", world.issuer.requests());
}

#[tokio::test]
async fn the_store_decides_about_keys_that_seem_to_have_expired() {
    let world = World::new();
    world.issuer.set_expiration("2001-01-01T00:00:00Z");
    let bucket = world.open("instance");
    get(&bucket).await.unwrap();
    assert!(bucket.credentials.failure().unwrap().contains("by this node's clock"));
}

#[tokio::test]
async fn bad_responses_are_named_without_their_secrets() {
    let keys = r#""AccessKeyId": "a", "SecretAccessKey": "hunter2""#;
    let large = "hunter2".repeat(10_000);
    let cases: [(&str, &'static str, &str, &str); 10] = [
        ("container", "200 OK", "hunter2", "is not JSON"),
        ("container", "200 OK", r#"{"SecretAccessKey": "hunter2"}"#, "has no AccessKeyId"),
        ("container", "200 OK", &format!(r#"{{{keys}, "Expiration": "hunter2"}}"#), "RFC 3339"),
        ("container", "200 OK", &format!(r#"{{{keys}, "Token": "a\nb"}}"#), "character in Token"),
        ("container", "200 OK", &format!(r#"{{{keys}, "Code": "Denied"}}"#), "200 Denied"),
        ("container", "200 OK", &large, "more than 65536 bytes"),
        ("container", "302 Found", "", "responded 302"),
        ("web-identity", "200 OK", "<AccessKeyId>a</AccessKeyId>", "has no SecretAccessKey"),
        ("web-identity", "503 Busy", "<Code>Throttling</Code>", "503 Throttling"),
        ("instance", "403 Forbidden", "", "responded 403"),
    ];
    for (source, status, body, expected) in cases {
        let world = World::new();
        world.issuer.set_fault(Some((status, body)));
        let error = error(&world.open(source)).await;
        assert!(error.starts_with("cannot obtain the S3 credentials: "), "{error}");
        assert!(error.contains(expected) && error.contains(&world.issuer.url), "{error}");
        assert_eq!(world.store.refusals(), 0, "no request is sent without keys");
    }
}

#[tokio::test]
async fn a_command_waits_for_a_busy_source() {
    let world = World { user: User::Command, ..World::new() };
    world.issuer.set_fault(Some(("503 Busy", "")));
    let bucket = world.open("container");
    let recover = async {
        let began = Instant::now();
        while world.issuer.requests() < 4 && bucket.credentials.failure().is_none() {
            assert!(began.elapsed() < Duration::from_secs(60), "the request is not retried");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        world.issuer.set_fault(None);
    };
    assert_eq!(join(get(&bucket), recover).await.0, Ok(()));
}

#[tokio::test]
async fn a_credentials_file_is_read_again() {
    let world = World::new();
    world.rotate_file();
    let bucket = world.open("file");
    get(&bucket).await.unwrap();
    world.rotate_file();
    request_until(&bucket, || current(&bucket) == KeyIssuer::keys(2)).await;
    // A program that writes in place.
    world.write("credentials", "[default]\n");
    request_until(&bucket, || bucket.credentials.failure().is_some()).await;
    world.rotate_file();
    request_until(&bucket, || bucket.credentials.failure().is_none()).await;
    world.issuer.expire();
    world.rotate_file();
    get(&bucket).await.unwrap();
    assert_eq!(current(&bucket), KeyIssuer::keys(4));
}

#[tokio::test]
async fn profiles() {
    let world = World::new();
    world.write(
        "credentials",
        "\u{feff}[default]\r\naws_access_key_id = a\r\naws_secret_access_key=b#= ; old\r\n\
         [ archive ] # of the nodes\n#aws_session_token = old\nAWS_ACCESS_KEY_ID = c\n\
         [half]\naws_secret_access_key = hunter2\n\
         [role]\nrole_arn = a\naws_access_key_id = a\naws_secret_access_key = hunter2\n\
         [archive]\n\taws_secret_access_key\t=\td\n",
    );
    let open = |profile| world.open_with("file", &[("AWS_PROFILE", profile)]);
    for (profile, expected) in [("default", ["a", "b#=", ""]), ("archive", ["c", "d", ""])] {
        let bucket = open(profile).unwrap();
        assert!(bucket.credentials.keys().await.is_ok());
        assert_eq!(current(&bucket), expected);
    }
    for (profile, expected) in [
        ("none", "has no profile [none]"),
        ("half", "has no aws_access_key_id"),
        ("role", "has role_arn; only profiles with keys are supported"),
    ] {
        let error = open(profile).unwrap_err();
        assert!(error.starts_with("AWS_PROFILE: ") && error.ends_with(expected), "{error}");
    }
}

#[test]
fn an_unusable_file_is_a_bad_setting() {
    let world = World::new();
    let refuses = |source: &str, variable: &str, expected: &str| {
        let error = world.open_with(source, &[]).unwrap_err();
        assert!(error.starts_with(variable) && error.contains(expected), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    };
    refuses("file", "AWS_SHARED_CREDENTIALS_FILE", "cannot read");
    let large = "hunter2".repeat(200_000);
    for (text, expected) in [("\n", "one line"), ("hunter2\na", "one line"), (&large, "more than")]
    {
        world.write("token", text);
        refuses("web-identity", "AWS_WEB_IDENTITY_TOKEN_FILE", expected);
        refuses("container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", expected);
    }
}

#[tokio::test]
async fn fixed_keys_are_never_replaced_by_those_of_a_role() {
    let world = World::new();
    let [id, secret, token] = world.issuer.issue();
    let keys = [
        ("AWS_ACCESS_KEY_ID", id.as_str()),
        ("AWS_SECRET_ACCESS_KEY", &secret),
        ("AWS_SESSION_TOKEN", &token),
    ];
    let bucket = world.open_with("auto", &keys).unwrap();
    get(&bucket).await.unwrap();
    world.issuer.expire();
    assert!(error(&bucket).await.contains("400 ExpiredToken"));
    assert_eq!((world.issuer.requests(), world.store.refusals()), (0, 1));
    assert_eq!(bucket.credentials.failure(), None);
}
