//! A box whose content is in the archive already, so that rkyv need not copy it there.

use std::marker::PhantomData;
use std::ops::Range;

use rkyv::boxed::{ArchivedBox, BoxResolver};
use rkyv::primitive::ArchivedUsize;
use rkyv::rancor::Fallible;
use rkyv::traits::ArchivePointee;
use rkyv::{Archive, Place, Portable, Serialize};

/// Where the serializer's output has a text or bytes.
#[derive(Debug)]
pub(super) struct Written<T: ?Sized>(Range<usize>, PhantomData<T>);

impl<T: ?Sized> Written<T> {
    pub(super) fn at(range: Range<usize>) -> Written<T> {
        Written(range, PhantomData)
    }
}

impl<T> Archive for Written<T>
where
    T: ArchivePointee<ArchivedMetadata = ArchivedUsize> + Portable + ?Sized,
{
    type Archived = ArchivedBox<T>;
    type Resolver = BoxResolver;

    fn resolve(&self, resolver: BoxResolver, out: Place<ArchivedBox<T>>) {
        let length = u32::try_from(self.0.len()).expect("requests are bounded");
        ArchivedBox::resolve_from_raw_parts(resolver, length.into(), out);
    }
}

impl<T: ?Sized, S: Fallible + ?Sized> Serialize<S> for Written<T>
where
    Written<T>: Archive<Resolver = BoxResolver>,
{
    fn serialize(&self, _: &mut S) -> Result<BoxResolver, S::Error> {
        Ok(BoxResolver::from_pos(self.0.start))
    }
}
