//! The server selects the proxy for the issuer's keys by the rule of the commands.

use serde_json::json;

use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::tokens::{list_status, start};
use crate::harness::wait::until;

#[test]
fn an_issuer_in_no_proxy_is_reached_directly() {
    let (issuer, proxy) = (Issuer::start(), Issuer::start());
    let server = start(&issuer, &[("http_proxy", &proxy.url), ("NO_PROXY", "127.0.0.0/8")]);
    assert_eq!(list_status(&server, &issuer.token("acme", &json!({}))), 200);
    assert_eq!(proxy.fetches(), 0);
}

#[test]
fn the_log_names_a_proxy_that_is_not_supported() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let mut server = Server::unstarted();
    server.set_environment(&environment.each_ref().map(|(name, value)| (*name, value.as_str())));
    server.replace_environment("STARCITE_AUTH_JWKS_URL", "https://issuer.invalid/jwks.json");
    server.add_environment(&[("all_proxy", &issuer.url.replace("http", "socks5"))]);
    server.spawn();
    until("the log says why", || server.log().contains("all_proxy names a SOCKS5 proxy"));
}
