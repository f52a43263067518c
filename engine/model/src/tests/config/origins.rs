use super::{reads, refuses_with};
use crate::config::AllowedOrigins;

const NAME: &str = "STARCITE_ALLOWED_ORIGINS";

#[test]
fn origins_are_read_as_browsers_send_them() {
    let listed = "HTTPS://Chat.Intranet:443/, http://10.0.0.1:8080,http://[fd00::1]:80,app://x";
    let sent = ["https://chat.intranet", "http://10.0.0.1:8080", "http://[fd00::1]", "app://x"];
    let expected = AllowedOrigins::LocalAnd(sent.map(Box::from).into());
    assert_eq!(reads(&[(NAME, listed)]).allowed_origins, expected);
    assert_eq!(reads(&[]).allowed_origins, AllowedOrigins::LocalAnd(Vec::new()));
    assert_eq!(reads(&[(NAME, "*")]).allowed_origins, AllowedOrigins::Any);
    for text in ["chat.intranet", "null", "https://*.intranet", "https://a/chat", "http://a,*"] {
        refuses_with(&[(NAME, text)], &["invalid origin for STARCITE_ALLOWED_ORIGINS"]);
    }
}

#[test]
fn a_server_with_authentication_accepts_every_origin() {
    let tokens = [
        ("STARCITE_AUTH_MODE", "jwt"),
        ("STARCITE_AUTH_BACKEND_TOKENS", "true"),
        ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes"),
    ];
    for settings in [&tokens[..], &[("FASTPACA_API_KEY", "key")]] {
        assert_eq!(reads(settings).allowed_origins, AllowedOrigins::Any);
        refuses_with(&[settings, &[(NAME, "https://a")]].concat(), &[NAME, "unset it"]);
    }
}
