//! What a chat product needs from its storage.

use std::error::Error;
use std::{fmt, iter};

use crate::scenario::model_output::Answer;

pub(super) const TITLE: &str = "The colors of the sky";
/// The chats of a sidebar, which is also the number that each user begins with.
pub(crate) const SIDEBAR_CHATS: usize = 20;
/// The most tokens that a writer sends before it waits for their acknowledgement.
/// The TypeScript client ends an upload after about as much time.
pub(super) const UPLOAD_TOKENS: usize = 200;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;
pub(crate) type Result<T> = std::result::Result<T, Failure>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Chat {
    pub(crate) user: usize,
    pub(crate) number: usize,
}

pub(crate) trait Store {
    /// An answer that is being written.
    type Run;

    async fn create(&self, chat: Chat) -> Result<()>;
    async fn delete(&self, chat: Chat) -> Result<()>;
    /// The ids of a user's most recent chats.
    async fn sidebar(&self, user: usize) -> Result<Vec<String>>;
    /// The texts of the last messages, for a browser, or of all, for a worker. A missing chat has
    /// none.
    async fn messages(&self, chat: Chat, last: Option<usize>) -> Result<Vec<String>>;
    /// Stores a question, and returns its position.
    async fn ask(&self, chat: Chat, text: &str) -> Result<u64>;
    async fn begin(&self, chat: Chat, question: u64) -> Result<Self::Run>;
    /// Follows an answer of so many tokens that has begun.
    async fn follow(&self, chat: Chat, question: u64, tokens: u32) -> Result<impl Reader>;
    async fn write(&self, run: &mut Self::Run, payload: &str) -> Result<()>;
    /// Returns when the whole answer is durable.
    async fn end(&self, run: Self::Run, text: &str) -> Result<()>;
    /// Stores at once what a live answer would leave behind.
    async fn import(&self, chat: Chat, question: u64, answer: &Answer) -> Result<()>;
}

pub(crate) trait Reader {
    /// The payload of the next token; `None` at the answer's end.
    async fn token(&mut self) -> Result<Option<String>>;
}

/// Its id.
impl fmt::Display for Chat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "chat-{}-{}", self.user, self.number)
    }
}

/// A user's name in access tokens, and as the owner of chats.
pub(super) fn principal(user: usize) -> String {
    format!("user:{user}")
}

/// A failure with its causes, since PostgreSQL's client keeps the server's message in a cause.
pub(crate) fn explain(failure: &Failure) -> String {
    let causes = iter::successors(failure.source(), |&cause| cause.source());
    causes.fold(failure.to_string(), |text, cause| format!("{text}: {cause}"))
}
