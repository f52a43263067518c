use crate::client::remote::proxy;

/// The proxy for a server with these variables, or the error.
fn chosen(url: &str, variables: &[(&str, &str)]) -> String {
    let (scheme, host) = url.split_once("://").expect("a URL");
    let variable = |name: &str| {
        let found = variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    match proxy(scheme == "https", host, variable) {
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
fn no_proxy_names_domains_addresses_and_networks() {
    for (host, list, is_direct) in [
        ("a.example", "example", true),
        ("a.example", ".Example", true),
        ("a.example", "b, a.example.", true),
        ("example", ".example", true),
        ("badexample", "example", false),
        ("a.example", "*", true),
        ("a.example", "b c", false),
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
