//! A chat whose answers are Durable Streams, with the AI SDK's transport for them as it is published.

use crate::browser::Browser;
use crate::chat_app::{ChatApp, Sources, counted};
use crate::server::Server;

const SOURCES: Sources = Sources {
    packages: &[
        "@durable-streams/aisdk-transport@0.0.7",
        "ai@6.0.347",
        "@ai-sdk/react@3.0.328",
        "react@19.3.1",
        "react-dom@19.3.1",
        "zod@4.6.7",
        "esbuild@0.28.2",
    ],
    server: include_str!("durable_chat/app.mjs"),
    page: include_str!("durable_chat/page.jsx"),
};

#[test]
fn a_reloaded_page_and_a_second_one_show_the_whole_answer() {
    const WORDS: u32 = 100;
    let server = Server::start_with(&[]);
    let app = ChatApp::start(&server, &SOURCES, WORDS);
    let mut page = Browser::open(&app.url);
    page.await_true("window.chat?.status === 'ready'");
    page.value("void chat.sendMessage({ text: 'Count!' })");
    page.await_true("2 < (texts[1] ?? '').length");
    page.reload();
    page.await_true("window.chat?.status === 'streaming' && 2 < (texts[1] ?? '').length");
    let mut second = Browser::open(&app.url);
    for page in [&mut page, &mut second] {
        page.await_true("window.chat?.status === 'ready' && texts.length === 2");
        assert_eq!(page.value("texts.length"), 2);
        assert_eq!(page.value("texts[1]"), counted(WORDS));
    }
}
