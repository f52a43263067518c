//! What each kind of token may do through each API.
