//! The Compose files, as Compose itself reads them. That needs no engine.

use std::process::Command;

use serde_json::Value;

use super::{list, output, source, text};

/// The services of a shipped file, with all defaults and variables resolved.
fn services(name: &str) -> Vec<Value> {
    let package = services::conda_package("docker-compose", "5.5.1");
    let mut compose = Command::new(package.join("bin/docker-compose"));
    compose.env_clear().env("SECRET_KEY_BASE", "a secret of more than thirty-two bytes");
    compose.arg("--file").arg(source("tools/package").join(name));

    let json = output(compose.args(["config", "--format", "json"])).expect(name);
    let project: Value = serde_json::from_str(&json).expect("Compose prints JSON");
    project["services"].as_object().expect("there are services").values().cloned().collect()
}

#[test]
#[ignore = "needs Compose"]
fn compose_files_suit_any_engine_and_bound_memory() {
    for (name, node_count, volume_count) in
        [("compose.yaml", 1, 1), ("compose.cluster.yaml", 3, 3), ("compose.integration.yaml", 3, 0)]
    {
        let services = services(name);
        for service in &services {
            for option in ["security_opt", "privileged", "cap_add", "ulimits"] {
                assert!(service[option].is_null(), "{name} has {option}");
            }
        }

        let builds = services.iter().filter(|service| service["build"].is_object());
        assert_eq!(builds.count(), 1, "{name} builds its image once");

        let is_node = |service: &&Value| service["environment"]["STARCITE_CORES"].is_string();
        let (nodes, others): (Vec<_>, Vec<_>) = services.iter().partition(is_node);
        assert_eq!(nodes.len(), node_count, "{name}");
        for node in &nodes {
            assert_eq!(text(&node["mem_limit"]), (2_u64 << 30).to_string(), "{name}");
            let is_local = node["image"].is_null() || node["pull_policy"] == "never";
            assert!(is_local, "{name} takes no image of that name from a registry");
        }
        for image in others.iter().map(|service| text(&service["image"])) {
            let tag = image.split_once(':').map(|(_, tag)| tag);
            assert!(tag.is_some_and(|tag| tag != "latest"), "{name}: {image} has no version");
        }

        let volumes: Vec<_> = nodes.iter().flat_map(|node| list(&node["volumes"])).collect();
        assert_eq!(volumes.len(), volume_count, "{name}");
        for volume in volumes {
            assert!(
                volume["source"].is_string() && volume["target"] == "/data",
                "{name}: {volume}"
            );
        }
    }
}
