//! Starcite with other software: its clients, generated ones, browsers, and the manual's examples.

mod ai_chat;
mod chat_app;
mod clients;
mod demo;
mod deployment;
mod durable_chat;
mod event_sources;
mod manual;
mod official_client;
mod openapi;
mod protocol_page;
mod readme;
mod tutorial;
