use super::*;

fn guard(allow: &str) -> Guard {
    Guard(Arc::new(WebhookAllow::parse(allow).expect("it is valid")))
}

#[test]
fn urls_are_refused_that_lead_nowhere_good() {
    let guard = guard("");
    for url in [
        "",
        "worker.example/hook",
        "ftp://worker.example/hook",
        "http://worker.example/hook",
        "https://",
        "https://a:b@worker.example/",
        "https://localhost/",
        "http://localhost:3000/",
        "https://127.0.0.1/",
        "http://127.0.0.1:3000/",
        "https://127.1/",
        "https://0x7f000001/",
        "https://2130706433/",
        "http://10.0.0.1/hook",
        "https://10.0.0.1/hook",
        "https://[::1]/",
        "https://[::ffff:10.0.0.1]/",
        "https://169.254.169.254/latest/meta-data",
    ] {
        assert!(guard.check(url).is_err(), "{url}");
    }
    for url in ["https://worker.example/hook", "https://1.1.1.1:8443/", "https://[2606:4700::1]/"] {
        assert_eq!(guard.check(url), Ok(()), "{url}");
    }
}

#[test]
fn what_operators_name_may_be_called() {
    let guard = guard("127.0.0.1, 10.1.0.0/16, Worker.internal");
    for url in [
        "http://127.0.0.1:3000/",
        "http://localhost:3000/",
        "http://[::ffff:127.0.0.1]/",
        "https://10.1.2.3/",
        "http://worker.internal/",
    ] {
        assert_eq!(guard.check(url), Ok(()), "{url}");
    }
    for url in ["http://127.0.0.2/", "https://10.2.0.1/", "http://other.internal/"] {
        assert!(guard.check(url).is_err(), "{url}");
    }
}

#[test]
fn an_address_is_checked_for_each_call() {
    let (strict, open) = (guard(""), guard("127.0.0.1,worker.internal"));
    let admits = |guard: &Guard, url: &str, address: &str| {
        guard.admits(&url.parse().expect("a URL"), address.parse().expect("an address"))
    };
    for address in
        ["127.0.0.1:443", "10.0.0.1:443", "[::ffff:169.254.169.254]:443", "[fd00::1]:443"]
    {
        assert!(!admits(&strict, "https://worker.example/", address), "{address}");
    }
    assert!(admits(&open, "http://worker.example/", "127.0.0.1:80"));
    assert!(admits(&open, "http://worker.internal/", "10.0.0.1:80"));
    assert!(!admits(&open, "https://worker.example/", "10.0.0.1:443"));
    assert!(!admits(&open, "http://worker.example/", "1.1.1.1:80"));
}
