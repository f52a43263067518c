use std::path::Path;

use crate::address::Address;
use crate::process::kibibytes_of_status;
use crate::report::Report;
use crate::server::program;
use crate::tests::smoke::server;

#[test]
fn memory_is_found_by_name() {
    let status = "Name:\tstarcite\nVmHWM:\t  20480 kB\nVmRSS:\t    512 kB\nThreads:\t5\n";
    assert_eq!(kibibytes_of_status(status, "VmRSS:"), Some(512));
    assert_eq!(kibibytes_of_status(status, "VmHWM:"), Some(20_480));
    assert_eq!(kibibytes_of_status(status, "VmSwap:"), None);
    assert_eq!(kibibytes_of_status(status, "Threads:"), None);
}

#[test]
fn an_address_may_be_written_in_several_ways() {
    for url in ["127.0.0.1:4000", "http://127.0.0.1:4000", "http://127.0.0.1:4000/v1"] {
        assert_eq!(Address::of(url).unwrap().to_string(), "127.0.0.1:4000", "{url}");
    }
    for url in ["http://127.0.0.1", "http://[::1]/"] {
        assert_eq!(Address::of(url).unwrap().socket.port(), 80, "{url}");
    }
    // A system may have no CA certificates.
    match Address::of("https://127.0.0.1") {
        Ok(address) => assert_eq!(address.socket.port(), 443),
        Err(why) => assert!(why.contains("SSL_CERT_FILE"), "{why}"),
    }
    assert!(Address::of("http://").is_err());
}

#[test]
fn a_program_that_is_not_there_is_named() {
    let missing = program(Some(Path::new("no/such/server"))).unwrap_err();
    assert!(missing.contains("no/such/server"), "{missing}");
}

#[test]
fn a_report_names_the_programs_that_are_not_optimized() {
    let server = program(Some(&server())).unwrap();

    let table = Report::new("append").conclude().table();

    let is_release = server.ends_with("release/starcite");
    for name in ["starcite-bench".to_owned(), format!("the server {}", server.display())] {
        let is_marked = table.contains(&format!("note: {name} is not optimized"));
        assert_eq!(is_marked, !is_release, "{table}");
    }
}
