//! The `topics` scenario: the server's memory for an idle topic of a client's socket.

use std::net::TcpStream;
use std::time::Duration;

use tungstenite::{Message, WebSocket};

use crate::options::{Common, Topics};
use crate::report::{Figure, Report, Unit};
use crate::request::Target;
use crate::scenario::{mebibytes, quotient, rounds, target};
use crate::scratch::Scratch;
use crate::server::{Server, program};
use crate::workload::create_sessions;

/// The timeout of a join.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

type Socket = WebSocket<TcpStream>;

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Topics, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("topics");
    let (topics, sockets) = (options.topics.get() as usize, options.sockets.get() as usize);
    report.set("topics", topics);
    report.set("sockets", sockets);
    let program = program(common.server.as_deref())?;
    rounds(common, |_, background| {
        let scratch = Scratch::new(&common.dir)?;
        let server = Server::start(&program, scratch.path())?;
        let target = target(server.address().into(), None, 1);
        create_sessions(&target, topics)?;
        // The memory of the sockets themselves is not counted.
        let mut open = (0..sockets).map(|_| connect(&server)).collect::<Result<Vec<_>, _>>()?;
        let before = server.process.memory()?;
        // One at a time, because many concurrent joins need additional memory for a moment.
        for topic in 0..topics {
            join(&mut open[topic % sockets], &target, topic)?;
            joined(&mut open[topic % sockets])?;
        }
        let after = server.process.memory()?;
        let each = quotient(u128::from(after.saturating_sub(before)), topics as u128);
        report.add(
            &background.name,
            vec![
                mebibytes("memory, without topics", before),
                mebibytes("memory, with topics", after),
                Figure::new("memory/topic", Unit::Bytes, each),
            ],
        );
        drop(open);
        server.process.stop()
    })?;
    Ok(report.conclude())
}

fn connect(server: &Server) -> Result<Socket, String> {
    let failed = |error: &dyn std::fmt::Display| format!("a socket cannot be opened: {error}");
    let stream = TcpStream::connect(server.address()).map_err(|error| failed(&error))?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT)).map_err(|error| failed(&error))?;
    let url = format!("ws://{}/v1/socket/websocket?vsn=2.0.0", server.address());
    let (socket, _) = tungstenite::client(url, stream).map_err(|error| failed(&error))?;
    Ok(socket)
}

fn join(socket: &mut Socket, target: &Target, topic: usize) -> Result<(), String> {
    let session = target.session(topic);
    let join =
        format!("[\"{topic}\",\"{topic}\",\"tail:{session}\",\"phx_join\",{{\"cursor\":0}}]");
    socket.send(Message::text(join)).map_err(|error| format!("a join cannot be sent: {error}"))
}

/// Waits for the response to a join.
fn joined(socket: &mut Socket) -> Result<(), String> {
    loop {
        let message = socket.read().map_err(|error| format!("a join is not answered: {error}"))?;
        match message {
            Message::Text(text) if text.contains("\"status\":\"ok\"") => return Ok(()),
            Message::Text(text) => return Err(format!("a join is refused: {text}")),
            _ => {}
        }
    }
}
