//! The sources of keys, and the protocol of each.

use std::path::Path;
use std::time::{Duration, SystemTime};

use model::config::{
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE, AWS_WEB_IDENTITY_TOKEN_FILE, ContainerAuthorization,
    CredentialsFile, S3Credentials, Secret, Variable, WebIdentity,
};
use objects::store::{ArchiveError, ArchiveResult, Malformed};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::service::{Call, Service};
use super::{Keys, file};
use crate::error::SetupError;
use crate::retry::User;

/// The shortest time between two renewals, and the time after which a file is read again.
const RENEWAL_WAIT_MIN: Duration = Duration::from_secs(1);
/// The time after which keys without an expiration are requested again.
const RENEWAL_WAIT_DEFAULT: Duration = Duration::from_secs(15 * 60);
const FORM_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
/// Lists the role of an instance. The role's keys are below it.
const INSTANCE_ROLES: &str = "latest/meta-data/iam/security-credentials/";

pub(super) enum Source {
    Fixed(Keys),
    WebIdentity(Service, WebIdentity),
    File(CredentialsFile),
    Container(Service, ContainerAuthorization),
    Instance(Service),
}

impl Source {
    /// Reads the source's file once, so that a wrong path or profile stops the start.
    ///
    /// # Errors
    /// If the file cannot be used, or the service needs TLS that is unavailable.
    pub(super) fn new(settings: &S3Credentials, user: User) -> Result<Source, SetupError> {
        Ok(match settings {
            S3Credentials::Keys(keys) => Source::Fixed(Keys {
                id: keys.access_key_id.to_string(),
                secret: text(&keys.secret_access_key),
                token: keys.session_token.as_ref().map(text),
                expires: None,
            }),
            S3Credentials::WebIdentity(identity) => {
                file::token(&AWS_WEB_IDENTITY_TOKEN_FILE, &identity.token_file)?;
                Source::WebIdentity(Service::new(&identity.sts, user)?, identity.clone())
            }
            S3Credentials::File(settings) => {
                file::profile(settings)?;
                Source::File(settings.clone())
            }
            S3Credentials::Container(container) => {
                if let ContainerAuthorization::File(path) = &container.authorization {
                    file::token(&AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE, path)?;
                }
                Source::Container(
                    Service::new(&container.url, user)?,
                    container.authorization.clone(),
                )
            }
            S3Credentials::Instance(url) => Source::Instance(Service::new(url, user)?),
        })
    }

    /// The keys that the source has now.
    ///
    /// # Errors
    /// The cause, in one line without secrets.
    pub(super) async fn fetch(&self) -> ArchiveResult<Keys> {
        match self {
            Source::Fixed(keys) => Ok(keys.clone()),
            Source::WebIdentity(sts, identity) => assume_role(sts, identity).await,
            Source::File(settings) => {
                let settings = settings.clone();
                blocking(move || file::profile(&settings)).await
            }
            Source::Container(service, authorization) => container(service, authorization).await,
            Source::Instance(service) => instance(service).await,
        }
    }

    /// How long new keys are used before they are renewed; `None` if they never are. Half of their
    /// lifetime leaves the other half to repair a source that fails. If a source returns the same
    /// keys again, the requests become more frequent as those near their end.
    pub(super) fn renewal_wait(&self, keys: &Keys, now: SystemTime) -> Option<Duration> {
        let lifetime = keys.expires.map(|expires| expires.duration_since(now).unwrap_or_default());
        match (self, lifetime) {
            (Source::Fixed(_), _) => None,
            (Source::File(_), _) => Some(RENEWAL_WAIT_MIN),
            (_, Some(lifetime)) => Some(RENEWAL_WAIT_MIN.max(lifetime / 2)),
            (_, None) => Some(RENEWAL_WAIT_DEFAULT),
        }
    }
}

async fn assume_role(sts: &Service, identity: &WebIdentity) -> ArchiveResult<Keys> {
    let token = read_token(AWS_WEB_IDENTITY_TOKEN_FILE, &identity.token_file).await?;
    let encode = |text: &str| utf8_percent_encode(text, FORM_ESCAPED).to_string();
    let encoded_token = encode(&token);
    let form = format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName={}\
         &WebIdentityToken={encoded_token}",
        encode(&identity.role_arn),
        encode(&identity.session_name),
    );
    let call = Call {
        method: "POST",
        path: "",
        header: Some(("content-type", "application/x-www-form-urlencoded")),
        body: &form,
        secrets: &[&token, &encoded_token],
    };
    Keys::from_xml(&sts.call(call).await?).map_err(|what| malformed(sts, &what))
}

async fn container(
    service: &Service,
    authorization: &ContainerAuthorization,
) -> ArchiveResult<Keys> {
    let token = match authorization {
        ContainerAuthorization::None => None,
        ContainerAuthorization::Token(token) => Some(text(token)),
        ContainerAuthorization::File(path) => {
            Some(read_token(AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE, path).await?)
        }
    };
    let token = token.as_deref();
    let header = token.map(|token| ("authorization", token));
    let call = Call { method: "GET", header, secrets: token.as_slice(), ..Call::default() };
    Keys::from_json(&service.call(call).await?).map_err(|what| malformed(service, &what))
}

/// Speaks IMDSv2 only: every instance supports it, and many forbid version 1.
async fn instance(service: &Service) -> ArchiveResult<Keys> {
    let header = Some(("x-aws-ec2-metadata-token-ttl-seconds", "300"));
    let call = Call { method: "PUT", path: "latest/api/token", header, ..Call::default() };
    let token = service.call(call).await?;
    let token = token.trim();
    let (header, secrets) = (Some(("x-aws-ec2-metadata-token", token)), &[token]);
    let call = Call { method: "GET", path: INSTANCE_ROLES, header, body: "", secrets };
    let roles = service.call(call).await;
    let roles = roles.map_err(|error| {
        ArchiveError::Transient(format!("cannot find the instance's role: {error}"))
    })?;
    let role =
        roles.split_whitespace().next().ok_or_else(|| malformed(service, &"has no role".into()))?;
    let path = format!("{INSTANCE_ROLES}{role}");
    let call = Call { method: "GET", path: &path, header, body: "", secrets };
    Keys::from_json(&service.call(call).await?).map_err(|what| malformed(service, &what))
}

fn malformed(service: &Service, what: &Malformed) -> ArchiveError {
    ArchiveError::Transient(format!("the response of {service} {what}"))
}

async fn read_token(variable: Variable, path: &Path) -> ArchiveResult<String> {
    let path = path.to_owned();
    blocking(move || file::token(&variable, &path)).await
}

/// Reads a file on another thread, so that a slow volume delays no request. Another program
/// replaces the file, so a retry may succeed.
async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, SetupError> + Send + 'static,
) -> ArchiveResult<T> {
    let read = tokio::task::spawn_blocking(read).await;
    let read = read.map_err(|error| ArchiveError::Transient(error.to_string()))?;
    read.map_err(|SetupError(why)| ArchiveError::Transient(why))
}

/// The secrets of these settings come from variables, which are text.
fn text(secret: &Secret) -> String {
    String::from_utf8_lossy(secret.expose()).into_owned()
}
