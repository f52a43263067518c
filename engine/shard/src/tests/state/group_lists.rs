//! The linked lists of groups behave like vectors.

use model::ids::GroupId;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::state::group_lists::GroupLists;
use crate::state::sessions::Slot;

proptest! {
    #[test]
    fn lists_keep_the_order_of_arrival(steps in vec((0..3_u32, 0..12_usize), 0..80)) {
        let (mut lists, mut all) = (GroupLists::default(), Vec::new());
        for (group, number) in steps {
            let (group, slot) = (GroupId(group), Slot::at(number * 300));
            if let Some(place) = all.iter().position(|(_, known)| *known == slot) {
                lists.remove(all.remove(place).0, slot);
            } else {
                lists.push(group, slot);
                all.push((group, slot));
            }
            for group in (0..3).map(GroupId) {
                let slots = || all.iter().filter(|it| it.0 == group).map(|it| it.1);
                prop_assert_eq!(lists.len(group), slots().count());
                prop_assert!(lists.after(group, None).eq(slots()));
                prop_assert!(lists.after(group, slots().next()).eq(slots().skip(1)));
                prop_assert!(lists.newest_first(group).eq(slots().rev()));
            }
        }
    }
}
