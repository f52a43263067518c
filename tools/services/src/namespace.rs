//! Network namespaces. The kernel removes one when its handle is closed and no process uses it, so
//! a killed test leaves nothing behind.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

#[derive(Debug)]
pub struct Namespace(File);

impl Namespace {
    /// Creates an empty namespace.
    ///
    /// # Errors
    /// If the machine does not allow it.
    pub fn new() -> io::Result<Namespace> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo there; cat"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut holder = command.spawn()?;
        // The process is in its namespace when it sends the first byte.
        let mut byte = [0];
        let output = holder.stdout.as_mut().expect("it is piped");
        let spoke = output.read_exact(&mut byte);
        let opened = spoke.and_then(|()| File::open(format!("/proc/{}/ns/net", holder.id())));
        let _ = holder.kill();
        let _ = holder.wait();
        let namespace = Namespace(opened?);
        namespace.inside(|| ())?;
        Ok(namespace)
    }

    /// Moves this thread into the namespace, including threads and processes that it starts later.
    ///
    /// # Errors
    /// If the machine does not allow it.
    pub fn enter(&self) -> io::Result<()> {
        move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network))?;
        Ok(())
    }

    /// Runs `work` on a thread in the namespace.
    ///
    /// # Errors
    /// If the machine does not allow it.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> io::Result<T> {
        thread::scope(|scope| {
            let thread = scope.spawn(|| self.enter().map(|()| work()));
            thread.join().expect("work in a namespace does not panic")
        })
    }
}
