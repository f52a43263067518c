//! Where the archive obtains the credentials that sign its S3 requests.
//!
//! One source is chosen at the start, and there is no fallback to another: a node must not change
//! its identity because a service is unavailable. Amazon's variables may be meant for other
//! programs, so only those of the chosen source are validated.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use super::archive::Needed;
use super::cluster::Secret;
use super::service_url::{ServiceUrl, consists_of};
use super::variables::*;
use super::{Problem, parse};

const SESSION_NAME_DEFAULT: &str = "starcite";
const PROFILE_DEFAULT: &str = "default";
/// The credentials service of ECS, to which a relative URI belongs.
const ECS: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);
/// The agent of EKS Pod Identity.
const EKS: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 23);
const EKS_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23);
/// The metadata service of an EC2 instance.
const INSTANCE: &str = "http://169.254.169.254";
const INSTANCE_V6: &str = "http://[fd00:ec2::254]";

/// The variables that choose a source when none is named, in the order of precedence.
const DETECTED: [(&str, &[Variable]); 4] = [
    ("keys", &[S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY]),
    ("web-identity", &[AWS_WEB_IDENTITY_TOKEN_FILE]),
    ("file", &[AWS_SHARED_CREDENTIALS_FILE, AWS_PROFILE]),
    ("container", &[AWS_CONTAINER_CREDENTIALS_RELATIVE_URI, AWS_CONTAINER_CREDENTIALS_FULL_URI]),
];

/// The source of S3 credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum S3Credentials {
    /// Keys in the environment, which cannot be renewed.
    Keys(FixedKeys),
    WebIdentity(WebIdentity),
    File(CredentialsFile),
    Container(ContainerCredentials),
    /// The role of an EC2 instance, from its metadata service.
    Instance(ServiceUrl),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FixedKeys {
    pub access_key_id: Box<str>,
    pub secret_access_key: Secret,
    /// The session token of temporary credentials.
    pub session_token: Option<Secret>,
}

/// A token in a file, which STS exchanges for the credentials of a role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebIdentity {
    pub token_file: PathBuf,
    pub role_arn: Box<str>,
    pub session_name: Box<str>,
    pub sts: ServiceUrl,
}

/// A profile in a file of the format of `~/.aws/credentials`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialsFile {
    pub path: PathBuf,
    pub profile: Box<str>,
}

/// The service that ECS or EKS runs for a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerCredentials {
    pub url: ServiceUrl,
    pub authorization: ContainerAuthorization,
}

/// The header `Authorization` of a request for a container's credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerAuthorization {
    None,
    Token(Secret),
    File(PathBuf),
}

/// Has no secrets, so it can be logged.
impl fmt::Display for S3Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            S3Credentials::Keys(_) => f.write_str("keys, from the environment"),
            S3Credentials::WebIdentity(WebIdentity { role_arn, sts, .. }) => {
                write!(f, "web-identity, role {role_arn} from {sts}")
            }
            S3Credentials::File(CredentialsFile { path, profile }) => {
                write!(f, "file, profile {profile} of {}", path.display())
            }
            S3Credentials::Container(container) => write!(f, "container, from {}", container.url),
            S3Credentials::Instance(url) => write!(f, "instance, from {url}"),
        }
    }
}

impl Needed<'_> {
    /// The source, and why it was chosen.
    pub(super) fn s3_credentials(&self) -> Result<(S3Credentials, Box<str>), Problem> {
        let (source, reason) = match self.reader.word(&S3_CREDENTIALS, "auto")? {
            "auto" => self.detect_source()?,
            source => (source, format!("{} is {source}", S3_CREDENTIALS.name)),
        };
        let needed = Needed {
            reader: self.reader,
            subject: format!("the source of S3 credentials is {source}"),
            reason: &reason,
        };
        let credentials = match source {
            "keys" => S3Credentials::Keys(self.fixed_keys()?),
            "web-identity" => S3Credentials::WebIdentity(needed.web_identity()?),
            "file" => S3Credentials::File(needed.credentials_file()?),
            "container" => S3Credentials::Container(needed.container()?),
            "instance" => S3Credentials::Instance(needed.instance()?),
            other => unreachable!("{other} is no source"),
        };
        Ok((credentials, reason.into()))
    }

    fn detect_source(&self) -> Result<(&'static str, String), Problem> {
        let detected = DETECTED.iter().find_map(|(source, variables)| {
            let (name, _) = self.text(variables).ok()?;
            Some((*source, format!("{name} is set")))
        });
        detected.ok_or_else(|| {
            Problem(format!(
                "{} because {}, but no source of credentials is set: set {} and {}, or set {} to \
                 web-identity, container, file or instance",
                self.subject,
                self.reason,
                S3_ACCESS_KEY_ID.name,
                S3_SECRET_ACCESS_KEY.name,
                S3_CREDENTIALS.name
            ))
        })
    }

    fn fixed_keys(&self) -> Result<FixedKeys, Problem> {
        let own_keys = self.reader.get(&S3_ACCESS_KEY_ID).is_some();
        let token =
            if own_keys { &[S3_SESSION_TOKEN][..] } else { &[S3_SESSION_TOKEN, AWS_SESSION_TOKEN] };
        let (_, secret) = self.text(&[S3_SECRET_ACCESS_KEY, AWS_SECRET_ACCESS_KEY])?;
        Ok(FixedKeys {
            access_key_id: self.text(&[S3_ACCESS_KEY_ID, AWS_ACCESS_KEY_ID])?.1.into(),
            secret_access_key: Secret::new(secret.as_bytes()),
            session_token: self.optional(token).map(|token| Secret::new(token.as_bytes())),
        })
    }

    fn web_identity(&self) -> Result<WebIdentity, Problem> {
        let (_, token_file) = self.text(&[AWS_WEB_IDENTITY_TOKEN_FILE])?;
        let (name, role_arn) = self.text(&[AWS_ROLE_ARN])?;
        if !role_arn.starts_with("arn:") || role_arn.contains(char::is_whitespace) {
            return Err(must_be(name, "an ARN, such as arn:aws:iam::123456789012:role/NAME"));
        }
        let session_name = self.optional(&[AWS_ROLE_SESSION_NAME]).unwrap_or(SESSION_NAME_DEFAULT);
        if !(2..=64).contains(&session_name.len()) || !consists_of(session_name, "_+=,.@-") {
            let allowed = "2 to 64 letters, digits or characters of _+=,.@-";
            return Err(must_be(AWS_ROLE_SESSION_NAME.name, allowed));
        }
        Ok(WebIdentity {
            token_file: token_file.into(),
            role_arn: role_arn.into(),
            session_name: session_name.into(),
            sts: self.sts()?,
        })
    }

    fn sts(&self) -> Result<ServiceUrl, Problem> {
        if let Ok((name, value)) = self.text(&[AWS_ENDPOINT_URL_STS, AWS_ENDPOINT_URL]) {
            return url(name, value);
        }
        // The node's own region comes first: a private network reaches only that one's STS.
        let (name, region) =
            self.text(&[AWS_REGION, S3_REGION]).unwrap_or((AWS_REGION.name, "us-east-1"));
        if !region.contains('-') || !consists_of(region, "-") {
            let sts = AWS_ENDPOINT_URL_STS.name;
            let allowed = format!("a region of Amazon, such as eu-west-1, unless {sts} is set");
            return Err(must_be(name, &allowed));
        }
        let is_legacy = self.is_second_word(&AWS_STS_REGIONAL_ENDPOINTS, ["regional", "legacy"])?;
        let host = if region.starts_with("cn-") {
            format!("sts.{region}.amazonaws.com.cn")
        } else if is_legacy && !region.starts_with("us-gov-") {
            "sts.amazonaws.com".to_owned()
        } else {
            format!("sts.{region}.amazonaws.com")
        };
        url(name, &format!("https://{host}"))
    }

    fn credentials_file(&self) -> Result<CredentialsFile, Problem> {
        let home = self.reader.0.get("HOME").filter(|home| !home.is_empty());
        let path = match (self.text(&[AWS_SHARED_CREDENTIALS_FILE]), home) {
            (Ok((_, path)), Some(home)) if path.starts_with("~/") => {
                Path::new(home).join(&path[2..])
            }
            (Ok((_, path)), _) => path.into(),
            (Err(_), Some(home)) => Path::new(home).join(".aws/credentials"),
            (Err(problem), None) => return Err(problem),
        };
        let profile = self.optional(&[AWS_PROFILE]).unwrap_or(PROFILE_DEFAULT);
        Ok(CredentialsFile { path, profile: profile.into() })
    }

    fn container(&self) -> Result<ContainerCredentials, Problem> {
        let (relative, full) =
            (AWS_CONTAINER_CREDENTIALS_RELATIVE_URI, AWS_CONTAINER_CREDENTIALS_FULL_URI);
        let (name, value) = self.text(&[relative, full])?;
        let url = if name == relative.name {
            // Without the slash, the value would become a part of the host.
            let url = ServiceUrl::parse(&format!("http://{ECS}{value}"));
            let url = url.filter(|_| value.starts_with('/'));
            url.ok_or_else(|| must_be(name, "the path of a URL, beginning with /"))?
        } else {
            url(name, value)?
        };
        if !url.secure && !is_on_this_machine(&url) {
            let hosts = format!("localhost, a loopback address, {ECS}, {EKS} or [{EKS_V6}]");
            return Err(must_be(name, &format!("a URL with https, or with http and {hosts}")));
        }
        let token_file = self.optional(&[AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE]);
        let authorization = match (token_file, self.text(&[AWS_CONTAINER_AUTHORIZATION_TOKEN])) {
            (Some(path), _) => ContainerAuthorization::File(path.into()),
            (None, Ok((name, token))) if token.contains(char::is_control) => {
                return Err(must_be(name, "one line without control characters"));
            }
            (None, Ok((_, token))) => ContainerAuthorization::Token(Secret::new(token.as_bytes())),
            (None, Err(_)) => ContainerAuthorization::None,
        };
        Ok(ContainerCredentials { url, authorization })
    }

    fn instance(&self) -> Result<ServiceUrl, Problem> {
        if let Ok((name, value)) = self.text(&[AWS_EC2_METADATA_DISABLED])
            && parse::boolean(&AWS_EC2_METADATA_DISABLED, value)?
        {
            return Err(must_be(name, &format!("false or unset while {}", self.reason)));
        }
        let is_v6 =
            self.is_second_word(&AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE, ["ipv4", "ipv6"])?;
        let endpoint = self.optional(&[AWS_EC2_METADATA_SERVICE_ENDPOINT]);
        let endpoint = endpoint.unwrap_or(if is_v6 { INSTANCE_V6 } else { INSTANCE });
        ServiceUrl::parse(endpoint).filter(|url| &*url.path == "/").ok_or_else(|| {
            let allowed = "http://HOST[:PORT] or https://HOST[:PORT], nothing else";
            must_be(AWS_EC2_METADATA_SERVICE_ENDPOINT.name, allowed)
        })
    }

    /// Whether a variable has the second of its two words. The first is its default.
    fn is_second_word(&self, variable: &Variable, words: [&str; 2]) -> Result<bool, Problem> {
        let value = self.reader.get(variable).unwrap_or(words[0]);
        Ok(parse::word(variable, value, &words)? == words[1])
    }
}

/// Whether secrets may travel to a host without TLS.
fn is_on_this_machine(url: &ServiceUrl) -> bool {
    let agents: [IpAddr; 3] = [ECS.into(), EKS.into(), EKS_V6.into()];
    match url.address() {
        Some(address) => address.is_loopback() || agents.contains(&address),
        None => url.host().eq_ignore_ascii_case("localhost"),
    }
}

fn url(name: &str, value: &str) -> Result<ServiceUrl, Problem> {
    let allowed = "http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH]";
    ServiceUrl::parse(value).ok_or_else(|| must_be(name, allowed))
}

/// Does not repeat the value, which may be a secret.
fn must_be(name: &str, allowed: &str) -> Problem {
    Problem(format!("{name} must be {allowed}"))
}
