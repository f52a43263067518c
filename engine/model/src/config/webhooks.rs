//! Settings of webhooks: what they may call although it is not on the public Internet.

use std::net::IpAddr;

use super::variables::*;
use super::{Problem, Reader};

/// What webhooks may call beside public addresses over https.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WebhookAllow {
    networks: Vec<Network>,
    /// Names of hosts, in lower case.
    hosts: Vec<Box<str>>,
}

/// The addresses that begin with the same bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Network {
    address: IpAddr,
    bits: u8,
}

impl Network {
    /// Parses `10.1.0.0/16`, `fd00::/8`, or a single address.
    fn read(text: &str) -> Option<Network> {
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits.parse().ok()?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let all = if address.is_ipv4() { 32 } else { 128 };
        let bits = bits.unwrap_or(all);
        (bits <= all).then_some(Network { address, bits })
    }

    fn has(self, address: IpAddr) -> bool {
        let differs = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits())
                .checked_shr(32 - u32::from(self.bits))
                .map(u128::from),
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                (own.to_bits() ^ other.to_bits()).checked_shr(128 - u32::from(self.bits))
            }
            _ => Some(1),
        };
        // A network without bits has every address of its kind.
        differs.unwrap_or(0) == 0
    }
}

impl WebhookAllow {
    /// Parses addresses, networks and names of hosts, with commas between them.
    ///
    /// # Errors
    /// The first part that is none of these.
    pub fn parse(text: &str) -> Result<WebhookAllow, String> {
        let mut allow = WebhookAllow::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
            if let Some(network) = Network::read(part) {
                allow.networks.push(network);
            } else if part.chars().all(is_name) && part.contains(|c: char| c.is_ascii_alphabetic())
            {
                allow.hosts.push(part.to_ascii_lowercase().into());
            } else {
                return Err(part.to_owned());
            }
        }
        Ok(allow)
    }

    /// Whether it names an address, or a network that has it.
    pub fn has_address(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.networks.iter().any(|network| network.has(address))
    }

    /// Whether it names a host.
    pub fn has_host(&self, host: &str) -> bool {
        self.hosts.iter().any(|named| named.eq_ignore_ascii_case(host))
    }
}

impl Reader<'_> {
    pub(super) fn webhook_allow(&self) -> Result<WebhookAllow, Problem> {
        let text = self.get(&WEBHOOK_ALLOW).unwrap_or_default();
        WebhookAllow::parse(text).map_err(|part| {
            Problem(format!(
                "{} has {part:?}; it must name addresses, networks and hosts, as in \
                 127.0.0.1,10.1.0.0/16,worker.internal",
                WEBHOOK_ALLOW.name
            ))
        })
    }
}
