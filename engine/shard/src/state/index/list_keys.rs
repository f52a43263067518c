//! What lists find sessions by. A session has a key for its tenant, its creator and each text of
//! its metadata. Keys also tell whether lists show the session, so a list of shown sessions never
//! meets hidden ones. Different texts can have the same key: a list still looks at each session it
//! finds.

use model::api::{List, Visibility};
use model::command::Principal;
use model::json;
use model::limits::LIST_TEXTS_PER_SESSION;

use crate::state::forks::Role;
use crate::state::session::Session;

/// A hash of one property of a session.
pub(crate) type Key = u32;

/// Bytes of memory for a key: four here, eight in the index, and the index's spare room.
const KEY_BYTES: usize = 16;
/// Texts of a session that get a key. Each change of the session computes its keys in one step.
const KNOWN_TEXTS_MAX: usize = 16 * LIST_TEXTS_PER_SESSION;

/// The visibility of a session, for a list that visits all names without a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shown {
    /// Lists show it unless they ask only for hidden sessions.
    Active,
    /// Lists show it if they ask for it.
    Hidden,
    /// Only a search for the sessions that keep a deleted one's events shows it.
    Expired,
    /// It belongs to one of the older APIs, which have no lists, is deleted, or is a keeper.
    Never,
}

impl Shown {
    pub(crate) fn of(session: &Session) -> Shown {
        match (session.kind(), session.hidden) {
            _ if session.role() != Role::Shown => Shown::Never,
            (Some(_), _) => Shown::Never,
            _ if session.is_expired() => Shown::Expired,
            (None, true) => Shown::Hidden,
            (None, false) => Shown::Active,
        }
    }

    /// Whether a list includes such sessions.
    pub(crate) fn is_in(self, visibility: Visibility) -> bool {
        shown_by(visibility).contains(&self)
    }
}

/// The keys of one session, ascending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Keys {
    indexed: Box<[Key]>,
    /// Keys of its texts, if there are too many for the index; `None` if it may have any text.
    others: Option<Box<[Key]>>,
}

impl Default for Keys {
    fn default() -> Keys {
        Keys { indexed: Box::default(), others: Some(Box::default()) }
    }
}

impl Keys {
    pub(crate) fn of(session: &Session) -> Keys {
        let shown = Shown::of(session);
        if shown == Shown::Never {
            return Keys::default();
        }
        let texts = json::texts(session.metadata()).take(KNOWN_TEXTS_MAX);
        let texts: Vec<Key> =
            texts.map(|(name, value)| key(shown, Property::Text(&name, &value))).collect();
        let has_unknown = texts.len() == KNOWN_TEXTS_MAX;
        let has_many = LIST_TEXTS_PER_SESSION < texts.len();
        let (mut indexed, others) = if has_many {
            (vec![key(shown, Property::ManyTexts)], texts)
        } else {
            (texts, Vec::new())
        };
        // On a server without tokens most sessions belong to this tenant, and a key that all
        // sessions have selects nothing.
        let creator = session.creator.as_deref();
        let tenant =
            creator.map(|creator| &*creator.tenant_id).filter(|tenant| !is_default(tenant));
        indexed.extend(tenant.map(|tenant| key(shown, Property::Tenant(tenant))));
        indexed.extend(creator.map(|creator| key(shown, Property::Creator(&creator.id))));
        let origin = session.forked_from();
        indexed.extend(origin.map(|origin| key(shown, Property::ForkOf(origin.session.as_str()))));
        let fork = session.stream_settings().and_then(|stream| stream.fork.as_ref());
        let ancestors = fork.into_iter().flat_map(|fork| &fork.ancestors);
        indexed.extend(
            ancestors.map(|ancestor| key(shown, Property::DescendantOf(ancestor.as_str()))),
        );
        if shown == Shown::Hidden {
            indexed.push(key(shown, Property::Any));
        }
        let [indexed, others] = [indexed, others].map(|mut keys| {
            keys.sort_unstable();
            keys.dedup();
            keys.into()
        });
        Keys { indexed, others: (!has_unknown).then_some(others) }
    }

    /// The keys under which tables have a session, ascending. They have no other order by id or by
    /// activity, so each listed session also gets the key of all.
    pub(crate) fn in_tables(session: &Session) -> Box<[Key]> {
        let (shown, mut keys) = (Shown::of(session), Keys::of(session).indexed.into_vec());
        keys.extend((shown != Shown::Never).then(|| key(shown, Property::Any)));
        keys.sort_unstable();
        keys.dedup();
        keys.into()
    }

    /// Bytes of memory that they use here and in the index.
    pub(crate) fn held_bytes(&self) -> usize {
        self.indexed.len() * KEY_BYTES + self.others.as_deref().map_or(0, size_of_val)
    }

    pub(crate) fn indexed(&self) -> impl ExactSizeIterator<Item = Key> {
        self.indexed.iter().copied()
    }

    /// Whether a key is one of those in the index.
    pub(crate) fn is_indexed(&self, key: Key) -> bool {
        self.indexed.binary_search(&key).is_ok()
    }

    fn has(&self, key: Key) -> bool {
        self.is_indexed(key) || self.others.as_ref().is_none_or(|it| it.binary_search(&key).is_ok())
    }
}

fn is_default(tenant: &str) -> bool {
    tenant == Principal::SERVICE
}

#[derive(Debug, Clone, Copy)]
enum Property<'a> {
    /// Every session has it.
    Any,
    /// The session has more texts than the index holds for one session.
    ManyTexts,
    Tenant(&'a str),
    /// The id of the principal that made the session.
    Creator(&'a str),
    /// The session of which it is a fork.
    ForkOf(&'a str),
    /// A stream from which it was made, directly or not.
    DescendantOf(&'a str),
    /// A top-level member of the metadata, and the string it holds.
    Text(&'a str, &'a str),
}

/// FNV-1a over a property. The bits are mixed once more, since similar texts differ in few of them.
fn key(shown: Shown, property: Property<'_>) -> Key {
    let (kind, name, value) = match property {
        Property::Any => (0, "", ""),
        Property::ManyTexts => (1, "", ""),
        Property::Tenant(tenant) => (2, "", tenant),
        Property::Text(name, value) => (3, name, value),
        Property::Creator(id) => (4, "", id),
        Property::ForkOf(session) => (5, "", session),
        Property::DescendantOf(session) => (6, "", session),
    };
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let mut hash = [shown as u8, kind].iter().fold(0xcbf2_9ce4_8422_2325, add);
    // This byte separates the two: it occurs in no UTF-8 text.
    hash = add(name.as_bytes().iter().fold(hash, add), &0xff);
    hash = value.as_bytes().iter().fold(hash, add);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    Key::try_from(hash >> 32).expect("half of the bits are left")
}

/// The filter of a list, as keys.
#[derive(Debug)]
pub(crate) struct ListFilter {
    visibility: Visibility,
    /// Conditions that every session of the list meets.
    all: Vec<Wanted>,
}

#[derive(Debug)]
pub(crate) struct Wanted {
    /// The index has a session that meets the condition under one of these keys.
    pub(crate) found_by: Vec<Key>,
    /// Such a session has one of the first so many keys.
    own_keys: usize,
    is_tenant: bool,
}

impl Wanted {
    /// The condition that a session has one of some properties.
    fn any_of<'a>(shown: &[Shown], properties: impl IntoIterator<Item = Property<'a>>) -> Wanted {
        let mut found_by = Vec::with_capacity(2 * shown.len());
        for property in properties {
            found_by.extend(shown.iter().map(|shown| key(*shown, property)));
        }
        Wanted { own_keys: found_by.len(), found_by, is_tenant: false }
    }
}

impl ListFilter {
    /// The filter of a list, for one tenant or for all.
    pub(crate) fn by(list: &List) -> ListFilter {
        let shown = shown_by(list.visibility);
        let mut all = Vec::new();
        for (name, value) in &list.metadata {
            let mut wanted = Wanted::any_of(shown, [Property::Text(name, value)]);
            wanted.found_by.extend(shown.iter().map(|shown| key(*shown, Property::ManyTexts)));
            all.push(wanted);
        }
        if let Some(tenant) = list.tenant.as_deref().filter(|tenant| !is_default(tenant)) {
            let wanted = Wanted::any_of(shown, [Property::Tenant(tenant)]);
            all.push(Wanted { is_tenant: true, ..wanted });
        }
        if let Some(origin) = &list.forked_from {
            all.push(Wanted::any_of(shown, [Property::ForkOf(origin.as_str())]));
        }
        if let Some(ancestor) = &list.descendants_of {
            all.push(Wanted::any_of(shown, [Property::DescendantOf(ancestor.as_str())]));
        }
        if let Some(creators) = &list.creators {
            let ids = || creators.others.iter().chain([&creators.id]);
            // What a server without tokens makes has no key for that.
            if !ids().any(|id| is_default(id)) {
                all.push(Wanted::any_of(shown, ids().map(|id| Property::Creator(id))));
            }
        }
        if all.is_empty() && list.visibility == Visibility::Hidden {
            all.push(Wanted::any_of(shown, [Property::Any]));
        }
        ListFilter { visibility: list.visibility, all }
    }

    /// Whether keys alone keep a list within its caller's reach. The default tenant and the default
    /// creator have none.
    pub(crate) fn has_keys_for_reach(list: &List) -> bool {
        let mut ids = list.creators.iter().flat_map(|it| it.others.iter().chain([&it.id]));
        !(list.tenant.as_deref().is_some_and(is_default) || ids.any(|id| is_default(id)))
    }

    /// The conditions that have keys. Empty if the list has none.
    pub(crate) fn wanted(&self) -> &[Wanted] {
        &self.all
    }

    /// Sets of keys, of which each finds all sessions of the list in tables. Of equally large
    /// ones the first is taken, so the tenant's follows the other conditions.
    pub(crate) fn choices(&self) -> Vec<Vec<Key>> {
        let any = shown_by(self.visibility).iter().map(|shown| key(*shown, Property::Any));
        let mut all: Vec<&Wanted> = self.all.iter().collect();
        all.sort_by_key(|wanted| wanted.is_tenant);
        let any = all.is_empty().then(|| any.collect());
        all.into_iter().map(|wanted| wanted.found_by.clone()).chain(any).collect()
    }

    /// Whether a session with these keys may match the list.
    pub(crate) fn admits(&self, keys: &Keys) -> bool {
        let is_met = |it: &Wanted| it.found_by[..it.own_keys].iter().any(|key| keys.has(*key));
        self.all.iter().all(is_met)
    }

    /// Whether the list includes sessions of this visibility.
    pub(crate) fn shows(&self, shown: Shown) -> bool {
        shown.is_in(self.visibility)
    }
}

fn shown_by(visibility: Visibility) -> &'static [Shown] {
    match visibility {
        Visibility::Active => &[Shown::Active],
        Visibility::Hidden => &[Shown::Hidden],
        Visibility::All => &[Shown::Active, Shown::Hidden],
        Visibility::WithExpired => &[Shown::Active, Shown::Hidden, Shown::Expired],
    }
}
