//! The life of an id. An id can be used again after its session is deleted, so work that takes more
//! than one request names a [`Life`], never the id alone.

use rkyv::{Archive, Deserialize, Serialize};

use crate::api::SessionRow;
use crate::call::{Call, IntoCall};
use crate::fork::ForkOrigin;
use crate::ids::{Micros, SessionId};
use crate::request::Request;

const MICROS_PER_MILLISECOND: u64 = 1_000;

/// One session among all that have had its id.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Life {
    pub session: SessionId,
    pub created_at: Micros,
}

impl Life {
    /// A request that reaches this session alone.
    pub fn call<C: IntoCall>(&self, call: C) -> Call<C::Reply> {
        let call = call.of_life(Some(self.created_at));
        assert_eq!(call.0.session(), Some(&self.session), "a request is about its life's id");
        call
    }

    /// The same for a request of any kind.
    pub fn ask(&self, request: impl Into<Request>) -> Request {
        let request = request.into();
        assert_eq!(request.session(), Some(&self.session), "a request is about its life's id");
        request.of_life(self.created_at)
    }
}

impl Micros {
    /// Whether this time may be a `created_at` that has lost its microseconds, as it does in a
    /// JavaScript `Date`.
    pub fn is_whole_millisecond(self) -> bool {
        self.0.is_multiple_of(MICROS_PER_MILLISECOND)
    }

    /// Whether a client may mean this `created_at` by this time.
    pub fn names(self, created_at: Micros) -> bool {
        self == created_at || self.0 == created_at.0 - created_at.0 % MICROS_PER_MILLISECOND
    }
}

impl ForkOrigin {
    pub fn life(&self) -> Life {
        Life { session: self.session.clone(), created_at: self.created_at }
    }
}

impl SessionRow {
    pub fn life(&self) -> Life {
        Life { session: self.id.clone(), created_at: self.created_at }
    }
}
