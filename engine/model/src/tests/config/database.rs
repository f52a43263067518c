//! Connection strings that PostgreSQL's own clients take, and what is said of others.

use crate::config::{
    Authorities, ChannelBinding, Database, DatabaseServer, TlsDefaults, TlsMode, TlsVersions,
    WantedServer,
};

fn read(text: &str) -> Database {
    match Database::parse(text, TlsDefaults::default()) {
        Ok((database, others)) if others.is_empty() => database,
        other => panic!("{text}: {other:?}"),
    }
}

/// As `user:password@host:port/database`, with commas between hosts.
fn place(text: &str) -> String {
    let Database { servers, user, password, name, .. } = read(text);
    let one = |server: &DatabaseServer| format!("{}:{}", server.host, server.port);
    let servers: Vec<String> = servers.iter().map(one).collect();
    let password = password.map(|password| String::from_utf8_lossy(password.expose()).into_owned());
    let text = |part: Option<Box<str>>| part.unwrap_or_default();
    let (user, name) = (text(user), text(name));
    format!("{user}:{}@{}/{name}", password.unwrap_or_default(), servers.join(","))
}

#[test]
fn where_the_database_is() {
    for (text, expected) in [
        ("postgres://me:pw@db/x", "me:pw@db:5432/x"),
        ("ecto://me:pw@db:6543/x?pool_size=", "me:pw@db:6543/x"),
        ("postgresql://me@[::1]:7/x", "me:@::1:7/x"),
        // In a password, many write characters as they are.
        ("postgres://me:a%2Fb%25%zz@db/x", "me:a/b%%zz@db:5432/x"),
        ("postgres://me:a/b@db/x", "me:a/b@db:5432/x"),
        ("postgres://me:a?b=c#d@db/x", "me:a?b=c#d@db:5432/x"),
        // Sockets.
        ("postgresql:///x", ":@/var/run/postgresql:5432/x"),
        ("postgresql:///x?host=/run/a&user=me&port=7", "me:@/run/a:7/x"),
        ("postgresql://me@%2Frun%2Fa:7/x", "me:@/run/a:7/x"),
        ("postgresql://db/x?host=/run/a", ":@/run/a:5432/x"),
        // Several hosts.
        ("postgres://me@a:1,b,c:3/x", "me:@a:1,b:5432,c:3/x"),
        ("postgres://me@/x?host=a,b&port=7", "me:@a:7,b:7/x"),
        ("postgres://me@/x?hostaddr=10.0.0.1,::1", "me:@10.0.0.1:5432,::1:5432/x"),
        // Words and values.
        (r"host=/run/a dbname = 'a \'b' user=me password=x\ y", r"me:x y@/run/a:5432/a 'b"),
        ("host=a,b port=1,2", ":@a:1,b:2/"),
    ] {
        // An empty value is none.
        let text = text.replace("pool_size=", "connect_timeout=");
        assert_eq!(place(&text), expected, "{text}");
    }
}

#[test]
fn how_it_is_spoken_to() {
    let with = |options: &str| read(&format!("postgres://me@db/x?{options}"));
    let tls = |options: &str| {
        let tls = with(options).tls;
        (tls.mode, tls.authorities)
    };
    let file = || Authorities::File("ca.pem".into());
    assert_eq!(tls(""), (TlsMode::Prefer, Authorities::System));
    for verifying in ["ssl=true", "ssl=1", "ssl=verify-full", "sslmode=require&sslaccept=strict"] {
        assert_eq!(tls(verifying), (TlsMode::VerifyFull, Authorities::System), "{verifying}");
    }
    for trusting in ["ssl=true&sslmode=require", "sslmode=require&ssl=true", "requiressl=1"] {
        assert_eq!(tls(trusting).0, TlsMode::Require, "{trusting}");
    }
    assert_eq!(tls("ssl=true&sslrootcert=ca.pem"), (TlsMode::VerifyFull, file()));
    assert_eq!(tls("sslmode=require&sslrootcert=ca.pem"), (TlsMode::VerifyCa, file()));
    assert_eq!(tls("sslmode=verify-full&sslrootcert=ca.pem"), (TlsMode::VerifyFull, file()));
    assert_eq!(tls("sslrootcert=system"), (TlsMode::VerifyFull, Authorities::System));
    assert_eq!(with("ssl_min_protocol_version=TLSv1.3").tls.versions, TlsVersions::Tls13);
    assert_eq!(with("ssl_min_protocol_version=TLSv1").tls.versions, TlsVersions::Both);
    assert!(!with("sslsni=0").tls.tells_name && with("sslsni=1").tls.tells_name);
    assert_eq!(with("channel_binding=require").channel_binding, ChannelBinding::Require);
    assert_eq!(with("target_session_attrs=primary").wanted, WantedServer::Primary);
    assert_eq!(with("keepalives=0").keepalive, None);
    assert_eq!(with("keepalives_count=5").keepalive.map(|it| it.probes), Some(5));
    assert_eq!(&*with("fallback_application_name=a&application_name=b").application_name, "b");
    assert_eq!(&*with("fallback_application_name=a").application_name, "a");
    assert_eq!(with("options=endpoint%3Dx").options.as_deref(), Some("endpoint=x"));
    for harmless in ["gssencmode=disable", "client_encoding=UTF8", "sslcompression=0", "service="] {
        assert_eq!(with(harmless), with(""), "{harmless}");
    }
}

#[test]
fn options_of_other_programs_are_reported() {
    let text = "postgres://me@db/x?schema=public&pgbouncer=true&connection_limit=5&sslmode=require";
    let (database, others) = Database::parse(text, TlsDefaults::default()).unwrap();
    assert_eq!(others, ["schema", "pgbouncer", "connection_limit"]);
    assert_eq!(database.tls.mode, TlsMode::Require);
}

#[test]
fn what_is_wrong_is_named_and_no_password_is() {
    let url = |options: &str| format!("postgres://me:hunter2@db/x?{options}");
    for (text, named) in [
        (url("sslmod=require"), "option sslmod is unknown"),
        (url("sslcrl=a"), "option sslcrl is not supported"),
        (url("sslmode=on"), "sslmode must be one of disable, allow, prefer, require"),
        (url("sslmode=require&sslrootcert=system"), "sslmode must be verify-full"),
        (url("schema=app"), "options=-csearch_path%3D"),
        (url("sslidentity=me.p12"), "sslcert and sslkey"),
        (url("ssl=yes"), "ssl must be one of true"),
        (url("sslcert=me.crt"), "sslkey"),
        (url("connect_timeout=10s"), "connect_timeout must be a whole number, not \"10s\""),
        (url("ssl_max_protocol_version=TLSv1.1"), "ssl_max_protocol_version"),
        (url("gssencmode=require"), "gssencmode"),
        (url("hostaddr=db"), "hostaddr"),
        (url("host=a,b,c&port=1,2"), "ports"),
        (url("port=99999"), "port"),
        ("hunter2".to_owned(), "postgres://USER:PASSWORD@HOST"),
        ("mysql://me:hunter2@db/x".to_owned(), "postgres://USER:PASSWORD@HOST"),
        ("postgres://me:x@hunter2@db/x".to_owned(), "%40"),
        ("postgres://me:1/hunter2?x@db/x".to_owned(), "%3F"),
        ("postgres://me:1/x?hunter2=1@db/x".to_owned(), "%3F"),
        ("postgres://me:hunter2/x?y@db/x".to_owned(), "%2F"),
        ("password='hunter2".to_owned(), "quote"),
    ] {
        let said = Database::parse(&text, TlsDefaults::default()).unwrap_err();
        assert!(said.contains(named) && !said.contains("hunter2"), "{text}: {said}");
    }
}
