//! Refuses variables that are meant for this server, but that it does not know. A server that
//! ignored one might run without its cluster, its archive, TLS or a key.

use super::variables::{OTHER_NAMES, Variable, other_names, variables};
use super::{OWN_PREFIXES, Problem, Reader, is_service_address, near_miss};

/// Prefixes of the variables of test suites, ours and the official SDK's. A server that a test
/// starts inherits them.
const TEST_PREFIXES: [&str; 5] =
    ["STARCITE_BENCH_", "STARCITE_FUZZ_", "STARCITE_LIVE_", "STARCITE_SMOKE_", "STARCITE_TEST_"];

impl Reader<'_> {
    /// Names all unknown variables at once, and no value: it may be a secret.
    pub(super) fn refuse_unknown(&self) -> Result<(), Problem> {
        let set = self.0.iter().filter(|(_, value)| !value.trim().is_empty());
        let refusals: Vec<String> = set.filter_map(|(name, _)| self.refusal_of(name)).collect();
        if refusals.is_empty() { Ok(()) } else { Err(Problem(refusals.join("; "))) }
    }

    fn refusal_of(&self, name: &str) -> Option<String> {
        let begins_with_any = |prefixes: &[&str]| prefixes.iter().any(|it| name.starts_with(it));
        if variables().any(|variable| variable.name == name)
            || begins_with_any(&TEST_PREFIXES)
            || self.describes_service(name)
        {
            return None;
        }

        let is_ours = begins_with_any(&OWN_PREFIXES);
        match near_miss::meant(name) {
            // Beside the setting itself, a similar name belongs to another program.
            Some(meant) if is_ours || !self.is_set_by_any_name(meant) => {
                Some(format!("{name} is not a setting: rename it to {}, or unset it", meant.name))
            }
            None if is_ours => Some(format!(
                "{name} is not a setting: unset it, or look its name up in docs/reference/config.md"
            )),
            Some(_) | None => None,
        }
    }

    fn is_set_by_any_name(&self, variable: &Variable) -> bool {
        let other_name = OTHER_NAMES.iter().find(|row| row.variable.name == variable.name);
        let setting = other_name.map_or(variable, |row| &row.setting);
        self.get(setting).is_some() || other_names(setting).any(|other| self.get(other).is_some())
    }

    /// Whether Kubernetes has added the variable for a Service, or Docker for a linked container.
    /// Their names can be anything, such as `starcite-peers`.
    fn describes_service(&self, name: &str) -> bool {
        let value = |name: &str| self.0.get(name).map_or("", String::as_str);
        let is_link = |alias: &str| value(&format!("{alias}_NAME")).starts_with('/');
        let words: Vec<&str> = name.split('_').collect();
        let is_about_service = |end_of_service: usize| match words[end_of_service..] {
            ["SERVICE", "HOST"] | ["SERVICE", "PORT", ..] => true,
            ["PORT"] => is_service_address(value(name)),
            ["PORT", port, "TCP" | "UDP" | "SCTP", ..] => port.parse::<u16>().is_ok(),
            ["NAME"] | ["ENV", ..] => is_link(&words[..end_of_service].join("_")),
            _ => false,
        };
        (1..words.len()).any(is_about_service)
    }
}
