//! How the tests reach nodes that require TLS and tokens.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::{io, thread};

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use crate::harness::http::{Request, Response};
use crate::harness::issuer::{Issuer, now};
use crate::harness::session::Api;
use crate::harness::tokens::with;

/// The second tenant has the chats with its name in their id.
pub(super) const TENANTS: [&str; 2] = ["acme", "doomed"];

/// A service's token for each tenant.
#[derive(Debug, Clone)]
pub(super) struct Tokens([String; 2]);

impl Tokens {
    pub(super) fn new(issuer: &Issuer) -> Tokens {
        let scopes = ["session:create", "session:read", "session:append", "session:delete"];
        Tokens(TENANTS.map(|it| issuer.token(it, &json!({"scopes": scopes, "exp": now() + 3_000}))))
    }

    /// The token for a text that names a chat or a tenant.
    pub(super) fn of(&self, text: &str) -> &str {
        &self.0[usize::from(text.contains(TENANTS[1]))]
    }
}

/// Sends each request with the token of its chat.
#[derive(Debug)]
pub(super) struct TenantsApi(pub(super) Api, pub(super) Tokens);

impl TenantsApi {
    pub(super) fn call(&self, request: &Request) -> Response {
        self.0.call(&self.signed(request))
    }

    pub(super) fn try_call(&self, request: &Request) -> io::Result<Response> {
        self.0.try_call(&self.signed(request))
    }

    fn signed(&self, request: &Request) -> Request {
        with(self.1.of(&String::from_utf8_lossy(&request.bytes())), request.clone())
    }
}

/// Returns a port whose plain connections reach a node through TLS.
pub(super) fn tunnel(node: SocketAddr, authority: &Path) -> u16 {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority).expect("a file")).expect("a certificate");
    let provider = tls::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider knows the usual versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let runtime = runtime.expect("a runtime can be created");
    let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a port");
    let port = listener.local_addr().expect("it is bound").port();
    let accept = async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, node, connector.clone()));
        }
    };
    thread::spawn(move || runtime.block_on(accept));
    port
}

async fn forward(mut client: TcpStream, node: SocketAddr, tls: TlsConnector) -> io::Result<()> {
    let server = TcpStream::connect(node).await?;
    server.set_nodelay(true).and(client.set_nodelay(true))?;
    let mut server = tls.connect(node.ip().into(), server).await?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
}
