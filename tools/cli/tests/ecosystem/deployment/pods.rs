//! The chart's pods as real processes: first start, update, growth and the loss of a volume.

use super::in_own_network;
use super::kubernetes::Kubernetes;
use super::load::{client, under_load};
use super::release::Release;

fn render(overrides: &[&str]) -> Release {
    Release::render(include_str!("values.yaml"), overrides).expect("the values are valid")
}

fn start(release: Release) -> Kubernetes {
    let mut cluster = Kubernetes::install(release);
    cluster.create_pods();
    cluster.await_available();
    cluster
}

#[test]
#[ignore = "needs root"]
fn a_rolling_update_loses_no_request() {
    let (first, second) = (render(&[]), render(&["image.tag=next"]));
    in_own_network(|| {
        let mut cluster = start(first);
        under_load(&cluster.endpoints(), || {
            cluster.upgrade(second);
            cluster.roll();
        });
    });
}

#[test]
#[ignore = "needs root"]
fn one_node_grows_to_three_which_replace_its_lost_volume() {
    let (one, three) = (render(&["userId=auto", "replicas=1"]), render(&["userId=auto"]));
    in_own_network(|| {
        let mut cluster = start(one);
        let endpoints = cluster.endpoints();
        let id = client(&endpoints).session("first");
        client(&endpoints).append_numbered(&id, "p", 1, 3);

        // A pod of the same template must not create a second cluster, or spoil its volume.
        let log = cluster.add_failing_pod(1);
        assert!(log.contains("\"starcite-1\", which is none of starcite-0"), "{log}");

        // The new pods wait for the first one, and the update waits for them. So the manual has
        // the operator delete the first pod.
        cluster.upgrade(three);
        cluster.create_pods();
        cluster.delete(&[0]);
        cluster.create_pods();
        cluster.await_available();
        cluster.exec(0, None, &["starcite", "ops", "members", "wait"]).unwrap();

        under_load(&endpoints, || {
            cluster.delete(&[0]);
            cluster.delete_claim("data-starcite-0");
            cluster.create_pods();
            cluster.await_available();
            // Once it is ready, the new member is part of the quorum.
            cluster.delete(&[1]);
        });
        assert_eq!(client(&endpoints).events(&id).len(), 3);
    });
}
