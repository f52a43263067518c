//! Compares connection strings with `psql`: the archive connects where `psql` does, and nowhere
//! else.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use archive::Browser;
use model::config::ArchiveSettings;
use services::{Postgres, TempDir};

/// Connects with a connection string, and runs a query that needs no table.
fn connects(url: &str) -> Result<(), String> {
    connects_with(url, &[])
}

fn connects_with(url: &str, more: &[(&str, &str)]) -> Result<(), String> {
    let environment = [("STARCITE_ARCHIVE_ADAPTER", "postgres"), ("DATABASE_URL", url)];
    let environment = [&environment, more].concat();
    let environment: BTreeMap<String, String> =
        environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let settings = ArchiveSettings::read(&environment).map_err(|problem| problem.to_string())?;
    let browser = Browser::new(&settings).map_err(|error| error.to_string())?;
    browser.id().map(drop).map_err(|error| error.to_string())
}

/// Tries connection strings. `*` stands for user, password and server; each has its expected
/// result.
fn compare(server: &Postgres, cases: &[(bool, &str)]) {
    let login = server.login();
    for (is_right, url) in cases {
        let url = url.replace('*', &login);
        let outcome = connects(&url);
        assert_eq!(outcome.is_ok(), *is_right, "{url}: {outcome:?}");
        assert_eq!(server.takes(&url), *is_right, "psql, {url}");
    }
}

/// Certificates created with `openssl` as in PostgreSQL's manual.
struct Certificates(TempDir);

impl Certificates {
    fn openssl(&self, words: &str) {
        let mut openssl = Command::new("openssl");
        let done = openssl.args(words.split(' ')).current_dir(self.0.path()).output().unwrap();
        assert!(done.status.success(), "{words}: {}", String::from_utf8_lossy(&done.stderr));
    }

    fn request(&self, name: &str, host: &str, key: &str) {
        self.openssl(&format!(
            "req -new -nodes -newkey {key} -subj /CN={host} -keyout {name}.key -out {name}.csr"
        ));
    }

    /// Signs a request without any extension: the certificate is of version 1.
    fn sign(&self, name: &str, by: &str) {
        self.openssl(&format!("x509 -req -in {name}.csr -days 9 {by} -out {name}.crt"));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }
}

const EC: &str = "ec -pkeyopt ec_paramgen_curve:prime256v1";
const RSA: &str = "rsa:2048";

#[test]
#[ignore = "needs PostgreSQL"]
fn as_psql_does() {
    let server = Postgres::start();
    let (port, sockets) = (server.port(), server.directory().display().to_string());
    let coded = sockets.replace('/', "%2F");
    let closed = services::free_port();
    let password = "password=a-secret-for-tests";
    compare(
        &server,
        &[
            (true, "postgres://*/postgres"),
            (false, "postgres://*/postgres?sslmode=require"),
            // Unix sockets, without encryption.
            (true, &format!("postgresql://postgres:a-secret-for-tests@{coded}:{port}/postgres")),
            (
                true,
                &format!(
                    "postgresql:///postgres?host={sockets}&port={port}&user=postgres&{password}"
                ),
            ),
            (true, &format!("host={sockets} port={port} user=postgres {password} sslmode=require")),
            // Selects the first server with the requested role.
            (
                true,
                &format!(
                    "postgres://postgres:a-secret-for-tests@127.0.0.1:{closed},127.0.0.1:{port}"
                ),
            ),
            (true, "postgres://*/postgres?target_session_attrs=primary"),
            (true, "postgres://*/postgres?target_session_attrs=prefer-standby"),
            (false, "postgres://*/postgres?target_session_attrs=read-only"),
            (true, "postgres://*/postgres?options=-c%20search_path%3Dpublic&application_name=a"),
            (false, "postgres://*/postgres?sslmod=require"),
        ],
    );

    let made = Certificates(TempDir::in_memory());
    made.request("old", "localhost", RSA);
    made.sign("old", "-signkey old.key");
    made.openssl(&format!(
        "req -new -x509 -days 9 -nodes -newkey {EC} -subj /CN=localhost -keyout own.key -out own.crt"
    ));
    made.openssl(&format!(
        "req -new -x509 -days 9 -nodes -newkey {EC} -subj /CN=root -keyout root.key -out root.crt"
    ));
    made.request("middle", "middle", EC);
    std::fs::write(made.path("ca"), "basicConstraints=critical,CA:true\n").unwrap();
    made.sign("middle", "-CA root.crt -CAkey root.key -CAcreateserial -extfile ca");
    made.request("leaf", "localhost", EC);
    made.sign("leaf", "-CA middle.crt -CAkey middle.key -CAcreateserial");
    made.request("me", "certified", EC);
    made.sign("me", "-CA root.crt -CAkey root.key -CAcreateserial");
    let chain = made.read("leaf.crt") + &made.read("middle.crt");

    server.query(
        "postgres",
        "create role certified login; create role plain login; create role secure login",
    );
    server.allow(
        "hostssl all certified all cert\nhostssl all secure all trust\nhostnossl all secure all reject\n\
         hostnossl all plain all trust\nhostssl all plain all reject",
    );
    server.set("ssl_ca_file", &server.file("root.crt", &made.read("root.crt")));
    let root = |name: &str| format!("sslrootcert={}", made.path(name).display());
    for (name, certificate, authority) in [
        ("old", made.read("old.crt"), "old.crt"),
        ("own", made.read("own.crt"), "own.crt"),
        ("leaf", chain, "root.crt"),
    ] {
        let key = server.file(&format!("{name}.key"), &made.read(&format!("{name}.key")));
        server.set("ssl_key_file", &key);
        server.set("ssl_cert_file", &server.file(&format!("{name}.crt"), &certificate));
        server.set("ssl", "on");
        let by_name = format!("postgres://postgres:a-secret-for-tests@localhost:{port}/postgres");
        let (right, wrong) = (root(authority), root("me.crt"));
        println!("{name}");
        compare(
            &server,
            &[
                (true, "postgres://*/postgres"),
                (true, "postgres://*/postgres?sslmode=require&channel_binding=require"),
                (false, "postgres://*/postgres?sslmode=disable&channel_binding=require"),
                (true, &format!("postgres://*/postgres?sslmode=verify-ca&{right}")),
                (false, &format!("postgres://*/postgres?sslmode=verify-ca&{wrong}")),
                (false, &format!("postgres://*/postgres?sslmode=require&{wrong}")),
                (true, &format!("{by_name}?sslmode=verify-full&{right}")),
                // The certificate has a name, not an address.
                (false, &format!("postgres://*/postgres?sslmode=verify-full&{right}")),
                (true, &format!("{by_name}?sslmode=require&ssl_max_protocol_version=TLSv1.2")),
            ],
        );
        // `psql` reads `ssl=true` as `require`, and its older versions do not know `system`.
        let (mode, file) = (("PGSSLMODE", "verify-full"), made.path(authority));
        let root_file = ("PGSSLROOTCERT", file.to_str().unwrap());
        assert_eq!(connects_with(&by_name, &[mode, root_file]), Ok(()));
        assert_eq!(connects(&format!("{by_name}?ssl=true&{right}")), Ok(()));
        let unverified =
            [("sslrootcert=system", &[][..]), ("ssl=true", &[]), ("application_name=a", &[mode])];
        // A command retries a failed connection for some time.
        std::thread::scope(|scope| {
            for (query, environment) in unverified {
                let url = format!("{by_name}?{query}");
                scope.spawn(move || {
                    let said = connects_with(&url, environment).unwrap_err();
                    let is_unknown = said.contains("UnknownIssuer") || said.contains("authorities");
                    assert!(is_unknown, "{url}: {said}");
                });
            }
        });
    }
    let at = format!("127.0.0.1:{port}/postgres");
    let certified = format!(
        "sslcert={}&sslkey={}",
        made.path("me.crt").display(),
        made.path("me.key").display()
    );
    compare(
        &server,
        &[
            (true, &format!("postgres://certified@{at}?{certified}")),
            (false, &format!("postgres://certified@{at}")),
            (true, &format!("postgres://plain@{at}")),
            (false, &format!("postgres://plain@{at}?sslmode=require")),
            (true, &format!("postgres://secure@{at}?sslmode=allow")),
            (false, &format!("postgres://secure@{at}?sslmode=disable")),
        ],
    );
    for word in ["me.key", "me.crt"] {
        let missing = certified.replace(word, "nowhere");
        let said = connects(&format!("postgres://certified@{at}?{missing}")).unwrap_err();
        assert!(said.contains("DATABASE_URL") && said.contains("nowhere"), "{said}");
    }
}
