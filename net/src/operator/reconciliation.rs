//! Connects operators to the task that compares the node with its archive.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::error::{Code, Refusal};
use model::health::Cause;
use model::limits::ANSWER_SECONDS;
use model::reconcile::Order;
use runtime::rt;
use serde_json::{Value, json};
use sessions::Notices;

use super::Operator;

const CAUSES: [Cause; 4] = [
    Cause::BehindArchive,
    Cause::ArchiveChanged,
    Cause::ArchiveIncomplete,
    Cause::ArchiveEventsLost,
];
const POLL: Duration = Duration::from_millis(20);

/// The task's problems, and the operator's order for it. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Reconciliation {
    /// One for each of [`CAUSES`].
    notices: [Notices; 4],
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    causes: Vec<Cause>,
    order: Option<Order>,
    is_taken: bool,
}

impl Reconciliation {
    /// Gives the task the order that waits.
    pub fn take_order(&self) -> Option<Order> {
        let mut state = self.state();
        state.order.filter(|_| !std::mem::replace(&mut state.is_taken, true))
    }

    /// Replaces the problems, and completes the order that was taken.
    pub fn publish(&self, problems: &[(Cause, String)]) {
        // An operator who sees a problem must be able to overrule it.
        let mut state = self.state();
        for (cause, notices) in CAUSES.iter().zip(&self.notices) {
            notices
                .set(problems.iter().filter(|it| it.0 == *cause).map(|it| it.1.clone()).collect());
        }
        state.causes = problems.iter().map(|(cause, _)| *cause).collect();
        if std::mem::take(&mut state.is_taken) {
            state.order = None;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Operator {
    #[must_use]
    pub fn with_reconciliation(mut self, reconciliation: Reconciliation) -> Operator {
        self.notices.extend(CAUSES.into_iter().zip(reconciliation.notices.clone()));
        Operator { reconciliation, ..self }
    }

    /// Carries out an order, if the node has the problem that the order overrules. No order applies
    /// to a problem that the operator has not seen yet.
    pub(super) async fn overrule(&self, order: Order) -> Result<Value, Refusal> {
        if self.archive.is_none() {
            return Err(Refusal::because(Code::InvalidParameter, "this node has no archive"));
        }
        let causes: &[Cause] = match order {
            Order::AcceptLoss => &[Cause::ArchiveEventsLost, Cause::ArchiveChanged],
            Order::SkipComparison => &[Cause::BehindArchive],
        };
        let state = || self.reconciliation.state();
        let has_problem = state().causes.iter().any(|cause| causes.contains(cause));
        let obeyed = async {
            while *state().order.get_or_insert(order) != order {
                rt::sleep(POLL).await;
            }
            while state().order == Some(order) {
                rt::sleep(POLL).await;
            }
        };
        if has_problem {
            rt::timeout(Duration::from_secs(ANSWER_SECONDS), obeyed)
                .await
                .ok_or(Code::RaftTimeout)?;
        }
        Ok(json!({"changed": has_problem}))
    }
}
