//! The backend tokens in use whose issue time is in the future. A revocation covers only earlier
//! tokens, so one from a machine with a wrong clock would outlast it. The node refuses such a token
//! until its time comes, and from then on a revocation can cover it.

use std::collections::BTreeMap;
use std::time::Duration;

use model::ids::Micros;
use model::intent::CallerName;
use model::limits::EXPIRING_TOKENS_MAX;

/// How far the clock that signs may be ahead.
const SKEW_MAX: Duration = Duration::from_secs(60);
/// How long a token counts as in use after a refused request.
const IN_USE: Duration = Duration::from_secs(3_600);
/// A node's report is small.
const NAMED_MAX: usize = 3;

/// The time of each token's last refusal, by backend and issue time.
#[derive(Debug, Default)]
pub(super) struct Postdated(BTreeMap<(CallerName, Micros), Micros>);

impl Postdated {
    /// Whether a token must be refused. One that a node issues after a revocation has at least that
    /// revocation's time, whatever the clocks say, and the next revocation covers it.
    pub(super) fn applies(issued_at: Micros, revoked_before: Option<Micros>, now: Micros) -> bool {
        SKEW_MAX < between(now, issued_at) && revoked_before < Some(issued_at)
    }

    pub(super) fn note(&mut self, name: &CallerName, issued_at: Micros, now: Micros) {
        let key = (name.clone(), issued_at);
        let has_room = self.0.len() < EXPIRING_TOKENS_MAX || self.0.contains_key(&key);
        if has_room && self.0.insert(key, now).is_none() {
            tracing::warn!(backend = %name, %issued_at, "backend token was issued in the future");
        }
    }

    /// The text for `status`. Forgets the tokens that are out of use or revoked.
    pub(super) fn notice(
        &mut self,
        now: Micros,
        revoked_before: impl Fn(&CallerName) -> Option<Micros>,
    ) -> Option<String> {
        self.0.retain(|(name, issued_at), refused_at| {
            between(*refused_at, now) < IN_USE && revoked_before(name) <= Some(*issued_at)
        });

        let describe = |(name, at): &(CallerName, Micros)| format!("{name} (issued at {at})");
        let mut parts = Vec::from_iter(self.0.keys().take(NAMED_MAX).map(describe));
        if NAMED_MAX < self.0.len() {
            parts.push(format!("and {} more that its log names", self.0.len() - NAMED_MAX));
        }
        (!parts.is_empty()).then(|| {
            format!(
                "has refused backend tokens that were issued in the future: {}; correct the wrong \
                 clock and issue new tokens. Such a token becomes valid at its issue time, and no \
                 earlier revocation covers it: revoke again after that time",
                parts.join(", ")
            )
        })
    }
}

fn between(earlier: Micros, later: Micros) -> Duration {
    Duration::from_micros(later.0.saturating_sub(earlier.0))
}
