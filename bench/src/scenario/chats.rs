//! The `chats` scenario: what a chat product asks for beside appends. A user's newest chats among
//! those of many users, the end of a long chat, a fork of it, and deletions.

pub(crate) mod reads;

use std::time::Instant;

use crate::client::blocking;
use crate::hog::Hogs;
use crate::options::{Chats, Common};
use crate::report::{Figure, Latencies, Report};
use crate::request::Target;
use crate::scenario::{Under, describe, mebibytes, rounds};
use crate::workload::{append_events, create_for_users, delete_sessions};

/// Chats of each user.
const CHATS: usize = 200;
/// Forks of the long chat in each round, which are then deleted.
const FORKS: usize = 100;
/// The size of an event's payload in bytes.
const BYTES: usize = 128;

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Chats, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("chats");
    describe(&mut report, &options.place, common);
    let sessions = options.sessions.get() as usize;
    let users = (sessions / CHATS).max(1);
    report.set("sessions", sessions);
    report.set("users", users);
    report.set("events_of_the_long_chat", options.events.get());
    let mut under = Under::new(&options.place, common)?;
    let target = under.target();
    create_for_users(&target, sessions, users)?;
    append_events(&target, 1, options.events.get().into(), BYTES)?;
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        let figures = measure(options, &target, users)?;
        report.add(&background.name, figures);
        Ok(())
    })?;
    let memory = || under.servers.first().map(|server| server.process.memory()).transpose();
    let mut figures = Vec::from_iter(memory()?.map(|bytes| mebibytes("memory before", bytes)));
    figures.extend(delete_forked(&target)?);
    let (began, mut all) = (Instant::now(), Latencies::default());
    delete_sessions(&target, sessions)?;
    all.record(began.elapsed());
    figures.extend(all.figures("deletion of all sessions ").into_iter().take(1));
    // Deleted sessions leave a receipt for 30 days.
    figures.extend(memory()?.map(|bytes| mebibytes("memory after", bytes)));
    report.add("deleting all", figures);
    under.stop()?;
    Ok(report.conclude())
}

fn measure(options: &Chats, target: &Target, users: usize) -> Result<Vec<Figure>, String> {
    let mut client = Client::connect(target)?;
    let long = format!("/v1/sessions/{}", target.session(0));
    let (mut lists, mut pages) = (Latencies::default(), Latencies::default());
    for number in 0..options.requests.get() as usize {
        let user = number * 7919 % users;
        let list = format!("/v1/sessions?metadata.user={user}&order=recent&limit=20");
        client.ask(&mut lists, "GET", &list, "")?;
        client.ask(&mut pages, "GET", &format!("{long}/events?last=20"), "")?;
    }
    let [mut forks, mut copies, mut fork_pages, mut deletions] =
        std::array::from_fn(|_| Latencies::default());
    for _ in 0..FORKS {
        let fork = client.fork(&mut forks, "")?;
        client.ask(&mut fork_pages, "GET", &format!("{fork}/events?last=20"), "")?;
        client.ask(&mut deletions, "DELETE", &fork, "")?;
    }
    let copy = client.fork(&mut copies, &format!(r#""id":"{}-copy","#, target.prefix))?;
    client.ask(&mut deletions, "DELETE", &copy, "")?;
    let all = [
        ("newest chats of a user ", lists),
        ("newest events ", pages),
        ("fork of the long chat ", forks),
        ("newest events of a fork ", fork_pages),
        ("fork into another group ", copies),
        ("deletion ", deletions),
    ];
    Ok(all.iter().flat_map(|(name, latencies)| latencies.figures(name)).collect())
}

/// Deletes the long chat while a fork shares its events, and uses its id again.
fn delete_forked(target: &Target) -> Result<Vec<Figure>, String> {
    let mut client = Client::connect(target)?;
    let (id, mut others, mut reuse) =
        (target.session(0), Latencies::default(), Latencies::default());
    let fork = client.fork(&mut others, "")?;
    client.ask(&mut others, "DELETE", &format!("/v1/sessions/{id}"), "")?;
    client.ask(&mut reuse, "POST", "/v1/sessions", &format!(r#"{{"id":"{id}"}}"#))?;
    client.ask(&mut others, "DELETE", &fork, "")?;
    Ok(reuse.figures("id of a forked chat used again ").into_iter().take(1).collect())
}

/// A connection that asks one thing after the other.
struct Client<'a> {
    connection: blocking::Client,
    target: &'a Target,
}

impl Client<'_> {
    fn connect(target: &Target) -> Result<Client<'_>, String> {
        Ok(Client { connection: blocking::Client::connect(target.address)?, target })
    }

    /// Forks the long chat, with more members in the request. Returns the path of the fork.
    fn fork(&mut self, latencies: &mut Latencies, members: &str) -> Result<String, String> {
        let body = format!(r#"{{{members}"fork":{{"session":"{}"}}}}"#, self.target.session(0));
        let row = self.ask(latencies, "POST", "/v1/sessions", &body)?;
        let row: serde_json::Value = serde_json::from_slice(&row).map_err(|it| it.to_string())?;
        Ok(format!("/v1/sessions/{}", row["id"].as_str().ok_or("a fork has no id")?))
    }

    fn ask(
        &mut self,
        latencies: &mut Latencies,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Vec<u8>, String> {
        let request = self.target.request(&format!("{method} {path}"), body);
        let began = Instant::now();
        let response = self.connection.send(&request)?;
        latencies.record(began.elapsed());
        Ok(response)
    }
}
