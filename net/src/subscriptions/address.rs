//! Which addresses are on the public Internet. Reserved and special-purpose addresses are not, so
//! that a client cannot make this server call a machine, or a metadata service, that only the
//! server reaches.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Networks of IPv4 that are not public, each with the number of bits that its addresses share.
const SPECIAL: [([u8; 4], u32); 18] = [
    ([0, 0, 0, 0], 8),        // this network
    ([10, 0, 0, 0], 8),       // private
    ([100, 64, 0, 0], 10),    // shared by customers of a provider
    ([127, 0, 0, 0], 8),      // this machine
    ([168, 63, 129, 16], 32), // Azure's services for its machines
    ([169, 254, 0, 0], 16),   // link-local, with the clouds' metadata
    ([172, 16, 0, 0], 12),    // private
    ([192, 0, 0, 0], 24),     // protocols
    ([192, 0, 2, 0], 24),     // documents
    ([192, 31, 196, 0], 24),  // AS112
    ([192, 52, 193, 0], 24),  // AMT
    ([192, 88, 99, 0], 24),   // 6to4 relays
    ([192, 168, 0, 0], 16),   // private
    ([192, 175, 48, 0], 24),  // AS112
    ([198, 18, 0, 0], 15),    // benchmarks
    ([198, 51, 100, 0], 24),  // documents
    ([203, 0, 113, 0], 24),   // documents
    ([224, 0, 0, 0], 3),      // multicast, reserved, broadcast
];

pub(super) fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    !SPECIAL.iter().any(|(network, bits)| {
        (Ipv4Addr::from(*network).to_bits() ^ address.to_bits()) >> (32 - bits) == 0
    })
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    let [a, b, c, d, e, f, high, low] = address.segments();
    let inner = |high: u16, low: u16| Ipv4Addr::from_bits(u32::from(high) << 16 | u32::from(low));
    match (a, b) {
        // An address of IPv4, as it is (::ffff:0:0/96) or for a translator (64:ff9b::/96).
        (0, 0) if (c, d, e, f) == (0, 0, 0, 0xffff) => is_public_v4(inner(high, low)),
        (0x64, 0xff9b) if (c, d, e, f) == (0, 0, 0, 0) => is_public_v4(inner(high, low)),
        // Protocols (2001::/23), among them Teredo, and documents.
        (0x2001, ..0x200 | 0xdb8) => false,
        // 6to4 has the address of a router.
        (0x2002, _) => is_public_v4(inner(b, c)),
        // Documents (3fff::/20).
        (0x3fff, ..0x1000) => false,
        // AS112 (2620:4f:8000::/48).
        (0x2620, 0x4f) if c == 0x8000 => false,
        // All else that was given out is in 2000::/3.
        _ => a >> 13 == 1,
    }
}

#[cfg(test)]
mod tests;
