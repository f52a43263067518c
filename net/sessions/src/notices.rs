//! Warnings for operators, in addition to those about what a node monitors itself.

use std::sync::{Arc, Mutex, PoisonError};

/// One text per warning, which follows the node's name. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Notices {
    current: Arc<Mutex<Vec<String>>>,
}

impl Notices {
    /// Replaces the warnings. Returns whether they have changed.
    pub fn set(&self, notices: Vec<String>) -> bool {
        let mut known = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let is_news = *known != notices;
        *known = notices;
        is_news
    }

    pub fn get(&self) -> Vec<String> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
