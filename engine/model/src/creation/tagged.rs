//! Encodes the optional fields of a session as a list of those that are set, each with its tag.

use rkyv::rancor::Fallible;
use rkyv::vec::{ArchivedVec, VecResolver};
use rkyv::with::{ArchiveWith, DeserializeWith, SerializeWith};
use rkyv::{Archive, Deserialize, Place, Serialize};

use crate::expiry::Expiry;
use crate::fork::ForkOrigin;
use crate::history::{ImportedDedupe, OptionalFields};
use crate::stream::StreamSettings;

/// The tag of a field is its position here. The validation of an archive refuses an unknown tag.
#[derive(Archive, Serialize, Deserialize, Debug)]
pub enum Field {
    Closed,
    Expiry(Box<Expiry>),
    ForkedFrom(Box<ForkOrigin>),
    Stream(Box<StreamSettings>),
    Epochs(Vec<ImportedDedupe>),
    Generation(Box<u64>),
}

const _: () = assert!(size_of::<ArchivedField>() == 9, "a new field is boxed: the layout stays");

fn list(fields: OptionalFields) -> Vec<Field> {
    let OptionalFields { closed, expiry, forked_from, stream, epochs, generation } = fields;
    let fields = [
        closed.then_some(Field::Closed),
        expiry.map(Box::new).map(Field::Expiry),
        forked_from.map(Box::new).map(Field::ForkedFrom),
        stream.map(Box::new).map(Field::Stream),
        (!epochs.is_empty()).then_some(Field::Epochs(epochs)),
        (generation != 0).then(|| Field::Generation(Box::new(generation))),
    ];
    fields.into_iter().flatten().collect()
}

/// Has rkyv archive [`OptionalFields`] in this form.
#[derive(Debug)]
pub struct Tagged;

impl ArchiveWith<OptionalFields> for Tagged {
    type Archived = ArchivedVec<ArchivedField>;
    type Resolver = (usize, VecResolver);

    fn resolve_with(_: &OptionalFields, (count, list): Self::Resolver, out: Place<Self::Archived>) {
        ArchivedVec::resolve_from_len(count, list, out);
    }
}

impl<S: Fallible + ?Sized> SerializeWith<OptionalFields, S> for Tagged
where
    Vec<Field>: Serialize<S, Resolver = VecResolver>,
{
    fn serialize_with(fields: &OptionalFields, out: &mut S) -> Result<Self::Resolver, S::Error> {
        let list = list(fields.clone());
        Ok((list.len(), list.serialize(out)?))
    }
}

impl<D: Fallible + ?Sized> DeserializeWith<ArchivedVec<ArchivedField>, OptionalFields, D> for Tagged
where
    ArchivedField: Deserialize<Field, D>,
{
    fn deserialize_with(
        list: &ArchivedVec<ArchivedField>,
        source: &mut D,
    ) -> Result<OptionalFields, D::Error> {
        let mut fields = OptionalFields::default();
        for field in list.iter() {
            match field.deserialize(source)? {
                Field::Closed => fields.closed = true,
                Field::Expiry(expiry) => fields.expiry = Some(*expiry),
                Field::ForkedFrom(origin) => fields.forked_from = Some(*origin),
                Field::Stream(stream) => fields.stream = Some(*stream),
                Field::Epochs(epochs) => fields.epochs = epochs,
                Field::Generation(generation) => fields.generation = *generation,
            }
        }
        Ok(fields)
    }
}
