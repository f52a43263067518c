//! The objects that Helm renders from the chart.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use super::{documents, list, output, source};
use crate::harness::directory::Directory;

pub(super) const CHART: &str = "tools/package/helm/starcite";

pub(super) struct Release {
    pub(super) objects: Vec<Value>,
    directory: Directory,
}

/// Helm from the `PATH`, or else from conda-forge.
pub(super) fn helm() -> Command {
    if Command::new("helm").arg("version").output().is_ok() {
        return Command::new("helm");
    }
    Command::new(services::conda_package("kubernetes-helm", "4.2.0").join("bin/helm"))
}

impl Release {
    /// Renders the release `starcite` in the namespace `chat`. `values` is YAML, and `overrides`
    /// are arguments of `--set`. Returns Helm's message if it refuses them.
    pub(super) fn render(values: &str, overrides: &[&str]) -> Result<Release, String> {
        let mut helm = helm();
        let directory = Directory::new();
        let file = directory.path().join("values.yaml");
        fs::write(&file, values).expect("a file can be written");
        helm.args(["template", "starcite", "--namespace", "chat"]).arg(source(CHART));
        helm.arg("--values").arg(file).args(overrides.iter().flat_map(|value| ["--set", value]));
        let mut release = Release { objects: Vec::new(), directory };
        fs::write(release.file(), output(&mut helm)?).expect("a file can be written");
        release.objects = documents(&release.file());
        Ok(release)
    }

    /// The rendered YAML.
    pub(super) fn file(&self) -> PathBuf {
        self.directory.path().join("rendered.yaml")
    }

    pub(super) fn find(&self, kind: &str, name: &str) -> Option<&Value> {
        let is_wanted = |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == name;
        self.objects.iter().find(is_wanted)
    }

    /// The specification of the StatefulSet.
    pub(super) fn set(&self) -> &Value {
        &self.find("StatefulSet", "starcite").expect("there is a StatefulSet")["spec"]
    }

    /// The specification of a pod.
    pub(super) fn pod(&self) -> &Value {
        &self.set()["template"]["spec"]
    }

    pub(super) fn containers(&self) -> &[Value] {
        list(&self.pod()["containers"])
    }

    /// The container that `kubectl` chooses by default.
    pub(super) fn container(&self) -> &Value {
        &self.containers()[0]
    }

    /// Whether a selector's labels match the pods.
    pub(super) fn is_selected_by(&self, selector: &Value) -> bool {
        let labels = &self.set()["template"]["metadata"]["labels"];
        let selector = selector.as_object().expect("a selector has labels");
        !selector.is_empty() && selector.iter().all(|(name, value)| labels[name] == *value)
    }
}
