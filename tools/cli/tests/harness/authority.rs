//! Certificates for servers and nodes.

use std::fs;
use std::path::PathBuf;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::harness::directory::Directory;
use crate::harness::server::Server;

/// A certificate authority.
pub(crate) struct Authority {
    directory: Directory,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Authority {
        let directory = Directory::new();
        let mut params = CertificateParams::new(Vec::new()).expect("no names are names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("there are random numbers");
        let certificate = params.self_signed(&key).expect("the key is its own");
        fs::write(directory.path().join("ca.pem"), certificate.pem()).expect("it can be written");
        Authority { directory, issuer: Issuer::new(params, key) }
    }

    /// Signs a certificate for a name; returns the files of the certificate, its key, and the
    /// authority.
    pub(crate) fn issue(&self, name: &str) -> [PathBuf; 3] {
        let params = CertificateParams::new(vec![name.to_owned()]).expect("it is a name");
        let key = KeyPair::generate().expect("there are random numbers");
        let certificate = params.signed_by(&key, &self.issuer).expect("the authority has its key");
        let write = |kind: &str, text: String| {
            let path = self.directory.path().join(format!("{name}.{kind}"));
            fs::write(&path, text).expect("it can be written");
            path
        };
        let certificate = write("pem", certificate.pem());
        [certificate, write("key", key.serialize_pem()), self.file("ca.pem")]
    }

    /// Gives a node a certificate for its name.
    pub(crate) fn equip(&self, node: &mut Server, name: &str) {
        let files = self.issue(name);
        let [certificate, key, authority] =
            files.each_ref().map(|file| file.to_str().expect("paths of tests are texts"));
        node.add_environment(&[
            ("STARCITE_PEER_TLS_CERT", certificate),
            ("STARCITE_PEER_TLS_KEY", key),
            ("STARCITE_PEER_TLS_CA", authority),
        ]);
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}
