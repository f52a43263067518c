//! A stand-in for Kubernetes that runs the pods of a release as real processes.
//!
//! Each new pod has its own network namespace and a new address. DNS and the Service follow the
//! pods with a delay. Containers, mounts, user, probes and hook come from the rendered objects.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, RwLock};
use std::thread;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::process::Signal;
use serde_json::Value;
use services::Namespace;

use super::image::{Container, Image, Mount, Options, User};
use super::release::Release;
use super::{ip, list, number, text, words};
use crate::harness::TIMEOUT;
use crate::harness::directory::Directory;
use crate::harness::http::{Connection, Request};

/// How long DNS and the Service take to notice a change.
const DELAY: Duration = Duration::from_secs(1);
/// The user and group of a pod that names none. As on OpenShift, the image does not know them.
const ASSIGNED_ID: u64 = 1_000_680_000;

/// The addresses to which the Service sends new connections.
pub(super) type Endpoints = Arc<RwLock<Vec<SocketAddr>>>;

pub(super) struct Kubernetes {
    pods: BTreeMap<u64, Pod>,
    /// The volume of each claim, by its name.
    claims: BTreeMap<String, Directory>,
    release: Rc<Release>,
    image: Image,
    /// Holds the hosts file, which stands in for DNS.
    directory: Directory,
    endpoints: Endpoints,
    /// The published view, and then those that wait for their time.
    views: VecDeque<(Instant, View)>,
    pods_created: u8,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct View {
    hosts: String,
    endpoints: Vec<SocketAddr>,
}

struct Pod {
    /// In the order of the release's containers.
    containers: Vec<(Container, Options)>,
    /// Holds the volumes of the kind `emptyDir`.
    _scratch: Directory,
    network: Namespace,
    release: Rc<Release>,
    address: Ipv4Addr,
    probes: BTreeMap<&'static str, Probe>,
    has_started: bool,
    ready_since: Option<Instant>,
    is_deleted: bool,
}

struct Probe {
    due: Instant,
    failures: u64,
}

impl Kubernetes {
    /// Installs a release, but creates no pod yet. The pods join this thread's network.
    pub(super) fn install(release: Release) -> Kubernetes {
        // A bridge without an address of its own changes it when a pod leaves.
        ip("link add name pods address 02:00:00:00:00:01 up type bridge");
        ip("address add 192.0.2.1/24 dev pods");
        let directory = Directory::new();
        fs::write(directory.path().join("hosts"), "").expect("a file can be written");
        Kubernetes {
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            release: Rc::new(release),
            image: Image::build(),
            directory,
            endpoints: Endpoints::default(),
            views: [(Instant::now(), View::default())].into(),
            pods_created: 0,
        }
    }

    pub(super) fn endpoints(&self) -> Endpoints {
        Arc::clone(&self.endpoints)
    }

    /// Changes the release. Running pods keep the previous one.
    pub(super) fn upgrade(&mut self, release: Release) {
        for field in ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"] {
            assert_eq!(release.set()[field], self.release.set()[field], "{field} is immutable");
        }
        let partition = &release.set()["updateStrategy"]["rollingUpdate"]["partition"];
        assert_eq!(*partition, 0, "every new pod gets the new release");
        self.release = Rc::new(release);
    }

    /// Creates the missing pods, as the controller of the StatefulSet does.
    pub(super) fn create_pods(&mut self) {
        for ordinal in 0..number(&self.release.set()["replicas"]) {
            if !self.pods.contains_key(&ordinal) {
                self.create(ordinal);
            }
            if self.release.set()["podManagementPolicy"] != "Parallel" {
                self.await_available();
            }
        }
    }

    /// Adds a pod as `kubectl scale` does, waits until its container fails, and returns its log.
    pub(super) fn add_failing_pod(&mut self, ordinal: u64) -> String {
        self.create(ordinal);
        let mut pod = self.pods.remove(&ordinal).expect("it was just created");
        let (container, _) = &mut pod.containers[0];
        self.run_until("the added pod ends", |_| container.status().is_some());
        assert!(!container.wait().success());
        container.log()
    }

    /// Replaces each pod, the last one first.
    pub(super) fn roll(&mut self) {
        for ordinal in (0..number(&self.release.set()["replicas"])).rev() {
            self.delete(&[ordinal]);
            self.create_pods();
            self.await_available();
        }
    }

    /// Waits until all pods have been ready for `minReadySeconds`, and the Service has them.
    pub(super) fn await_available(&mut self) {
        let minimum = Duration::from_secs(number(&self.release.set()["minReadySeconds"]));
        assert!(DELAY < minimum, "an update must wait for the Service");
        self.run_until("the pods are available", |cluster| {
            let is_available = |pod: &Pod| pod.ready_since.is_some_and(|at| minimum < at.elapsed());
            cluster.pods.values().all(is_available) && cluster.views.len() == 1
        });
    }

    pub(super) fn release(&self) -> &Release {
        &self.release
    }

    /// Deletes pods together as the kubelet does: the hook, then SIGTERM.
    pub(super) fn delete(&mut self, ordinals: &[u64]) {
        ordinals.iter().for_each(|ordinal| self.pod(*ordinal).is_deleted = true);
        self.step();

        let mut hooks = Vec::new();
        for Pod { release, containers, .. } in self.pods.values().filter(|pod| pod.is_deleted) {
            let hook = words(&release.container()["lifecycle"]["preStop"]["exec"]["command"]);
            if !hook.is_empty() {
                hooks.push(self.image.spawn(&containers[0].1, &hook));
            }
        }
        self.run_until("the hooks end", |_| hooks.iter_mut().all(|hook| hook.status().is_some()));
        assert!(hooks.iter_mut().all(|hook| hook.wait().success()));

        // On a busy machine, this thread may be late with a view that was due during the hook.
        self.step();
        self.deleted_containers().for_each(|container| container.signal(Signal::TERM));
        self.run_until("the pods end", |cluster| {
            cluster.deleted_containers().all(|container| container.status().is_some())
        });
        assert!(self.deleted_containers().all(|container| container.wait().success()));
        self.pods.retain(|_, pod| !pod.is_deleted);
    }

    /// The ordinals of the existing pods.
    pub(super) fn ordinals(&self) -> Vec<u64> {
        self.pods.keys().copied().collect()
    }

    /// Ends a pod at once, as the loss of its host does.
    pub(super) fn kill(&mut self, ordinal: u64) {
        self.pods.remove(&ordinal).expect("the pod exists");
    }

    /// The directory of a claim, which is created if it is missing.
    pub(super) fn claim(&mut self, name: &str) -> &Path {
        let group = user(&self.release).group;
        self.claims.entry(name.to_owned()).or_insert_with(|| empty_volume(group)).path()
    }

    pub(super) fn delete_claim(&mut self, name: &str) {
        let volume = self.claims.remove(name).expect("the claim exists");
        let containers = self.pods.values().flat_map(|pod| &pod.containers);
        let mut mounts = containers.flat_map(|(_, options)| &options.mounts);
        assert!(mounts.all(|mount| mount.source != volume.path()), "no pod uses {name}");
    }

    /// Runs a command as `kubectl exec` does, in the named container or else the first.
    pub(super) fn exec(
        &self,
        ordinal: u64,
        container: Option<&str>,
        words: &[&str],
    ) -> Result<String, String> {
        let pod = &self.pods[&ordinal];
        let (_, options) = pod.container(container);
        let image = &self.image;
        pod.network.inside(|| image.run(options, words)).expect("the pod has a network")
    }

    pub(super) fn log(&self, ordinal: u64, container: Option<&str>) -> String {
        self.pods[&ordinal].container(container).0.log()
    }

    /// Runs probes, DNS and the Service until a condition holds.
    pub(super) fn run_until(&mut self, what: &str, mut holds: impl FnMut(&mut Kubernetes) -> bool) {
        let start = Instant::now();
        loop {
            self.step();
            if holds(self) {
                return;
            }
            assert!(start.elapsed() < 3 * TIMEOUT, "{what}: not in time");
            thread::sleep(Duration::from_millis(50));
        }
    }

    fn pod(&mut self, ordinal: u64) -> &mut Pod {
        self.pods.get_mut(&ordinal).expect("the pod exists")
    }

    fn deleted_containers(&mut self) -> impl Iterator<Item = &mut Container> {
        let pods = self.pods.values_mut().filter(|pod| pod.is_deleted);
        pods.flat_map(|pod| &mut pod.containers).map(|(container, _)| container)
    }

    fn create(&mut self, ordinal: u64) {
        self.pods_created += 1;
        let address = Ipv4Addr::new(192, 0, 2, 1 + self.pods_created);
        let (release, device) = (Rc::clone(&self.release), format!("pod{}", self.pods_created));
        let scratch = Directory::for_server();
        let mut starts = Vec::new();
        for container in release.containers() {
            let mount = |mount: &Value| Mount {
                source: self.volume(ordinal, &mount["name"], scratch.path()),
                target: text(&mount["mountPath"]).to_owned(),
                is_read_only: mount["readOnly"] == true,
            };
            let bytes = |limit: &str| -> u64 {
                limit.trim_end_matches("Gi").parse::<u64>().expect("a limit in Gi") << 30
            };
            let options = Options {
                environment: environment(&release, container, ordinal, address),
                volume: None,
                mounts: list(&container["volumeMounts"]).iter().map(mount).collect(),
                hosts: Some(self.directory.path().join("hosts")),
                memory_bytes: container["resources"]["limits"]["memory"].as_str().map(bytes),
                user: Some(user(&release)),
            };
            starts.push((command_line(&self.image, container, &options), options));
        }

        let (image, host) = (&self.image, rustix::thread::gettid().as_raw_nonzero());
        let network = Namespace::new().expect("the machine allows network namespaces");
        let containers = network.inside(|| {
            ip("link set lo up");
            ip(&format!("link add name eth0 type veth peer name {device} netns {host}"));
            ip(&format!("address add {address}/24 dev eth0"));
            ip("link set eth0 up");
            let start =
                |(words, options): (Vec<String>, _)| (image.spawn(&options, &words), options);
            starts.into_iter().map(start).collect()
        });
        ip(&format!("link set {device} master pods up"));
        let pod = Pod {
            containers: containers.expect("the namespace can be entered"),
            _scratch: scratch,
            network,
            release,
            address,
            probes: BTreeMap::new(),
            has_started: false,
            ready_since: None,
            is_deleted: false,
        };
        self.pods.insert(ordinal, pod);
    }

    /// The directory of a pod's volume.
    fn volume(&mut self, ordinal: u64, name: &Value, scratch: &Path) -> PathBuf {
        let release = Rc::clone(&self.release);
        if release.set()["volumeClaimTemplates"][0]["metadata"]["name"] == *name {
            return self.claim(&format!("{}-starcite-{ordinal}", text(name))).to_owned();
        }

        let volume = list(&release.pod()["volumes"]).iter().find(|volume| volume["name"] == *name);
        let volume = volume.expect("the pod has the volume");
        if volume["emptyDir"].is_null() {
            return self.claim(text(&volume["persistentVolumeClaim"]["claimName"])).to_owned();
        }
        let directory = scratch.join(text(name));
        fs::create_dir_all(&directory).expect("a folder can be created");
        share(&directory, user(&release).group);
        directory
    }

    fn step(&mut self) {
        self.pods.values_mut().filter(|pod| !pod.is_deleted).for_each(Pod::supervise);
        let view = self.view();
        if self.views.back().is_some_and(|(_, last)| *last != view) {
            self.views.push_back((Instant::now() + DELAY, view));
        }
        while self.views.get(1).is_some_and(|(due, _)| *due <= Instant::now()) {
            self.views.pop_front();
            let (_, view) = &self.views[0];
            // The pods have mounted the file, so it must be written in place.
            fs::write(self.directory.path().join("hosts"), &view.hosts).expect("it is writable");
            self.endpoints.write().expect("no client panics").clone_from(&view.endpoints);
        }
    }

    /// What DNS and the Service would have without a delay.
    fn view(&self) -> View {
        let service = |name: &str| {
            let service = &self.release.find("Service", name).expect("the Service exists")["spec"];
            assert!(self.release.is_selected_by(&service["selector"]), "{name}");
            service
        };
        let domain = text(&self.release.set()["serviceName"]);
        let (peers, clients) = (service(domain), service("starcite"));
        assert_eq!(peers["clusterIP"], "None", "only a headless Service names pods");
        let mut view = View::default();
        for (ordinal, pod) in &self.pods {
            let is_ready = pod.ready_since.is_some() && !pod.is_deleted;
            if is_ready || peers["publishNotReadyAddresses"] == true {
                view.hosts += &format!("{} starcite-{ordinal}.{domain}.chat.svc\n", pod.address);
            }
            if is_ready || clients["publishNotReadyAddresses"] == true {
                view.endpoints.extend(pod.port(&clients["ports"][0]["targetPort"]));
            }
        }
        view
    }
}

impl Pod {
    fn container(&self, name: Option<&str>) -> &(Container, Options) {
        let is_wanted = |container: &Value| name.is_none_or(|name| container["name"] == name);
        let index = self.release.containers().iter().position(is_wanted);
        &self.containers[index.unwrap_or_else(|| panic!("the pod has no container {name:?}"))]
    }

    /// Runs the probes that are due. No test gives the kubelet a reason to restart a container.
    fn supervise(&mut self) {
        for (container, _) in &mut self.containers {
            assert_eq!(container.status(), None, "a container has ended");
        }
        if !self.has_started {
            let verdict = self.probe("startupProbe");
            assert_ne!(verdict, Some(false), "the startup probe fails");
            self.has_started = verdict.is_some();
            return;
        }
        assert_ne!(self.probe("livenessProbe"), Some(false), "the liveness probe fails");
        if let Some(is_ready) = self.probe("readinessProbe") {
            self.ready_since = is_ready.then(|| self.ready_since.unwrap_or_else(Instant::now));
        }
    }

    /// Runs a probe. Returns `None` if it is not due, or has failed less often than its threshold.
    fn probe(&mut self, name: &'static str) -> Option<bool> {
        let settings = &self.release.container()[name];
        if settings.is_null() {
            return Some(true);
        }

        let seconds = |field: &str| Duration::from_secs(number(&settings[field]));
        let address = self.port(&settings["httpGet"]["port"]).expect("the container has the port");
        let probe = self.probes.entry(name).or_insert(Probe { due: Instant::now(), failures: 0 });
        if Instant::now() < probe.due {
            return None;
        }
        probe.due = Instant::now() + seconds("periodSeconds");
        let response = Connection::open(address).and_then(|mut connection| {
            connection.set_timeout(seconds("timeoutSeconds"));
            connection.call(&Request::get(text(&settings["httpGet"]["path"])))
        });
        let passes = response.is_ok_and(|response| response.status == 200);
        probe.failures = if passes { 0 } else { probe.failures + 1 };
        (passes || number(&settings["failureThreshold"]) <= probe.failures).then_some(passes)
    }

    /// The address of a named port. A Service skips a pod that lacks its port.
    fn port(&self, name: &Value) -> Option<SocketAddr> {
        let port = list(&self.release.container()["ports"]).iter().find(|it| it["name"] == *name);
        let port = number(&port?["containerPort"]);
        Some(SocketAddr::from((self.address, u16::try_from(port).expect("a port has 16 bits"))))
    }
}

fn user(release: &Release) -> User {
    let id = |field: &str| release.pod()["securityContext"][field].as_u64().unwrap_or(ASSIGNED_ID);
    assert_eq!(id("fsGroup"), id("runAsGroup"));
    User { id: id("runAsUser"), group: id("runAsGroup") }
}

/// A new file system as the kubelet mounts it.
fn empty_volume(group: u64) -> Directory {
    let volume = Directory::for_server();
    let lost_and_found = volume.path().join("lost+found");
    fs::create_dir(&lost_and_found).expect("a folder can be created");
    share(volume.path(), group);
    share(&lost_and_found, group);
    volume
}

/// Root owns the folder, and `fsGroup` may write.
fn share(folder: &Path, group: u64) {
    let group = u32::try_from(group).expect("a group has 32 bits");
    chown(folder, Some(0), Some(group)).expect("root can change an owner");
    fs::set_permissions(folder, fs::Permissions::from_mode(0o2775)).expect("and a mode");
}

/// A container's command and arguments, with the kubelet's expansion of `$(VARIABLE)` and `$$`.
fn command_line(image: &Image, container: &Value, options: &Options) -> Vec<String> {
    let mut line = words(&container["command"]);
    if line.is_empty() {
        line.extend(image.entry_point.iter().map(String::as_str));
    }
    line.extend(words(&container["args"]));

    let expand = |word: &str| {
        let variables = options.environment.iter();
        variables.fold(word.replace("$$", "$"), |word, (name, value)| {
            word.replace(&format!("$({name})"), value)
        })
    };
    line.into_iter().map(expand).collect()
}

fn environment(
    release: &Release,
    container: &Value,
    ordinal: u64,
    address: Ipv4Addr,
) -> Vec<(String, String)> {
    assert_eq!(release.pod()["enableServiceLinks"], false, "Services add no variables");
    let mut variables = Vec::new();
    for reference in list(&container["envFrom"]) {
        let secret = release.find("Secret", text(&reference["secretRef"]["name"]));
        for (name, value) in secret.expect("the Secret exists")["data"].as_object().expect("keys") {
            let value = BASE64_STANDARD.decode(text(value)).expect("a Secret is in Base64");
            variables.push((name.clone(), String::from_utf8(value).expect("it is text")));
        }
    }
    for variable in list(&container["env"]) {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            None => text(&variable["value"]).to_owned(),
            Some("metadata.name") => format!("starcite-{ordinal}"),
            Some("status.podIP") => address.to_string(),
            Some(other) => panic!("these pods have no field {other}"),
        };
        variables.push((text(&variable["name"]).to_owned(), value));
    }
    variables
}
