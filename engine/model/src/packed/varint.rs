//! Numbers of variable length: seven bits in each byte, the lowest first. The highest bit of a byte
//! says that another byte follows.

#[inline]
pub fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while 0x80 <= number {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Bytes that a number takes.
#[inline]
pub(super) fn number_bytes(number: usize) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

/// Appends a length and that many bytes.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends the step from one time to the next, with the sign in the lowest bit. The times of
/// imported events may go back.
#[inline]
pub(super) fn put_step(out: &mut Vec<u8>, from: u64, to: u64) {
    let step = to.wrapping_sub(from).cast_signed();
    put_number(out, ((step << 1) ^ (step >> 63)).cast_unsigned());
}

/// Takes fields from a slice; `None` once it is too short.
#[derive(Debug, Clone, Copy)]
pub struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    #[inline(always)]
    pub fn number(&mut self) -> Option<u64> {
        if let [byte @ ..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Some(u64::from(*byte));
        }
        let (mut number, mut shift) = (0, 0);
        loop {
            let (byte, rest) = self.0.split_first()?;
            self.0 = rest;
            number |= u64::from(byte & 0x7f).checked_shl(shift)?;
            if byte & 0x80 == 0 {
                return Some(number);
            }
            shift += 7;
        }
    }

    #[inline]
    pub fn length(&mut self) -> Option<usize> {
        usize::try_from(self.number()?).ok()
    }

    #[inline]
    pub fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    #[inline(always)]
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let count = self.length()?;
        self.take(count)
    }

    /// The time after a step.
    #[inline(always)]
    pub(super) fn step(&mut self, from: u64) -> Option<u64> {
        // The time between two streamed tokens has three bytes.
        let step = match self.0 {
            [low @ 0x80..=0xff, middle @ 0x80..=0xff, high @ ..0x80, rest @ ..] => {
                self.0 = rest;
                u64::from(low & 0x7f) | u64::from(middle & 0x7f) << 7 | u64::from(*high) << 14
            }
            _ => self.number()?,
        };
        Some(from.wrapping_add((step >> 1) ^ (step & 1).wrapping_neg()))
    }

    /// The time after `count` steps.
    pub(super) fn steps(&mut self, mut time: u64, count: u64) -> Option<u64> {
        let mut input = *self;
        for _ in 0..count / 8 {
            // The events of a batch have the same time.
            match input.0.strip_prefix(&[0_u8; 8]) {
                Some(rest) => input.0 = rest,
                None => time = (0..8).try_fold(time, |time, _| input.step(time))?,
            }
        }
        *self = input;
        (0..count % 8).try_fold(time, |time, _| self.step(time))
    }
}
