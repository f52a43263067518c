//! A mock of the services that issue temporary S3 keys, on one port of the loopback address: STS at
//! `/`, a container's service at `/container`, and an instance's service below `/latest`.
//!
//! Each response has new keys. Every secret, in requests and in responses, contains `hunter2`, so
//! that a test can search for leaks. Errors repeat the secrets of the request.

use std::sync::{Arc, Mutex, MutexGuard};

use crate::http::{self, Request, Response};

const INSTANCE_TOKEN: &str = "hunter2-of-the-instance";
const INSTANCE_ROLES: &str = "/latest/meta-data/iam/security-credentials/";

#[derive(Debug, Clone)]
pub struct KeyIssuer {
    /// `http://127.0.0.1:PORT`.
    pub url: String,
    state: Arc<Mutex<State>>,
    /// Each request waits for it.
    pause: Arc<Mutex<()>>,
}

#[derive(Debug)]
struct State {
    /// The web identity token, and a container's authorization.
    token: String,
    expiration: String,
    /// The response to every request, instead of the right one.
    fault: Option<(&'static str, String)>,
    requests: usize,
    issued: usize,
    /// The keys up to this number have expired.
    expired: usize,
}

impl KeyIssuer {
    /// The only role that STS knows.
    pub const ROLE: &str = "arn:aws:iam::123456789012:role/archive";

    /// Issues keys to requests with this token.
    pub fn start(token: &str) -> KeyIssuer {
        let state = State {
            token: token.to_owned(),
            expiration: "2200-01-01T00:00:00Z".to_owned(),
            fault: None,
            requests: 0,
            issued: 0,
            expired: 0,
        };
        let (state, pause) = (Arc::new(Mutex::new(state)), Arc::default());
        let issuer = KeyIssuer { url: String::new(), state, pause };
        let shared = issuer.clone();
        let port = http::listen(move |request| {
            drop(shared.pause());
            shared.state().respond(request)
        });
        KeyIssuer { url: format!("http://127.0.0.1:{port}"), ..issuer }
    }

    /// The id, the secret and the session token of the keys with this number, from 1.
    pub fn keys(number: usize) -> [String; 3] {
        [format!("KEY{number}"), format!("hunter2-{number}"), format!("hunter2/+{number}==")]
    }

    /// Issues keys without a request.
    pub fn issue(&self) -> [String; 3] {
        self.state().issue()
    }

    pub fn set_token(&self, token: &str) {
        token.clone_into(&mut self.state().token);
    }

    /// The time that responses name. Stores go by [`KeyIssuer::expire`] alone.
    pub fn set_expiration(&self, time: &str) {
        time.clone_into(&mut self.state().expiration);
    }

    /// Sends this status and body to every request; `None` ends that.
    pub fn set_fault(&self, fault: Option<(&'static str, &str)>) {
        self.state().fault = fault.map(|(status, body)| (status, body.to_owned()));
    }

    /// Holds all responses back until the guard is dropped.
    pub fn pause(&self) -> MutexGuard<'_, ()> {
        self.pause.lock().expect("no test has failed")
    }

    /// Lets all keys expire that were issued so far.
    pub fn expire(&self) {
        let mut state = self.state();
        state.expired = state.issued;
    }

    pub fn requests(&self) -> usize {
        self.state().requests
    }

    /// Checks the key's id in a request's signature, and its session token, as a store does.
    ///
    /// # Errors
    /// The status of the refusal.
    pub(crate) fn check(&self, request: &Request) -> Result<(), &'static str> {
        let state = self.state();
        let signature = request.header("authorization").unwrap_or_default();
        let is_used = |number: &usize| {
            signature.contains(&format!(" Credential={}/", KeyIssuer::keys(*number)[0]))
        };
        let number = (1..=state.issued).find(is_used).ok_or("403 InvalidAccessKeyId")?;
        let [_, _, token] = KeyIssuer::keys(number);
        let name = "x-amz-security-token";
        if request.header(name) != Some(&token) || !signature.contains(name) {
            return Err("400 InvalidToken");
        }
        if number <= state.expired { Err("400 ExpiredToken") } else { Ok(()) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no test has failed")
    }
}

impl State {
    fn issue(&mut self) -> [String; 3] {
        self.issued += 1;
        KeyIssuer::keys(self.issued)
    }

    fn respond(&mut self, request: &Request) -> Response {
        self.requests += 1;
        if let Some((status, body)) = &self.fault {
            return Response::new(status, body.as_str());
        }
        let has_ttl = request.header("x-aws-ec2-metadata-token-ttl-seconds").is_some();
        let has_session = request.header("x-aws-ec2-metadata-token") == Some(INSTANCE_TOKEN);
        let role = request.target.strip_prefix(INSTANCE_ROLES);
        match (request.method.as_str(), request.target.as_str()) {
            ("POST", "/") => self.assume_role(request),
            ("GET", "/container") => match request.header("authorization").unwrap_or_default() {
                token if token == self.token => self.json(),
                token => Response::new("401 Unauthorized", format!("{token} is not valid\n")),
            },
            ("PUT", "/latest/api/token") if has_ttl => Response::new("200 OK", INSTANCE_TOKEN),
            ("GET", _) if role.is_some() && !has_session => Response::new("401 Unauthorized", ""),
            ("GET", _) if role == Some("") => Response::new("200 OK", "archive"),
            ("GET", _) if role == Some("archive") => self.json(),
            _ => Response::new("404 NotFound", ""),
        }
    }

    fn assume_role(&mut self, request: &Request) -> Response {
        let form = String::from_utf8_lossy(&request.body);
        let field = |name: &str| {
            let mut pairs = form.split('&').filter_map(|pair| pair.split_once('='));
            decode(pairs.find(|(key, _)| *key == name).unwrap_or_default().1)
        };
        let error = |code: &str, message: &str| {
            let error = format!("<Code>{code}</Code><Message>{message}</Message>");
            let body = format!("<ErrorResponse><Error>{error}</Error></ErrorResponse>");
            Response::new("400 BadRequest", body)
        };
        let is_valid = request.header("content-type") == Some("application/x-www-form-urlencoded")
            && field("Action") == "AssumeRoleWithWebIdentity"
            && field("Version") == "2011-06-15"
            && field("RoleArn") == KeyIssuer::ROLE
            && !field("RoleSessionName").is_empty();
        if !is_valid {
            return error("ValidationError", &form);
        }
        let token = field("WebIdentityToken");
        if token != self.token {
            return error("InvalidIdentityToken", &format!("{token}\nis not valid"));
        }
        let ([id, secret, token], expiration) = (self.issue(), &self.expiration);
        let body = format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\n\
             <SessionToken>{token}</SessionToken><SecretAccessKey>{secret}</SecretAccessKey>\n\
             <Expiration>{expiration}</Expiration><AccessKeyId>{id}</AccessKeyId>\n\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        );
        Response::new("200 OK", body)
    }

    fn json(&mut self) -> Response {
        let ([id, secret, token], expiration) = (self.issue(), &self.expiration);
        let body = format!(
            r#"{{"Code": "Success", "AccessKeyId": "{id}", "SecretAccessKey": "{secret}",
                "Token": "{token}", "Expiration": "{expiration}"}}"#
        );
        Response::new("200 OK", body)
    }
}

/// Decodes an ASCII value of a form.
fn decode(value: &str) -> String {
    let value = value.replace('+', " ");
    let mut parts = value.split('%');
    let mut decoded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (digits, rest) = part.split_at(2);
        decoded.push(u8::from_str_radix(digits, 16).expect("an escape has two digits").into());
        decoded.push_str(rest);
    }
    decoded
}
