//! The command that creates a session, and its older forms.

use expect_test::expect;

use crate::command::legacy::{CreateExpiring, Fork};
use crate::command::{Command, Create, Decoded, Principal, decode, owned};
use crate::creation::{CreateSession, Start};
use crate::expiry::Expiry;
use crate::fork::ForkOrigin;
use crate::history::{ImportWith, ImportedDedupe, OptionalFields};
use crate::ids::{Micros, Seq, SessionId};
use crate::stream::StreamSettings;

fn create() -> Create {
    let creator = Principal { tenant_id: "t".into(), id: "u".into(), kind: "user".into() };
    let session = SessionId::new("s").unwrap();
    Create { session, title: Some("title".into()), metadata: "{}".into(), creator, at: 0x0102 }
}

fn origin() -> ForkOrigin {
    ForkOrigin { session: SessionId::new("o").unwrap(), created_at: Micros(3), seq: Seq(4) }
}

fn all_fields() -> OptionalFields {
    OptionalFields {
        closed: true,
        expiry: Some(Expiry::After(60)),
        forked_from: Some(origin()),
        stream: Some(StreamSettings { content_type: "a/b".into(), fork: None }),
        epochs: vec![ImportedDedupe { name: "p".into(), counter: 5, seq: 6, fingerprint: [7; 16] }],
        generation: 0,
    }
}

fn command(new: impl Into<CreateSession>) -> Command {
    Command::CreateSession(Box::new(new.into()))
}

fn empty_with(fields: OptionalFields) -> Command {
    command(CreateSession { start: Start::Empty(create()), fields })
}

#[test]
fn the_layout_does_not_change() {
    let part = ImportWith { part: super::history::session("{}"), extras: all_fields(), at: 8 };
    let mut text = String::new();
    for command in [command(create()), empty_with(all_fields()), command(part)] {
        let bytes = command.to_bytes();
        assert_eq!(owned::<Command>(decode(&bytes).unwrap()), command);
        for line in bytes.chunks(40) {
            text.extend(line.iter().map(|byte| format!("{byte:02x}")));
            text.push('\n');
        }
        text.push('\n');
    }
    expect![[r#"
        0400737469746c657b7d74757573657200f1ffffff0100000001e9ffffff05000000e6ffffff0200
        0000e0ffffff01000000d9ffffff01000000d2ffffff040000000201000000000000000000000000
        00000000000000000000000000000000000000000000aaffffff0000000018a1ffffff0000000000
        00000000000000000000000000000000000000000000000000000000000000000000000000000000
        0000000000000000000000000000000000

        0400737469746c657b7d747575736572003c000000000000006fffffffff01000000030000000000
        00000400000000000000612f62fdffffff0300000000000000000000000000000000000000000000
        00000000000070ffffffff0100000005000000000000000600000000000000070707070707070707
        070707070707070000000000000000000187ffffff000000000288ffffff00000000039affffff00
        00000004b3ffffff010000000055ffffff01000000014dffffff050000004affffff0200000044ff
        ffff010000003dffffff0100000036ffffff04000000020100000000000000000000000000000000
        0000000000000000000000000000000000007dffffff0500000018a1ffffff000000000000000000
        00000000000000000000000000000000000000000000000000000000000000000000000000000000
        00000000000000000000000000

        0400737b7d736572766963657365727669636573657276696365000000000000000000e0ffffff02
        000000daffffff07000000d9ffffff07000000d8ffffff0700000001000000000000000100000000
        00000001000000000000000000000000000000000000000000000000000000000000000000000000
        00000000000000000000000000000000000000000000000000000000000000000000000000000000
        0000003c000000000000006fffffffff0100000003000000000000000400000000000000612f62fd
        ffffff030000000000000000000000000000000000000000000000000000000070ffffffff010000
        00050000000000000006000000000000000707070707070707070707070707070700000000000000
        00000187ffffff000000000288ffffff00000000039affffff0000000004b3ffffff0100000001c3
        feffff01000000000001d0feffff01000000000000004cffffff0000000001000000000000003cff
        ffff0000000034ffffff000000002cffffff00000000000000000000000000000000000108000000
        000000007dffffff0500000018a1ffffff0000000000000000000000000000000000000000000000
        000000000000000000000000000000000000000000000000000000000000000000000000000000

    "#]]
    .assert_eq(&text);
}

#[test]
fn an_unknown_tag_is_refused() {
    let mut bytes = empty_with(OptionalFields { closed: true, ..Default::default() }).to_bytes();
    // The list follows the format's number and the texts.
    let tag = 2 + "stitle{}tuuser".len();
    assert_eq!(bytes[tag], 0, "the tag of `closed`");
    bytes[tag] = 6;
    let error = decode(&bytes).err().unwrap();
    assert_eq!(error, "invalid discriminant '6' for enum 'ArchivedField'");
}

#[test]
fn each_older_command_keeps_its_properties_when_it_is_converted() {
    let expiring = CreateExpiring { create: create(), expiry: Expiry::At(Micros(9)) };
    let fork = |expiry| Fork { create: create(), origin: origin(), expiry };
    let part = |made: bool, is_last, extras| {
        let mut part = super::history::session("{}");
        (part.made, part.is_last) = (part.made.filter(|_| made), is_last);
        ImportWith { part, extras, at: 8 }
    };
    let mut pairs = vec![
        (command(create()), Command::Create(create())),
        (command(expiring.clone()), Command::CreateExpiring(Box::new(expiring))),
    ];
    for fork in [fork(None), fork(Some(Expiry::After(1)))] {
        pairs.push((command(fork.clone()), Command::Fork(Box::new(fork))));
    }
    for part in [
        part(true, false, all_fields()),
        part(false, true, all_fields()),
        part(true, true, OptionalFields::default()),
    ] {
        pairs.push((command(part.clone()), Command::ImportWith(Box::new(part))));
    }
    let properties = |command: &Command| {
        let bytes = command.to_bytes();
        let archived = decode(&bytes).unwrap();
        let applied = (archived.makes_session(), Decoded::Other(archived).numbers_lives());
        let proposed = (command.makes_session(), command.bytes(), command.growth());
        (command.to_string(), proposed, applied, archived.watched_as().is_some())
    };
    for (mut new, mut old) in pairs {
        new.set_at(77);
        old.set_at(77);
        assert_eq!(new.format(), 4);
        assert_eq!(command(decode(&old.to_bytes()).unwrap().creation().unwrap()), new);
        assert_eq!((new.properties(), properties(&new)), (old.properties(), properties(&old)));
    }
}
