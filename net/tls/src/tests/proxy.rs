//! Tests which proxy a URL gets.

use crate::proxy::select;

/// The proxy for a server with these variables, or the error.
fn chosen(url: &str, variables: &[(&str, &str)]) -> String {
    let variable = |name: &str| {
        let found = variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    match select(url, variable) {
        Ok(Some(proxy)) => format!("{}:{}", proxy.host(), proxy.port()),
        Ok(None) => "none".to_owned(),
        Err(why) => why,
    }
}

#[test]
fn variables_are_read_as_curl_reads_them() {
    let all = [("http_proxy", "http://p:1"), ("https_proxy", "q:2"), ("all_proxy", "r:3")];
    for (url, variables, wanted) in [
        ("http://a.example", &all[..], "p:1"),
        ("https://a.example", &all, "q:2"),
        ("https://a.example", &all[2..], "r:3"),
        ("http://a.example", &[("http_proxy", ""), ("ALL_PROXY", "http://u:w@r:3/")], "r:3"),
        ("http://a.example", &[("HTTP_PROXY", "p:1")], "none"),
        ("https://a.example", &[("HTTPS_PROXY", "http://p")], "p:1080"),
        ("https://a.example/keys", &[("HTTPS_PROXY", "https://p")], "p:443"),
        ("http://a.example", &[], "none"),
        ("http://localhost", &all, "none"),
        ("http://x.localhost", &all, "none"),
        ("http://127.1.2.3", &all, "none"),
        ("https://[::1]", &all, "none"),
    ] {
        assert_eq!(chosen(url, variables), wanted, "{url} {variables:?}");
    }
    let refused = chosen("http://a.example", &[("all_proxy", "socks5://s:1")]);
    assert!(refused.contains("all_proxy names a SOCKS5 proxy"), "{refused}");
    let refused = chosen("http://a.example", &[("http_proxy", "http://")]);
    assert!(refused.contains("http_proxy must have the form"), "{refused}");
}

#[test]
fn a_proxy_tunnels_with_its_credentials() {
    let variable = |name: &str| (name == "http_proxy").then(|| "user:p%40ss@p:3128".to_owned());
    let proxy = select("http://a.example", variable).unwrap().expect("there is a proxy");
    assert!(proxy.force_tunnel());
    assert_eq!((proxy.username(), proxy.password()), (Some("user"), Some("p@ss")));
}

#[test]
fn no_proxy_names_domains_addresses_and_networks() {
    for (host, list, is_direct) in [
        ("a.example", "example", true),
        ("a.example", ".Example", true),
        ("a.example", "b, a.example.", true),
        ("example", ".example", true),
        ("badexample", "example", false),
        ("a.example", "*", true),
        ("a.example", "b,*", true),
        ("a.example", "*.example", true),
        ("a.example", "a.*", true),
        ("a.example", "a.", false),
        ("a.example", "b c", false),
        ("a.example", "b,,.", false),
        ("10.1.2.3:8443", "10.", true),
        ("10.1.2.3", "10.1.*", true),
        ("100.1.2.3", "10.", false),
        ("10.1.2.34", "10.1.2.3", false),
        ("10.1.2.3", "10.0.0.0/8", true),
        ("11.1.2.3", "10.0.0.0/8", false),
        ("10.1.2.3", "10.1.2.3", true),
        ("10.1.2.4", "10.1.2.3", false),
        ("10.1.2.4", "0.0.0.0/0", true),
        ("[fd00::1]", "fd00::/8", true),
        ("[fe00::1]", "fd00::/8,10.0.0.0/8", false),
    ] {
        for name in ["no_proxy", "NO_PROXY"] {
            let found = chosen(&format!("http://{host}"), &[("http_proxy", "p:1"), (name, list)]);
            assert_eq!(found == "none", is_direct, "{host} {list}: {found}");
        }
    }
}
