//! The bytes that answers take in Redis and in PostgreSQL.
//!
//! Both keep an event's session, position, time, type and payload. Starcite also keeps the actor,
//! the producer, the tenant and the run.

use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;

use services::Postgres;

use crate::options::{Form, Peer};
use crate::peer::PeerServer;
use crate::redis::command;
use crate::scenario::model_output::Answer;
use crate::scenario::stored::file_bytes;

/// Sizes in bytes, by name.
pub(super) type Sizes = Vec<(&'static str, u64)>;

const TABLE: &str = "create table events (session text, seq bigint, inserted_at timestamptz, \
    type text, payload jsonb, primary key (session, seq)); \
    create unlogged table tokens (session text, seq bigint, payload text)";

/// Writes each answer to a stream.
pub(super) fn redis(parent: &Path, form: Form, answers: &[Answer]) -> Result<Sizes, String> {
    let server = PeerServer::start(Peer::Redis, parent)?;
    let measure = || {
        let mut stream = BufReader::new(TcpStream::connect(server.address)?);
        let mut memory = 0;
        for (number, answer) in answers.iter().enumerate() {
            let key = session(number);
            let add = |json| command(&["XADD", &key, "*", "type", form.kind(), "payload", json]);
            let mut commands: String = answer.payloads.iter().map(|json| add(json)).collect();
            commands += &command(&["MEMORY", "USAGE", &key, "SAMPLES", "0"]);
            let usage = exchange(&mut stream, &commands, ':')?;
            memory += usage.parse::<u64>().map_err(io::Error::other)?;
        }
        exchange(&mut stream, &command(&["SAVE"]), '+')?;
        let files = |prefix| file_bytes(server.scratch.path(), prefix);
        let (log, snapshot) = (files("appendonly")?, files("dump.rdb")?);
        io::Result::Ok(vec![("memory", memory), ("log (AOF)", log), ("snapshot (RDB)", snapshot)])
    };
    measure().map_err(|error| format!("redis-server: {error}"))
}

/// Sends commands, and returns the first line of their responses that has the type `kind`.
fn exchange(stream: &mut BufReader<TcpStream>, commands: &str, kind: char) -> io::Result<String> {
    stream.get_mut().write_all(commands.as_bytes())?;
    for line in stream.lines() {
        let line = line?;
        if let Some(value) = line.strip_prefix(kind) {
            return Ok(value.to_owned());
        }
        if line.starts_with('-') {
            return Err(io::Error::other(line));
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Writes all answers at once to a table, with a transaction for each token.
///
/// # Panics
/// If PostgreSQL cannot be started, or refuses a statement.
pub(super) fn postgres(form: Form, answers: &[Answer]) -> Sizes {
    let server = Postgres::start();
    let query = |statements: &str| server.query("postgres", statements);
    let number = |of: &str| query(&format!("select {of}")).parse::<u64>().expect("it is a size");
    let rows = answers.iter().enumerate().flat_map(|(number, answer)| {
        let row = move |(seq, json)| format!("{}\t{seq}\t{json}\n", session(number));
        (1..).zip(&answer.payloads).map(row)
    });
    let file = server.file("tokens", &rows.collect::<String>());
    query(&format!("{TABLE}; copy tokens from '{file}'"));
    let log_start = query("select pg_current_wal_insert_lsn()");
    query(&format!(
        "do $$ declare token record; begin for token in select * from tokens order by seq loop \
         insert into events values (token.session, token.seq, now(), '{}', token.payload::jsonb); \
         commit; end loop; end $$",
        form.kind()
    ));
    let log = number(&format!("pg_current_wal_insert_lsn() - '{log_start}'"));
    let (table, index) = (number("pg_table_size('events')"), number("pg_indexes_size('events')"));
    vec![("log (WAL)", log), ("table", table), ("index", index), ("table and index", table + index)]
}

/// An id of the length that Starcite generates.
fn session(number: usize) -> String {
    format!("ses_{number:020}")
}
