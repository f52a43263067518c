//! The API server of Kubernetes with its etcd. It stores objects, and runs no pod.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::Process;
use crate::{TempDir, conda_package, free_port};

const VERSION: &str = "1.34.3";
const TOKEN: &str = "only-this-server-knows-this-token";

/// A running server, and an administrator's shell for it.
#[derive(Debug)]
pub struct ApiServer {
    server: Process,
    _store: Process,
    /// The `PATH` of the shell.
    path: String,
    directory: TempDir,
}

impl ApiServer {
    /// Starts a server with a certificate for 127.0.0.1, its key and its authority.
    ///
    /// # Panics
    /// If the programs are missing, or do not start.
    pub fn start([certificate, key, authority]: &[PathBuf; 3]) -> ApiServer {
        let bin = |name, version| conda_package(name, version).join("bin");
        let (etcd, server) = (bin("etcd", "3.4.16"), bin("kubernetes-server", VERSION));
        let (kubectl, helm) = (bin("kubernetes-client", VERSION), bin("kubernetes-helm", "4.2.0"));
        let path = format!("{}:{}:/usr/bin:/bin", kubectl.display(), helm.display());

        let directory = TempDir::new();
        let file = |name: &str| directory.path().join(name);
        let start = |program: PathBuf, flags: String, files: &[(&str, &Path)]| {
            let mut words = vec![program.clone().into_os_string()];
            words.extend(flags.split_whitespace().map(OsString::from));
            words
                .extend(files.iter().flat_map(|&(flag, file)| [OsString::from(flag), file.into()]));
            let log = directory.path().join(program.file_name().expect("it has a name"));
            Process::start(&words, "KILL", &log)
        };

        let [store_url, peer_url] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
        let flags = format!(
            "--listen-client-urls {store_url} --advertise-client-urls {store_url}
             --listen-peer-urls {peer_url}"
        );
        let store = start(etcd.join("etcd"), flags, &[("--data-dir", &file("data"))]);

        let port = free_port();
        let flags = format!(
            "--etcd-servers {store_url} --bind-address 127.0.0.1 --advertise-address 127.0.0.1
             --secure-port {port} --endpoint-reconciler-type none --authorization-mode RBAC
             --service-account-issuer local"
        );
        let tokens = file("tokens");
        fs::write(&tokens, format!("{TOKEN},admin,1,system:masters\n")).expect("it is writable");
        let files: [(&str, &Path); 5] = [
            ("--token-auth-file", &tokens),
            ("--tls-cert-file", certificate),
            ("--tls-private-key-file", key),
            ("--service-account-key-file", certificate),
            ("--service-account-signing-key-file", key),
        ];
        let server = start(server.join("kube-apiserver"), flags, &files);

        let config = format!(
            "current-context: test
contexts: [{{name: test, context: {{cluster: test, user: admin}}}}]
users: [{{name: admin, user: {{token: {TOKEN}}}}}]
clusters:
- name: test
  cluster: {{server: 'https://127.0.0.1:{port}', certificate-authority: '{}'}}",
            authority.display()
        );
        fs::write(file("config"), config).expect("it is writable");

        let api = ApiServer { server, _store: store, path, directory };
        api.server.await_that("the API server", || {
            api.shell("kubectl get namespace default").output().is_ok_and(|it| it.status.success())
        });
        api
    }

    /// Where the shell's commands run.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A shell whose `kubectl` and `helm` know only this server.
    pub fn shell(&self, commands: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-ec", commands]).current_dir(self.directory()).env_clear();
        shell.env("PATH", &self.path).env("HOME", self.directory());
        shell.env("KUBECONFIG", self.directory().join("config"));
        shell
    }
}
