//! TLS for the HTTP and WebSocket clients of the commands.

use std::fmt;
use std::io::{Read, Write};

use net::{ClientTls, ClientTlsStream};
use ureq::Agent;
use ureq::config::Config;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout,
    TcpConnector, Transport, TransportAdapter,
};

/// An HTTP client that uses TLS for `https` URLs.
pub(crate) fn agent(config: Config, tls: Option<ClientTls>) -> Agent {
    let Some(tls) = tls else { return config.into() };
    let plain = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
    Agent::with_parts(config, plain.chain(Secure(tls)), DefaultResolver::default())
}

/// Adds TLS to `https` connections.
#[derive(Debug)]
struct Secure(ClientTls);

impl<Plain: Transport> Connector<Plain> for Secure {
    type Out = Either<Plain, Secured>;

    fn connect(
        &self,
        details: &ConnectionDetails,
        plain: Option<Plain>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let Some(plain) = plain else { return Ok(None) };
        if !details.needs_tls() {
            return Ok(Some(Either::A(plain)));
        }
        let mut socket = TransportAdapter::new(Box::new(plain) as _, details.current_time.clone());
        socket.set_timeout(details.timeout);
        let stream = self.0.agree(details.uri.host().unwrap_or_default(), socket)?;
        let [input, output] =
            [details.config.input_buffer_size(), details.config.output_buffer_size()];
        Ok(Some(Either::B(Secured { buffers: LazyBuffers::new(input, output), stream })))
    }
}

/// An HTTP connection over TLS.
pub(crate) struct Secured {
    buffers: LazyBuffers,
    stream: ClientTlsStream<TransportAdapter>,
}

impl fmt::Debug for Secured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secured").finish_non_exhaustive()
    }
}

impl Transport for Secured {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(0 < amount)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
