use model::claims::Scope::{self, Append, Create, Read};
use serde_json::{Value, json};

use super::settings;
use crate::auth::claims::Claims;

const NOW: u64 = 1_800_000_000;

const ISSUER: [(&str, &str); 4] = [
    ("STARCITE_AUTH_JWT_REACH", "tenant"),
    ("STARCITE_AUTH_JWT_ISSUER", "https://issuer.example"),
    ("STARCITE_AUTH_JWT_AUDIENCE", "starcite-api"),
    ("STARCITE_AUTH_JWKS_URL", "https://issuer.example/jwks.json"),
];

/// The claims that a server with these settings reads from the usual claims, changed by `other`;
/// null removes one.
fn read(more: &[(&str, &str)], other: Value) -> Result<Claims, String> {
    let mut claims = json!({
        "iss": "https://issuer.example", "aud": "starcite-api", "exp": NOW + 60, "tenant_id": "acme",
        "sub": "user:ann", "scope": "session:read",
    });
    let all = claims.as_object_mut().unwrap();
    all.extend(other.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    let settings = settings(ISSUER.iter().chain(more).copied()).unwrap();
    Claims::read(claims.to_string().as_bytes(), &settings, NOW).map_err(|flaw| flaw.into_owned())
}

#[track_caller]
fn refuses(more: &[(&str, &str)], other: Value, why: &str) {
    let flaw = read(more, other.clone()).expect_err("it is refused");
    assert!(flaw.contains(why), "{other}: {flaw}");
}

#[test]
fn times_may_have_fractions() {
    for (exp, ends) in [
        (json!(NOW as f64 + 0.5), NOW),
        (json!(1.8e9), NOW),
        (json!(u64::MAX), 253_402_300_799),
        (json!(NOW - 1), NOW - 1),
    ] {
        assert_eq!(read(&[], json!({"exp": exp})).map(|claims| claims.expires_at), Ok(ends));
    }
    assert!(read(&[], json!({"nbf": NOW as f64 + 0.5, "iat": NOW as f64 + 0.5})).is_ok());
    refuses(&[], json!({"exp": NOW as f64 - 1.5}), "expired");
    for exp in [json!("soon"), json!(-1.5), json!(1e300), Value::Null] {
        refuses(&[], json!({"exp": exp}), "must end");
    }
}

#[test]
fn null_is_a_value_and_the_last_of_two_claims_counts() {
    let read = |more: &str| {
        let usual = r#""iss":"https://issuer.example","aud":"starcite-api","exp":1900000000,
            "tenant_id":"acme","sub":"user:ann","scope":"session:read""#;
        let settings = settings(ISSUER).unwrap();
        Claims::read(format!("{{{usual},{more}}}").as_bytes(), &settings, NOW)
    };
    for refused in [
        r#""nbf":null"#,
        r#""iat":null"#,
        r#""exp":null"#,
        r#""exp":1"#,
        r#""\u0065xp":1"#,
        r#""nbf":1,"nbf":1900000000"#,
        r#""aud":null"#,
        r#""a":"\ud83d""#,
        r#""exp":{"$serde_json::private::Number":"1900000000"}"#,
    ] {
        assert!(read(refused).is_err(), "{refused}");
    }
    for accepted in [r#""nbf":null,"nbf":1"#, r#""scopes":null"#, r#""session_id":null"#] {
        assert!(read(accepted).is_ok(), "{accepted}");
    }
    assert_eq!(&*read(r#""sub":"user:b\u006fb""#).unwrap().principal.id, "bob");
}

#[test]
fn a_refusal_shows_the_claim_and_what_it_should_be() {
    let slash = "iss is \"https://issuer.example/\", but STARCITE_AUTH_JWT_ISSUER is \
                 \"https://issuer.example\"; they differ by the slash at the end";
    refuses(&[], json!({"iss": "https://issuer.example/"}), slash);
    refuses(&[], json!({"iss": null}), "iss is missing, but");
    refuses(&[], json!({"iss": "x".repeat(9_999)}), "xxx..., but");
    refuses(&[], json!({"aud": ["a", "b"]}), "aud is [\"a\",\"b\"], but");
    refuses(&[], json!({"sub": "ann"}), "STARCITE_AUTH_JWT_PRINCIPAL");
    refuses(&[], json!({"sub": "auth0|ann:x"}), "STARCITE_AUTH_JWT_PRINCIPAL");
}

#[test]
fn settings_name_the_claims() {
    let tenant = |more: &[(&str, &str)], other| {
        read(more, other).map(|claims| claims.principal.tenant_id.to_string())
    };
    let claim = |name| [("STARCITE_AUTH_JWT_TENANT_CLAIM", name)];
    assert_eq!(tenant(&claim("org.id"), json!({"org": {"id": "o"}})), Ok("o".into()));
    assert_eq!(
        tenant(&claim("org.id"), json!({"org.id": "a", "org": {"id": "b"}})),
        Ok("a".into())
    );
    let address = "https://acme.example/claims.tenant";
    assert_eq!(tenant(&claim(address), json!({address: "web"})), Ok("web".into()));
    let inner = json!({"https://acme.example/claims": {"tenant": "inner"}});
    assert_eq!(tenant(&claim(address), inner), Ok("inner".into()));
    assert_eq!(tenant(&[("STARCITE_AUTH_JWT_TENANT", "all")], json!({})), Ok("all".into()));
    for other in [json!({}), json!({"org": "o"}), json!({"org": {"id": 5}})] {
        refuses(&claim("org.id"), other, "name a tenant in org.id");
    }

    let scopes = |more: &[(&str, &str)], other| read(more, other).map(|claims| claims.scopes);
    let roles = ("STARCITE_AUTH_JWT_SCOPE_CLAIM", "realm_access.roles,scp");
    let map =
        ("STARCITE_AUTH_JWT_SCOPE_MAP", "a=b=session:read, writer=session:append+session:create");
    let nested = json!({"realm_access": {"roles": ["writer", 5, "other"]}, "scp": "x a=b"});
    assert_eq!(scopes(&[roles, map], nested.clone()), Ok(vec![Create, Read, Append]));
    assert_eq!(scopes(&[roles], nested), Ok(Vec::new()), "names of no scope allow nothing");
    assert_eq!(scopes(&[roles], json!({"scp": ["session:append"]})), Ok(vec![Append]));
    assert_eq!(scopes(&[map], json!({"scope": "session:read"})), Ok(Vec::new()));
    assert_eq!(scopes(&[map], json!({"scopes": ["a=b"]})), Ok(vec![Read]));
    let always = ("STARCITE_AUTH_JWT_SCOPES", "session:read, session:append");
    assert_eq!(scopes(&[always], json!({"scope": null})), Ok(vec![Read, Append]));
    assert_eq!(
        scopes(&[], json!({"scopes": Scope::ALL.map(Scope::name)})),
        Ok(Scope::ALL.to_vec())
    );
    refuses(&[roles], json!({}), "texts in realm_access.roles or scp");

    let client = ("STARCITE_AUTH_JWT_AUDIENCE_CLAIM", "client_id");
    assert!(read(&[client], json!({"aud": null, "client_id": "starcite-api"})).is_ok());
    refuses(&[client], json!({}), "client_id is missing");

    let session = |more: &[(&str, &str)], other| {
        read(more, other).map(|claims| claims.session.map(|id| id.as_str().to_owned()))
    };
    let login = json!({"session_id": "login", "chat": "c"});
    let name = |name| [("STARCITE_AUTH_JWT_SESSION_CLAIM", name)];
    assert_eq!(session(&[], login.clone()), Ok(Some("login".into())));
    assert_eq!(session(&name("chat"), login.clone()), Ok(Some("c".into())));
    assert_eq!(session(&name("none"), login), Ok(None));
    refuses(&name("chat"), json!({"chat": ""}), "chat must be a text");

    for (kind, sub) in [("user", "auth0|65f1"), ("service", "agent:x"), ("agent", "a")] {
        let claims = read(&[("STARCITE_AUTH_JWT_PRINCIPAL", kind)], json!({"sub": sub})).unwrap();
        assert_eq!((&*claims.principal.kind, &*claims.principal.id), (kind, sub));
    }
    refuses(&[("STARCITE_AUTH_JWT_PRINCIPAL", "user")], json!({"sub": ""}), "who acts in sub");
}

#[test]
fn settings_that_contradict_each_other_are_refused() {
    let scopes = ("STARCITE_AUTH_JWT_SCOPES", "session:read");
    let tenant = ("STARCITE_AUTH_JWT_TENANT", "acme");
    let map = |text| [("STARCITE_AUTH_JWT_SCOPE_MAP", text)];
    for (more, why) in [
        (&[scopes, ("STARCITE_AUTH_JWT_SCOPE_CLAIM", "scp")][..], "SCOPE_CLAIM must not be set"),
        (&[scopes, ("STARCITE_AUTH_JWT_SCOPE_MAP", "a=b")], "SCOPE_MAP must not be set"),
        (&[tenant, ("STARCITE_AUTH_JWT_TENANT_CLAIM", "org")], "TENANT_CLAIM must not be set"),
        (&[(scopes.0, "read")], "names the scope \"read\"; there are session:create, session:read"),
        (&map("a"), "holds \"a\", which is not NAME=SCOPE+SCOPE"),
        (&map("a="), "names the scope \"\""),
        (&[("STARCITE_AUTH_JWT_PRINCIPAL", "root")], "\"root\" (one of user, agent, service)"),
        (&[("STARCITE_AUTH_JWT_REACH", "all")], "\"all\" (one of own, tenant)"),
    ] {
        let problem = settings(ISSUER.iter().chain(more).copied()).unwrap_err();
        assert!(problem.contains(why), "{problem}");
    }
}
