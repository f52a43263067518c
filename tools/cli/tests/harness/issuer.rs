//! A token issuer that publishes its keys. The private keys are next to this file and are used for
//! nothing else.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{KeyPair, RSA_PKCS1_SHA256, RsaKeyPair, RsaPublicKeyComponents};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::harness::cluster::Cluster;

pub(crate) const NAME: &str = "https://issuer.example";
pub(crate) const AUDIENCE: &str = "starcite-api";

/// How the issuer responds.
#[derive(Debug, Clone)]
pub(crate) enum Serve {
    /// With this document.
    Document(String),
    /// With nothing, after this time.
    Silence(Duration),
    /// With an error.
    Failure,
}

/// An issuer with two keys, which publishes the first one at the beginning.
pub(crate) struct Issuer {
    /// Its address, without the path.
    pub(crate) url: String,
    serve: Arc<Mutex<Serve>>,
    fetches: Arc<AtomicU64>,
    keys: [RsaKeyPair; 2],
}

/// Reads a request and sends the current response.
fn answer(mut stream: impl Read + Write, serve: Serve) {
    let _ = stream.read(&mut [0; 4096]);
    let (status, body) = match serve {
        Serve::Document(document) => ("200 OK", document),
        Serve::Failure => ("500 Internal Server Error", String::new()),
        Serve::Silence(time) => return thread::sleep(time),
    };
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}");
    let _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes());
}

impl Issuer {
    pub(crate) fn start() -> Issuer {
        Issuer::start_with(None)
    }

    /// An issuer that uses TLS with this certificate and key.
    pub(crate) fn with_certificate([certificate, key, _]: &[PathBuf; 3]) -> Issuer {
        let certificate = CertificateDer::from_pem_file(certificate).expect("it was written");
        let key = PrivateKeyDer::from_pem_file(key).expect("it was written");
        let config = ServerConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()
            .expect("the provider knows the usual versions")
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key);
        Issuer::start_with(Some(Arc::new(config.expect("the key is the certificate's"))))
    }

    fn start_with(tls: Option<Arc<ServerConfig>>) -> Issuer {
        let files: [&[u8]; 2] =
            [include_bytes!("issuer/key-1.der"), include_bytes!("issuer/key-2.der")];
        let keys = files.map(|file| RsaKeyPair::from_pkcs8(file).expect("a key of openssl"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let serve = Arc::new(Mutex::new(Serve::Failure));
        let fetches = Arc::new(AtomicU64::new(0));
        let scheme = if tls.is_some() { "https" } else { "http" };
        let (serving, counted) = (Arc::clone(&serve), Arc::clone(&fetches));
        thread::spawn(move || {
            for stream in listener.incoming() {
                let Ok(stream) = stream else { continue };
                counted.fetch_add(1, Ordering::Relaxed);
                let now = serving.lock().unwrap_or_else(PoisonError::into_inner).clone();
                match &tls {
                    None => answer(stream, now),
                    Some(tls) => {
                        let connection = ServerConnection::new(Arc::clone(tls));
                        let connection = connection.expect("the settings are of one piece");
                        answer(StreamOwned::new(connection, stream), now);
                    }
                }
            }
        });
        let url = format!("{scheme}://{address}");
        let issuer = Issuer { url, serve, fetches, keys };
        issuer.serve(Serve::Document(issuer.document(&[0])));
        issuer
    }

    pub(crate) fn serve(&self, serve: Serve) {
        *self.serve.lock().unwrap_or_else(PoisonError::into_inner) = serve;
    }

    /// How often the keys were fetched.
    pub(crate) fn fetches(&self) -> u64 {
        self.fetches.load(Ordering::Relaxed)
    }

    /// A set of some of the keys, named `key-0` and `key-1`.
    pub(crate) fn document(&self, keys: &[usize]) -> String {
        let key = |number: &usize| {
            let public = RsaPublicKeyComponents::<Vec<u8>>::from(self.keys[*number].public_key());
            json!({
                "kty": "RSA", "use": "sig", "alg": "RS256", "kid": format!("key-{number}"),
                "n": URL_SAFE_NO_PAD.encode(public.n), "e": URL_SAFE_NO_PAD.encode(public.e),
            })
        };
        json!({"keys": keys.iter().map(key).collect::<Vec<Value>>()}).to_string()
    }

    /// Three nodes that accept its tokens.
    pub(crate) fn cluster(&self) -> Cluster {
        let environment = self.environment();
        let all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
        let mut cluster = Cluster::stopped(3);
        cluster.nodes.iter_mut().for_each(|node| node.add_environment(&all));
        cluster.started()
    }

    /// The settings of a server that trusts this issuer.
    pub(crate) fn environment(&self) -> [(&'static str, String); 4] {
        [
            ("STARCITE_AUTH_MODE", "jwt".to_owned()),
            ("STARCITE_AUTH_JWT_ISSUER", NAME.to_owned()),
            ("STARCITE_AUTH_JWT_AUDIENCE", AUDIENCE.to_owned()),
            ("STARCITE_AUTH_JWKS_URL", format!("{}/jwks.json", self.url)),
        ]
    }

    /// The claims of a tenant's service with all permissions, overridden by `other`; null removes a
    /// claim.
    pub(crate) fn claims(tenant: &str, other: &Value) -> Value {
        let mut claims = json!({
            "iss": NAME, "aud": AUDIENCE, "exp": now() + 600, "tenant_id": tenant, "sub": "svc:api",
            "scopes": ["session:create", "session:read", "session:append"],
        });
        let all = claims.as_object_mut().expect("it is one");
        for (name, value) in other.as_object().expect("claims are an object") {
            all.insert(name.clone(), value.clone());
            if value.is_null() {
                all.remove(name);
            }
        }
        claims
    }

    /// A token signed with the first key.
    pub(crate) fn token(&self, tenant: &str, other: &Value) -> String {
        let header = json!({"alg": "RS256", "kid": "key-0"});
        self.sign(0, &header, &Issuer::claims(tenant, other))
    }

    /// A token with this header and these claims.
    pub(crate) fn sign(&self, key: usize, header: &Value, claims: &Value) -> String {
        self.sign_text(key, &header.to_string(), &claims.to_string())
    }

    /// The same for texts, which need not be JSON.
    pub(crate) fn sign_text(&self, key: usize, header: &str, claims: &str) -> String {
        let encode = |text: &str| URL_SAFE_NO_PAD.encode(text);
        let signed = format!("{}.{}", encode(header), encode(claims));
        let mut signature = vec![0; self.keys[key].public_modulus_len()];
        let random = SystemRandom::new();
        self.keys[key]
            .sign(&RSA_PKCS1_SHA256, &random, signed.as_bytes(), &mut signature)
            .expect("the signature has its length");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// The public modulus, which an attacker may use as a shared secret.
    pub(crate) fn modulus(&self) -> Vec<u8> {
        RsaPublicKeyComponents::<Vec<u8>>::from(self.keys[0].public_key()).n
    }
}

/// Seconds since 1970.
pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("it is later").as_secs()
}
