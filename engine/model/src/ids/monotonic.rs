//! Monotonic time. The types of `std::time` take 16 bytes, and its `Instant` needs a clock.
//! Operators abort on overflow, as those of `u64` do. Both types travel between nodes.

use std::ops::{Add, Div, Mul};

use rkyv::{Archive, Deserialize, Serialize};

use super::Micros;

/// A time on one node's monotonic clock, which starts at zero.
#[derive(
    Archive, Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord,
)]
#[repr(transparent)]
pub struct Instant(u64);

/// A span of time, on either clock.
#[derive(
    Archive, Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord,
)]
#[repr(transparent)]
pub struct Duration(u64);

impl Instant {
    /// As a deadline, zero is always due.
    pub const ZERO: Instant = Instant(0);
    pub const NEVER: Instant = Instant(u64::MAX);

    /// Zero if `earlier` is later.
    #[inline]
    pub const fn since(self, earlier: Instant) -> Duration {
        Duration(self.0.saturating_sub(earlier.0))
    }
}

impl Duration {
    pub const ZERO: Duration = Duration(0);
    pub const MAX: Duration = Duration(u64::MAX);

    #[inline]
    pub const fn from_millis(millis: u64) -> Duration {
        Duration(millis * 1_000)
    }

    #[inline]
    pub const fn from_secs(seconds: u64) -> Duration {
        Duration(seconds * 1_000_000)
    }

    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }

    #[inline]
    pub const fn saturating_mul(self, factor: u64) -> Duration {
        Duration(self.0.saturating_mul(factor))
    }
}

macro_rules! impl_time {
    ($($name:ident),*) => {$(
        impl $name {
            #[inline]
            pub const fn from_micros(micros: u64) -> $name {
                $name(micros)
            }

            #[inline]
            pub const fn as_micros(self) -> u64 {
                self.0
            }

            #[inline]
            pub const fn saturating_add(self, span: Duration) -> $name {
                $name(self.0.saturating_add(span.0))
            }

            #[inline]
            pub const fn saturating_sub(self, span: Duration) -> $name {
                $name(self.0.saturating_sub(span.0))
            }
        }

        impl Add<Duration> for $name {
            type Output = $name;

            #[inline]
            fn add(self, span: Duration) -> $name {
                $name(self.0 + span.0)
            }
        }
    )*};
}

impl_time!(Instant, Duration, Micros);

impl Mul<u64> for Duration {
    type Output = Duration;

    #[inline]
    fn mul(self, factor: u64) -> Duration {
        Duration(self.0 * factor)
    }
}

impl Div<u64> for Duration {
    type Output = Duration;

    #[inline]
    fn div(self, parts: u64) -> Duration {
        Duration(self.0 / parts)
    }
}

impl Div for Duration {
    type Output = u64;

    #[inline]
    fn div(self, divisor: Duration) -> u64 {
        self.0 / divisor.0
    }
}
