//! The image's entry point and health check.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};

use rustix::process::Signal;

use super::image::{Container, Image, Options, User};
use super::{in_own_network, ip};
use crate::harness::directory::Directory;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// The number that `useradd --system` gave the user and the group in the released images.
const USER: u32 = 999;

fn options(volume: &Directory, environment: &[(&str, &str)]) -> Options {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let environment = environment.iter().map(owned).collect();
    Options { environment, volume: Some(volume.path().to_owned()), ..Options::default() }
}

fn is_healthy(image: &Image, options: &Options) -> bool {
    image.run(options, &image.health_check).is_ok()
}

fn start_healthy(image: &Image, options: &Options, arguments: &[impl AsRef<str>]) -> Container {
    let mut container = image.start(options, arguments);
    until("the container is healthy", || {
        assert_eq!(container.status(), None, "the container runs");
        is_healthy(image, options)
    });
    container
}

fn stop(mut container: Container) {
    container.signal(Signal::TERM);
    assert!(container.wait().success());
}

fn client(address: &str) -> Api {
    Api::new(address.parse().expect("an address"))
}

#[test]
#[ignore = "needs root"]
fn the_entry_point_takes_over_the_volume_and_drops_root() {
    in_own_network(|| {
        let (image, volume) = (Image::build(), Directory::for_server());
        assert_eq!(fs::metadata(image.path("/data")).unwrap().uid(), USER, "for `--user`");
        fs::create_dir(volume.path().join("lost+found")).unwrap();
        let options = options(&volume, &[("STARCITE_AUTH_MODE", "none")]);
        let container = start_healthy(&image, &options, &image.command);
        for field in ["Uid", "Gid"] {
            assert_eq!(container.process_field(field), vec![USER.to_string(); 4].join("\t"));
        }
        assert_eq!(container.process_field("CapEff"), "0000000000000000");
        assert_eq!(container.process_field("Seccomp"), "2", "the server runs under the filter");
        let api = client("127.0.0.1:4000");
        let id = api.session("kept");
        api.append_numbered(&id, "p", 1, 3);
        stop(container);
        for entry in fs::read_dir(volume.path()).unwrap() {
            assert_eq!(entry.unwrap().metadata().unwrap().uid(), USER);
        }

        let user = Some(User { id: USER.into(), group: USER.into() });
        let _container = start_healthy(&image, &Options { user, ..options }, &image.command);
        assert_eq!(api.events(&id).len(), 3, "the volume also serves a container without root");
    });
}

/// Runs a script as root in a container with a new volume, and returns all that it printed.
fn run_script(script: &str) -> String {
    let volume = Directory::new();
    let result = Image::build().run(&options(&volume, &[]), &["sh", "-ec", script]);
    result.unwrap_or_else(|log| panic!("{log}"))
}

#[test]
#[ignore = "needs root"]
fn the_entry_point_takes_over_copied_files_and_nothing_beyond_the_volume() {
    let log = run_script(
        "mkdir -p /outside/folder /data/copied '/data/a 1'
         touch /outside/file /outside/key /data/copied/file /data/key
         chown 999 /data
         ln -s /outside/file /data/link
         ln -s /outside/folder /data/folder-link
         mkdir -p /data/source/inner
         mount --bind /data/source/inner '/data/a 1'
         mount --bind /outside /data/source
         mount --bind /outside/key /data/key
         touch '/data/a 1/file'
         starcite-entrypoint --version > /dev/null
         stat -c '%u %n' /data/copied/file /data/link '/data/a 1' '/data/a 1/file'
         find /outside -user 999",
    );

    assert_eq!(log, "999 /data/copied/file\n999 /data/link\n0 /data/a 1\n0 /data/a 1/file\n");
}

#[test]
#[ignore = "needs root"]
fn a_container_without_rights_names_the_user_that_helps() {
    let log = run_script("setpriv --bounding-set=-chown starcite-entrypoint --version");
    assert!(log.contains("warning: user 999 does not own all of /data"), "{log}");
    assert!(log.contains(env!("CARGO_PKG_VERSION")), "the program still runs: {log}");

    let log = run_script("! setpriv --bounding-set=-all starcite-entrypoint --version");
    assert!(log.contains("start it with --user 999:999"), "{log}");

    let log = run_script(
        "mkdir /other
         ! STARCITE_AUTH_MODE=none STARCITE_DATA_DIR=/other starcite-entrypoint serve",
    );
    assert!(log.contains("runs as user 999") && log.contains("STARCITE_DATA_DIR"), "{log}");
}

#[test]
#[ignore = "needs root"]
fn the_health_check_follows_readiness_on_any_port() {
    in_own_network(|| {
        let (image, volume) = (Image::build(), Directory::for_server());
        let settings =
            [("STARCITE_AUTH_MODE", "none"), ("PORT", "8080"), ("STARCITE_OPS_PORT", "9090")];
        let options = options(&volume, &settings);
        assert!(!is_healthy(&image, &options), "no server has run");
        let container = start_healthy(&image, &options, &image.command);
        image.run(&options, &["starcite", "ops", "drain"]).unwrap();
        until("a drained node is unhealthy", || !is_healthy(&image, &options));
        image.run(&options, &["starcite", "ops", "undrain"]).unwrap();
        until("the node is healthy again", || is_healthy(&image, &options));
        stop(container);
        assert!(!is_healthy(&image, &options), "the server has stopped");
    });
}

#[test]
#[ignore = "needs root"]
fn the_demo_serves_at_the_address_of_its_container() {
    in_own_network(|| {
        // An engine forwards a published port to such an address, not to 127.0.0.1.
        ip("address add 192.0.2.2/32 dev lo");
        let (image, volume) = (Image::build(), Directory::for_server());
        chown(volume.path(), Some(USER), Some(USER)).unwrap();
        let arguments = ["demo", "--bind", "0.0.0.0"];
        let container = start_healthy(&image, &options(&volume, &[]), &arguments);
        assert_eq!(client("192.0.2.2:4000").get("/demo/").status, 200);
        until("the demo prints its address", || {
            container.log().contains("Open http://127.0.0.1:4000/demo")
        });
        until("the log warns of the open port", || container.log().contains("has full access"));

        let mut other = image.start(&options(&volume, &[]), &["demo", "--bind", "192.0.2.2"]);
        assert!(!other.wait().success());
        assert!(other.log().contains("use 127.0.0.1 or 0.0.0.0"));
    });
}

#[test]
#[ignore = "needs root"]
fn each_budget_is_a_share_of_the_memory_limit() {
    in_own_network(|| {
        let (image, volume) = (Image::build(), Directory::for_server());
        let options = options(&volume, &[("STARCITE_AUTH_MODE", "none")]);
        let options = Options { memory_bytes: Some(2 << 30), ..options };
        let _container = start_healthy(&image, &options, &image.command);
        let api = client("127.0.0.1:4000");
        for (store, share) in [("event", 4), ("session", 3)] {
            let series = format!("starcite_memory_layout_{store}_store_limit_bytes ");
            let bytes = || {
                let metrics = api.get("/metrics").text();
                metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse::<u64>().ok())
            };
            until("the budget is published", || bytes().is_some_and(|bytes| 0 < bytes));
            assert_eq!(bytes(), Some((2 << 30) / share), "{series}");
        }
    });
}
