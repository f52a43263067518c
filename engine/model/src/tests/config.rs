//! The contract's rules for configuration, as tables.

use std::path::Path;

use crate::config::{
    self, Adapter, AuthMode, Environment, LogFormat, LogLevel, LogSync, Notice, ServeConfig,
    WITHOUT_EFFECT, variables,
};
use crate::limits::{CONNECTIONS_DEFAULT, EVENT_STORE_BYTES_DEFAULT};

mod archive;
mod cluster;
mod database;
mod legacy;
mod origins;
mod refusals;
mod s3_credentials;

/// An environment that starts, and these variables.
fn environment(variables: &[(&str, &str)]) -> Environment {
    let open = [("STARCITE_AUTH_MODE", "none")];
    open.iter().chain(variables).map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect()
}

#[track_caller]
fn reads(variables: &[(&str, &str)]) -> ServeConfig {
    match ServeConfig::read(&environment(variables), None) {
        Ok((config, _)) => config,
        Err(problem) => panic!("{variables:?}: {problem}"),
    }
}

#[track_caller]
fn refuses(variables: &[(&str, &str)], text: &str) {
    let problem = match ServeConfig::read(&environment(variables), None) {
        Ok(_) => panic!("{variables:?} is taken"),
        Err(problem) => problem.to_string(),
    };
    assert_eq!(problem, text, "{variables:?}");
    assert!(!problem.contains('\n'), "one line");
}

/// The text names the variable and holds these words.
#[track_caller]
fn refuses_with(variables: &[(&str, &str)], words: &[&str]) {
    let problem = match ServeConfig::read(&environment(variables), None) {
        Ok(_) => panic!("{variables:?} is taken"),
        Err(problem) => problem.to_string(),
    };
    for word in words {
        assert!(problem.contains(word), "{variables:?}: {problem:?} lacks {word:?}");
    }
}

fn warnings(variables: &[(&str, &str)]) -> Vec<String> {
    ServeConfig::read(&environment(variables), None).expect("the environment is usable").1
}

#[test]
fn tls_for_clients_needs_certificate_and_key() {
    let [certificate, key] = [("STARCITE_TLS_CERT", "s.pem"), ("STARCITE_TLS_KEY", "s.key")];
    let tls = reads(&[certificate, key]).tls.expect("both are given");
    assert_eq!([&*tls.certificate, &*tls.key], ["s.pem", "s.key"].map(Path::new));
    assert_eq!(reads(&[("STARCITE_TLS_CERT", " "), ("STARCITE_TLS_KEY", "")]).tls, None);
    for (given, missing) in [(certificate, key), (key, certificate)] {
        let text = format!("{} is set, but not {}; TLS for clients needs both", given.0, missing.0);
        refuses(&[given], &text);
    }
}

#[test]
fn the_address_of_a_kubernetes_service_is_no_port() {
    let link = [("STARCITE_OPS_PORT", "tcp://10.0.0.1:9090")];
    assert_eq!(reads(&link).ops_listen, None);
    let warnings = warnings(&link);
    assert_eq!(warnings.len(), 1);
    assert!(warnings[0].starts_with("STARCITE_OPS_PORT is ignored"), "{warnings:?}");
    refuses_with(&[("STARCITE_OPS_PORT", "tcp")], &["STARCITE_OPS_PORT"]);
}

#[test]
fn idle_connections_end_after_what_is_set() {
    assert_eq!(reads(&[]).idle_timeout_ms, 75_000);
    assert_eq!(reads(&[("STARCITE_IDLE_TIMEOUT_MS", "620000")]).idle_timeout_ms, 620_000);
    refuses_with(&[("STARCITE_IDLE_TIMEOUT_MS", "0")], &["STARCITE_IDLE_TIMEOUT_MS"]);
}

#[test]
fn the_data_directory_is_found_without_the_rest() {
    let found = |variables: &[(&str, &str)]| config::data_dir(&environment(variables));
    assert_eq!(found(&[]).as_deref(), Ok(Path::new("/var/lib/starcite")));
    assert_eq!(found(&[("STARCITE_RAFT_DATA_DIR", "/old")]).as_deref(), Ok(Path::new("/old")));
    assert!(found(&[("STARCITE_RAFT_DATA_DIR", "/a"), ("STARCITE_DATA_DIR", "/b")]).is_err());
}

#[test]
fn defaults() {
    let config = reads(&[]);
    assert_eq!(config.listen.to_string(), "0.0.0.0:4000");
    assert_eq!(config.ops_listen, None);
    assert_eq!(config.data_dir, Path::new("/var/lib/starcite"));
    assert_eq!((config.groups, config.shards, config.cores), (None, None, None));
    assert_eq!(config.event_store_bytes, 2_147_483_648);
    assert_eq!(config.event_store_bytes, EVENT_STORE_BYTES_DEFAULT);
    assert_eq!(config.connections_max, CONNECTIONS_DEFAULT);
    assert_eq!(config.shutdown_timeout_ms, 30_000);
    assert_eq!(config.log_sync, LogSync::Link);
    assert_eq!((config.log_format, config.log_level), (LogFormat::Auto, LogLevel::Info));
    assert!(config.telemetry, "telemetry is on unless switched off");
    assert_eq!((config.auth, config.archive.adapter), (AuthMode::None, Adapter::None));
    assert_eq!(warnings(&[]), Vec::<String>::new());
}

#[test]
fn the_table_has_the_defaults_that_apply() {
    const NO_ARCHIVE: (&str, &str) = ("STARCITE_ARCHIVE_ADAPTER", "none");
    for variable in variables() {
        let value = variable.default.strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
        if let Some(value) = value.filter(|value| !value.contains('`')) {
            let mut given = reads(&[(variable.name, value), NO_ARCHIVE]);
            if variable.name == config::PPROF_PORT.name {
                given.ops_listen = None;
            }
            assert_eq!(given, reads(&[NO_ARCHIVE]), "{}={value}", variable.name);
        }
    }
}

#[test]
fn the_table_is_well_formed() {
    let all: Vec<&config::Variable> = variables().collect();
    for (place, variable) in all.iter().enumerate() {
        let others = &all[..place];
        assert!(others.iter().all(|other| other.name != variable.name), "{}", variable.name);
        let flag = variable.flag;
        assert!(flag.is_empty() || others.iter().all(|other| other.flag != flag), "{flag}");
        assert!(variable.meaning.ends_with('.'), "{}", variable.meaning);
    }
}

#[test]
fn integers() {
    for (text, port) in [("1", 1), ("65535", 65535), (" 4001 ", 4001), ("+80", 80), ("007", 7)] {
        assert_eq!(reads(&[("PORT", text)]).listen.port(), port, "{text:?}");
    }
    for text in
        ["", " ", "0", "-1", "4000x", "4 000", "4_000", "0x10", "1.0", "99999999999999999999"]
    {
        refuses(&[("PORT", text)], &format!("invalid integer for PORT: {text:?} (1 or more)"));
    }
    refuses(&[("PORT", "a\"b")], "invalid integer for PORT: \"a\\\"b\" (1 or more)");
    refuses(&[("PORT", "65536")], "PORT must be at most 65535, not 65536");
    refuses(
        &[("STARCITE_NUM_GROUPS", "65537")],
        "STARCITE_NUM_GROUPS must be at most 65536, not 65537",
    );
    refuses(
        &[("STARCITE_CORES", "18446744073709551615")],
        "STARCITE_CORES must be at most 1024, not 18446744073709551615",
    );
}

/// Every variable that is read as a number refuses the same texts, whether it has an effect or not.
#[test]
fn every_variable_holds_its_form() {
    for variable in variables() {
        let name = variable.name;
        let (kind, bad, good): (&str, &[&str], &[&str]) = match variable.kind {
            config::Kind::Integer => ("integer", &["", "x", "0", "-1"], &["1"]),
            config::Kind::IntegerOrZero => ("integer", &["", "x", "-1"], &["0", "7"]),
            config::Kind::Size => ("size", &["", "x", "0", "1XB", "-1"], &["1", "1kb"]),
            config::Kind::Fraction => {
                let bad = ["", "x", "0", "0.009", "0.991", "1", "NaN", "inf"];
                ("fraction", &bad.clone(), &["0.01", "0.25", "0.99", " 0.5 "])
            }
            config::Kind::Boolean => ("boolean", &["", "x", "2", "t", "enabled"], &["off"]),
            config::Kind::Word(_) | config::Kind::Text | config::Kind::Secret => continue,
        };
        for text in bad {
            refuses_with(&[(name, text)], &[&format!("invalid {kind} for {name}: {text:?} (")]);
        }
        for text in good {
            // Alone, it may lack the rest of its group.
            if let Err(problem) = ServeConfig::read(&environment(&[(name, text)]), None) {
                assert!(problem.to_string().contains(" is set, but "), "{problem}");
            }
        }
    }
}

#[test]
fn sizes() {
    let cases: [(&str, u64); 19] = [
        ("1", 1 << 20),
        ("512", 512 << 20),
        ("1B", 1),
        ("4096b", 4096),
        ("1K", 1 << 10),
        ("1KB", 1 << 10),
        ("1KiB", 1 << 10),
        ("1m", 1 << 20),
        ("1Mb", 1 << 20),
        ("1MIB", 1 << 20),
        ("2G", 2 << 30),
        ("2gb", 2 << 30),
        ("2GiB", 2 << 30),
        ("1T", 1 << 40),
        ("1TB", 1 << 40),
        ("1tib", 1 << 40),
        (" 2GB ", 2 << 30),
        ("16777215T", 16_777_215 << 40),
        ("18446744073709551615B", u64::MAX),
    ];
    for (text, bytes) in cases {
        let config = reads(&[("STARCITE_EVENT_STORE_MAX_SIZE", text)]);
        assert_eq!(config.event_store_bytes, bytes, "{text:?}");
    }
    let bad =
        ["", "0", "0GB", "GB", "1 GB", "1.5GB", "-1GB", "1P", "1GBs", "16777216T", "1_0", "+1"];
    for text in bad {
        let rule = "a positive integer with B, KB, MB, GB or TB";
        let problem = format!("invalid size for STARCITE_EVENT_STORE_MAX_SIZE: {text:?} ({rule})");
        refuses(&[("STARCITE_EVENT_STORE_MAX_SIZE", text)], &problem);
    }
}

#[test]
fn events_take_a_share_of_little_memory() {
    const GIB: u64 = 1 << 30;
    let cases = [(GIB / 2, GIB / 8), (4 * GIB, GIB), (8 * GIB, 2 * GIB), (64 * GIB, 2 * GIB)];
    for (memory, bytes) in cases {
        let read = ServeConfig::read(&environment(&[]), Some(memory));
        let (config, warnings) = read.expect("the environment is usable");
        assert_eq!((config.event_store_bytes, warnings), (bytes, Vec::new()), "{memory}");
    }
}

#[test]
fn the_default_budgets_leave_a_third_of_the_memory() {
    for memory in [16 << 20, 1 << 30, 8 << 30, 1 << 40] {
        let (config, _) = ServeConfig::read(&environment(&[]), Some(memory)).unwrap();
        let (events, cache) = (config.event_store_bytes, config.archive.read_cache.bytes_max);
        assert_eq!(cache, events / 4, "{memory}");
        assert!(events + cache + config.session_store_bytes <= memory / 3 * 2, "{memory}");
    }
}

#[test]
fn a_budget_above_the_memory_is_shown_as_it_was_parsed() {
    let warnings = |size| {
        let set = environment(&[("STARCITE_EVENT_STORE_MAX_SIZE", size)]);
        ServeConfig::read(&set, Some(3 << 29)).expect("the environment is usable").1
    };
    let text = "STARCITE_EVENT_STORE_MAX_SIZE is \"2147483648\", which means 2 PiB: more than the 1.5 GiB of \
                available memory. A size without a unit counts megabytes.";
    assert_eq!(warnings("2147483648"), [text]);
    assert_eq!(warnings("1536"), Vec::<String>::new());
    assert_eq!(warnings("1537").len(), 1);
}

#[test]
fn booleans() {
    for text in ["1", "true", "TRUE", "yes", "Yes", "on", " on "] {
        assert!(reads(&[("STARCITE_ENABLE_TELEMETRY", text)]).telemetry, "{text:?}");
    }
    for text in ["0", "false", "False", "no", "NO", "off"] {
        assert!(!reads(&[("STARCITE_ENABLE_TELEMETRY", text)]).telemetry, "{text:?}");
    }
}

#[test]
fn words() {
    use config::IoSetting::{Auto, Plain, Uring};
    for (text, io) in [("auto", Auto), ("Uring", Uring), ("plain", Plain)] {
        assert_eq!(reads(&[("STARCITE_IO", text)]).io, io);
    }
    refuses(
        &[("STARCITE_IO", "epoll")],
        "invalid value for STARCITE_IO: \"epoll\" (one of auto, uring, plain)",
    );
    assert_eq!(reads(&[]).pin, config::PinSetting::Auto);
    refuses(
        &[("STARCITE_PIN", "0-3")],
        "invalid value for STARCITE_PIN: \"0-3\" (one of auto, on, off)",
    );
    assert_eq!(reads(&[("STARCITE_LOG_SYNC", " DSYNC ")]).log_sync, LogSync::Dsync);
    assert_eq!(reads(&[("STARCITE_LOG_SYNC", "link")]).log_sync, LogSync::Link);
    for (text, format) in
        [("auto", LogFormat::Auto), ("JSON", LogFormat::Json), ("text", LogFormat::Text)]
    {
        assert_eq!(reads(&[("STARCITE_LOG_FORMAT", text)]).log_format, format);
    }
    let levels = [
        ("error", LogLevel::Error),
        ("warn", LogLevel::Warn),
        ("info", LogLevel::Info),
        ("debug", LogLevel::Debug),
        ("trace", LogLevel::Trace),
    ];
    for (text, level) in levels {
        assert_eq!(reads(&[("STARCITE_LOG_LEVEL", text)]).log_level, level);
    }
    refuses(
        &[("STARCITE_LOG_SYNC", "none")],
        "invalid value for STARCITE_LOG_SYNC: \"none\" (one of link, dsync)",
    );
    refuses(
        &[("STARCITE_PAYLOAD_PLANE", "both")],
        "invalid value for STARCITE_PAYLOAD_PLANE: \"both\" (one of legacy, dual_write)",
    );
    refuses_with(&[("STARCITE_TAIL_SOURCE", "")], &["invalid value for STARCITE_TAIL_SOURCE"]);
}

#[test]
fn backend_tokens_need_a_secret_and_no_issuer() {
    let (on, unset) = (("STARCITE_AUTH_BACKEND_TOKENS", "true"), ("STARCITE_AUTH_MODE", ""));
    let secret = ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");
    for key in ["", "key"] {
        let config = reads(&[on, unset, secret, ("FASTPACA_API_KEY", key)]);
        assert_eq!(config.auth, AuthMode::OwnTokens { leeway_seconds: 1 });
    }
    refuses_with(&[on, secret], &[on.0, "STARCITE_AUTH_MODE=jwt"]);
    refuses_with(&[on, unset, (secret.0, "short")], &[on.0, secret.0]);
    refuses_with(&[on, unset, secret, ("STARCITE_AUTH_JWT_ISSUER", "i")], &["JWKS_URL"]);
}

#[test]
fn the_operators_port_may_have_its_own_address() {
    let bind = ("STARCITE_OPS_BIND", "127.0.0.1");
    let config = reads(&[bind, ("STARCITE_OPS_PORT", "4001")]);
    assert_eq!(config.ops_listen, "127.0.0.1:4001".parse().ok());
    assert!(config.listen.ip().is_unspecified());
    refuses(&[bind], "STARCITE_OPS_BIND needs STARCITE_OPS_PORT");
}

#[test]
fn authentication_must_be_switched_off_in_words() {
    let name = "STARCITE_AUTH_MODE";
    for text in ["none", "None", " none "] {
        assert_eq!(reads(&[(name, text)]).auth, AuthMode::None);
    }
    for text in ["", " ", "jwt", "JWT"] {
        refuses_with(
            &[(name, text)],
            &[name, "jwt", "STARCITE_AUTH_JWKS_URL", "set STARCITE_AUTH_MODE=none"],
        );
    }
    let jwt = [
        (name, ""),
        ("STARCITE_AUTH_JWT_ISSUER", "https://issuer.example"),
        ("STARCITE_AUTH_JWT_AUDIENCE", "starcite-api"),
        ("STARCITE_AUTH_JWKS_URL", "https://issuer.example/jwks.json"),
    ];
    let AuthMode::Jwt(settings) = reads(&jwt).auth else { panic!("tokens are asked for") };
    assert_eq!((settings.leeway_seconds, settings.refresh_ms), (1, 60_000));
    assert_eq!((&*settings.audience, settings.hard_expiry_ms), ("starcite-api", 86_400_000));
    let short = [("STARCITE_AUTH_JWKS_HARD_EXPIRY_MS", "5")];
    refuses_with(&[&jwt[..], &short].concat(), &["STARCITE_AUTH_JWKS_HARD_EXPIRY_MS is 5"]);
    refuses_with(
        &[&jwt[..3], &[("STARCITE_AUTH_JWKS_URL", "issuer.example")]].concat(),
        &["STARCITE_AUTH_JWKS_URL must begin with http:// or https://"],
    );
    let unset =
        ServeConfig::read(&Environment::new(), None).expect_err("it must be given").to_string();
    assert!(unset.starts_with("STARCITE_AUTH_MODE is not set"), "{unset}");
    refuses(&[(name, "off")], "invalid value for STARCITE_AUTH_MODE: \"off\" (one of none, jwt)");
}

#[test]
fn tokens_are_signed_with_a_good_secret_alone() {
    let secret = |text: &'static str| [("SECRET_KEY_BASE", text)];
    let good = secret("0123456789abcdef0123456789abcdef");
    let own = reads(&good).own_tokens.expect("32 bytes are enough");
    assert_eq!((own.ttl_seconds, own.ttl_seconds_max), (600, 900));
    assert_eq!((warnings(&good), reads(&[]).own_tokens), (Vec::new(), None));
    for bad in ["0123456789abcdef0123456789abcde", "integration-tests-integration-tests"] {
        assert_eq!(reads(&secret(bad)).own_tokens, None, "{bad}");
        let warnings = warnings(&secret(bad));
        assert!(warnings.iter().any(|line| line.contains("/v1/auth/issue is off")), "{warnings:?}");
        assert!(!warnings.concat().contains(bad), "a secret is not shown");
    }
    let (usual, most) = (
        "STARCITE_AUTH_PRINCIPAL_TOKEN_DEFAULT_TTL_SECONDS",
        "STARCITE_AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS",
    );
    let short = reads(&[good[0], (most, "60")]).own_tokens.expect("as before");
    assert_eq!((short.ttl_seconds, short.ttl_seconds_max), (60, 60));
    refuses_with(&[(usual, "61"), (most, "60")], &[usual, "is 61, more than the 60 of", most]);
}

#[test]
fn ports() {
    let config = reads(&[("PORT", "80"), ("STARCITE_BIND", "::1"), ("STARCITE_OPS_PORT", "81")]);
    assert_eq!(config.listen.to_string(), "[::1]:80");
    assert_eq!(config.ops_listen.map(|at| at.to_string()).as_deref(), Some("[::1]:81"));
    let ops = |variables: &[(&str, &str)]| reads(variables).ops_listen.map(|at| at.port());
    assert_eq!(ops(&[("STARCITE_PPROF_PORT", "90")]), Some(90));
    assert_eq!(ops(&[("STARCITE_PPROF_PORT", "90"), ("STARCITE_OPS_PORT", "91")]), Some(91));
    refuses(&[("STARCITE_OPS_PORT", "4000")], "STARCITE_OPS_PORT and PORT are both 4000");
    refuses(
        &[("STARCITE_OPS_PORT", "70000")],
        "STARCITE_OPS_PORT must be at most 65535, not 70000",
    );
    refuses(
        &[("STARCITE_BIND", "here")],
        "invalid address for STARCITE_BIND: \"here\" (an IPv4 or IPv6 address)",
    );
    assert_eq!(reads(&[("STARCITE_BIND", "")]).listen.to_string(), "0.0.0.0:4000");
}

#[test]
fn one_data_directory_under_two_names() {
    let dir = |variables: &[(&str, &str)]| reads(variables).data_dir;
    assert_eq!(dir(&[("STARCITE_RAFT_DATA_DIR", "/data")]), Path::new("/data"));
    assert_eq!(dir(&[("STARCITE_DATA_DIR", "/data")]), Path::new("/data"));
    assert_eq!(
        dir(&[("STARCITE_DATA_DIR", "/data"), ("STARCITE_RAFT_DATA_DIR", "/data")]),
        Path::new("/data")
    );
    assert_eq!(dir(&[("STARCITE_DATA_DIR", "")]), Path::new("/var/lib/starcite"));
    refuses_with(
        &[("STARCITE_DATA_DIR", "/a"), ("STARCITE_RAFT_DATA_DIR", "/b")],
        &["STARCITE_DATA_DIR is \"/a\"", "STARCITE_RAFT_DATA_DIR is \"/b\""],
    );
}

#[test]
fn shards_and_groups() {
    let config = reads(&[("STARCITE_NUM_GROUPS", "8"), ("STARCITE_SHARDS", "8")]);
    assert_eq!((config.groups, config.shards), (Some(8), Some(8)));
    refuses_with(&[("STARCITE_NUM_GROUPS", "8"), ("STARCITE_SHARDS", "9")], &["9", "8 groups"]);
    assert_eq!(reads(&[("STARCITE_CORES", "4")]).cores, Some(4));
}

#[test]
fn warns_of_what_has_no_effect_without_telling_values() {
    let secret = "hunter2";
    let found = warnings(&[("STARCITE_RA_WAL_DATA_DIR", secret), ("DATABASE_URL", secret)]);
    assert_eq!(
        found,
        [
            "STARCITE_RA_WAL_DATA_DIR has no effect: All data is in `STARCITE_DATA_DIR`.",
            "DATABASE_URL has no effect: the archive is none."
        ]
    );
    assert!(warnings(&[("STARCITE_S3_PREFIX", "")]).is_empty(), "empty is unset");
    assert!(warnings(&[("PATH", "/bin"), ("PORT", "80")]).is_empty());
}

/// Every variable of the contract is known, in this server's epochs.
#[test]
fn inert_variables_are_taken() {
    for row in WITHOUT_EFFECT {
        let variable = row.variable;
        let value = match variable.kind {
            config::Kind::Boolean => "true",
            config::Kind::Fraction => "0.5",
            config::Kind::Word(words) => words[0],
            config::Kind::Integer
            | config::Kind::IntegerOrZero
            | config::Kind::Size
            | config::Kind::Text
            | config::Kind::Secret => "1",
        };
        let set = [(variable.name, value)];
        let found = (warnings(&set).len(), config::harmless(&environment(&set)).len());
        let expected = if row.notice == Notice::Warn { (1, 0) } else { (0, 1) };
        assert_eq!(found, expected, "{}", variable.name);
    }
}

#[test]
fn the_scrub_takes_a_duration_or_is_off() {
    let seconds = |variables| reads(variables).scrub_interval.map(|interval| interval.as_secs());
    assert_eq!(seconds(&[]), Some(604_800));
    assert_eq!(seconds(&[("STARCITE_SCRUB_INTERVAL", "12h")]), Some(43_200));
    assert_eq!(seconds(&[("STARCITE_SCRUB_INTERVAL", "off")]), None);
    refuses(
        &[("STARCITE_SCRUB_INTERVAL", "0s")],
        "STARCITE_SCRUB_INTERVAL must be a duration of at least a second, such as 7days, or off: \"0s\"",
    );
}
