//! Tests the settings that `docs/reference/auth.md` recommends for each provider, with keys and
//! tokens in that provider's format.

use std::collections::BTreeSet;

use model::claims::Reach;
use model::claims::Scope::{self, Append, Create, Read};
use model::config::JwtSettings;
use serde_json::{Value, json};

use super::pair::Pair;
use super::settings;
use crate::auth::claims::{Claims, Flaw};
use crate::auth::key::parse;
use crate::auth::token::Jwt;

const MANUAL: &str = include_str!("../../../../../docs/reference/auth.md");
const NOW: u64 = 1_800_000_000;

/// The format of a provider's tokens, and what the server reads from them.
struct Provider {
    name: &'static str,
    algorithm: &'static str,
    /// The fields of its keys beside their numbers and key ids.
    key: Value,
    claims: Value,
    tenant: &'static str,
    id: &'static str,
    scopes: &'static [Scope],
}

fn providers() -> [Provider; 8] {
    let certificate = json!({"use": "sig", "x5t": "aGFzaA", "x5c": ["MIIC"]});
    let rs256 = json!({"use": "sig", "alg": "RS256"});
    let user = "0b4a2c4e-9d8e-4f7b-8f0e-0a7c2f6f3f10";
    [
        Provider {
            name: "Keycloak",
            algorithm: "RS256",
            key: json!({"use": "sig", "alg": "RS256", "x5t": "aGFzaA", "x5t#S256": "aGFzaA", "x5c": ["MIIC"]}),
            claims: json!({
                "iss": "https://keycloak.example/realms/acme", "aud": "account", "azp": "chat", "typ": "Bearer",
                "sub": user, "sid": "3f", "acr": "1", "jti": "onrtac:5d", "scope": "openid email profile",
                "realm_access": {"roles": ["default-roles-acme", "offline_access", "writer"]},
                "resource_access": {"account": {"roles": ["manage-account"]}}, "preferred_username": "ann",
            }),
            tenant: "acme",
            id: user,
            scopes: &[Create, Read, Append],
        },
        Provider {
            name: "Microsoft Entra",
            algorithm: "RS256",
            key: json!({
                "use": "sig", "x5t": "aGFzaA", "x5c": ["MIIC"],
                "issuer": "https://login.microsoftonline.com/8f1c3a52-6f0b-4d0e-9c57-2b1a4de7a001/v2.0",
            }),
            claims: json!({
                "iss": "https://login.microsoftonline.com/8f1c3a52-6f0b-4d0e-9c57-2b1a4de7a001/v2.0",
                "aud": "5f0c1d22-3b7e-4c7a-8d35-7f1f0c9e1b02", "azp": "a1", "azpacr": "0", "ver": "2.0",
                "tid": "8f1c3a52-6f0b-4d0e-9c57-2b1a4de7a001", "oid": user, "sub": "AAAAAAAAAAAAAAAAAAAAAIkzqFVrSaSaFHy782bbtaQ",
                "scp": "Sessions.Read Sessions.Write", "uti": "b", "rh": "0.",
            }),
            tenant: "8f1c3a52-6f0b-4d0e-9c57-2b1a4de7a001",
            id: "AAAAAAAAAAAAAAAAAAAAAIkzqFVrSaSaFHy782bbtaQ",
            scopes: &[Create, Read, Append],
        },
        Provider {
            name: "Auth0",
            algorithm: "RS256",
            key: json!({"use": "sig", "alg": "RS256", "x5t": "aGFzaA", "x5c": ["MIIC"]}),
            claims: json!({
                "iss": "https://acme.eu.auth0.com/", "sub": "auth0|65f1c0ffee", "azp": "AbC", "org_id": "org_9ybsU1dN2dKfDkBi",
                "aud": ["https://chat.example", "https://acme.eu.auth0.com/userinfo"], "scope": "openid profile",
                "permissions": ["session:read", "session:append"],
            }),
            tenant: "org_9ybsU1dN2dKfDkBi",
            id: "auth0|65f1c0ffee",
            scopes: &[Read, Append],
        },
        Provider {
            name: "Amazon Cognito",
            algorithm: "RS256",
            key: rs256.clone(),
            claims: json!({
                "iss": "https://cognito-idp.eu-west-1.amazonaws.com/eu-west-1_AbCdEf123", "client_id": "7ab3example",
                "sub": user, "username": user, "token_use": "access", "version": 2, "event_id": "e", "origin_jti": "o",
                "cognito:groups": ["writers"], "scope": "aws.cognito.signin.user.admin",
            }),
            tenant: "acme",
            id: user,
            scopes: &[Create, Read, Append],
        },
        Provider {
            name: "Okta",
            algorithm: "RS256",
            key: rs256.clone(),
            claims: json!({
                "ver": 1, "jti": "AT.x", "iss": "https://acme.okta.com/oauth2/default", "aud": "api://default",
                "cid": "0oa1", "uid": "00u1", "scp": ["openid", "session:read"], "sub": "ann@acme.example",
            }),
            tenant: "acme",
            id: "ann@acme.example",
            scopes: &[Read],
        },
        Provider {
            name: "Supabase",
            algorithm: "ES256",
            key: json!({"alg": "ES256", "ext": true, "key_ops": ["verify"]}),
            claims: json!({
                "iss": "https://abcdefghijklmnop.supabase.co/auth/v1", "aud": "authenticated", "role": "authenticated",
                "sub": user, "session_id": "c1b2a3", "email": "ann@acme.example", "phone": "", "aal": "aal1",
                "app_metadata": {"provider": "email", "tenant_id": "acme"}, "user_metadata": {"tenant_id": "other"},
                "amr": [{"method": "password", "timestamp": NOW}], "is_anonymous": false,
            }),
            tenant: "acme",
            id: user,
            scopes: &[Create, Read, Append],
        },
        Provider {
            name: "Clerk",
            algorithm: "RS256",
            key: rs256,
            claims: json!({
                "iss": "https://clerk.chat.example", "azp": "https://chat.example", "sid": "sess_1", "sts": "active",
                "sub": "user_2abc", "v": 2, "fva": [0, -1], "o": {"id": "org_2xyz", "rol": "admin", "slg": "acme"},
            }),
            tenant: "org_2xyz",
            id: "user_2abc",
            scopes: &[Create, Read, Append],
        },
        Provider {
            name: "Google",
            algorithm: "RS256",
            key: certificate,
            claims: json!({
                "iss": "https://accounts.google.com", "azp": "1234-web.apps.googleusercontent.com",
                "aud": "1234-web.apps.googleusercontent.com", "sub": "110169484474386276334", "hd": "acme.example",
                "email": "ann@acme.example", "email_verified": true, "at_hash": "HK6E",
            }),
            tenant: "acme.example",
            id: "110169484474386276334",
            scopes: &[Create, Read, Append],
        },
    ]
}

/// The settings in each row of the table of providers in `docs/reference/auth.md`.
fn rows() -> Vec<(&'static str, JwtSettings)> {
    let (_, table) = MANUAL.split_once("\n| provider | settings |").expect("the manual has it");
    let rows = table.split("\n\n").next().unwrap().lines().skip(2);
    rows.map(|row| {
        let name = row.split('|').nth(1).unwrap().trim();
        let marked = row.split('`').skip(1).step_by(2);
        (name, settings(marked.filter_map(|text| text.split_once('='))).expect(name))
    })
    .collect()
}

#[test]
fn the_manual_says_what_each_provider_needs() {
    let (rows, providers) = (rows(), providers());
    let named: BTreeSet<&str> = rows.iter().map(|(name, _)| *name).collect();
    assert_eq!(named, providers.iter().map(|provider| provider.name).collect());
    for provider in &providers {
        let (name, pair) = (provider.name, Pair::of(provider.algorithm));
        let (_, settings) = rows.iter().find(|(row, _)| *row == name).unwrap();
        assert_eq!(settings.claims.reach, Reach::Own, "{name}");
        let mut key = pair.jwk("k1");
        key.as_object_mut().unwrap().extend(provider.key.as_object().unwrap().clone());
        // Keycloak publishes such a key as well, and other providers may.
        let mut other = Pair::of("RS256").jwk("k2");
        (other["use"], other["alg"]) = (json!("enc"), json!("RSA-OAEP"));
        let set = json!({"keys": [other, key]}).to_string();
        let (keys, others) = parse(set.as_bytes()).unwrap();
        assert_eq!((keys.len(), others.len()), (1, 1), "{name}: {others:?}");

        let read = |more: Value| -> Result<Claims, Flaw> {
            let mut claims = provider.claims.clone();
            let all = claims.as_object_mut().unwrap();
            all.extend([("iat".to_owned(), json!(NOW)), ("exp".to_owned(), json!(NOW + 3600))]);
            all.extend(more.as_object().unwrap().clone());
            let token = pair.token(provider.algorithm, "k1", &claims);
            let jwt = Jwt::parse(&token)?;
            assert!(keys[0].is_for(&jwt.kid, jwt.algorithm), "{name}");
            assert!(keys[0].signed(jwt.algorithm, jwt.signed, &jwt.signature), "{name}");
            Claims::read(&jwt.claims, settings, NOW)
        };
        let claims = read(json!({})).expect(name);
        assert_eq!(&*claims.principal.tenant_id, provider.tenant, "{name}");
        assert_eq!((&*claims.principal.kind, &*claims.principal.id), ("user", provider.id));
        assert_eq!((&*claims.scopes, claims.session), (provider.scopes, None), "{name}");
        assert!(read(json!({"aud": "x", "azp": "x", "client_id": "x"})).is_err(), "{name}");
        assert!(read(json!({"iss": "https://other.example"})).is_err(), "{name}");
    }
}
