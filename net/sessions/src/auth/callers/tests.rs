use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::command::Principal;
use model::config::RateSettings;
use model::ids::{Micros, ShardId};
use model::intent::CallerName;
use model::limits::shares::{Holder, Share};
use model::limits::{CALLERS_REMEMBERED, LISTS_ADMITTED, TAILS_ADMITTED};

use super::counts::Counts;
use super::expiring::Expiring;
use super::postdated::Postdated;
use super::rates::Rates;
use super::table::Table;
use super::{Account, Callers, CoreCallers, Credential, Permit, Pool, Reason};

fn user(tenant: &str, id: &str) -> Principal {
    Principal { tenant_id: tenant.into(), id: id.into(), kind: "user".into() }
}

fn core() -> Rc<CoreCallers> {
    CoreCallers::new(Arc::new(Callers::new(RateSettings::default())))
}

fn take(core: &Rc<CoreCallers>, who: &Principal, pool: Pool, most: usize) -> Vec<Permit> {
    let account = Rc::new(Account::new(core, who));
    std::iter::from_fn(|| account.hold(pool).ok()).take(most).collect()
}

#[test]
fn a_lone_caller_gets_the_common_part_and_leaves_the_reserve() {
    for (pool, common) in [(Pool::Lists, LISTS_ADMITTED), (Pool::Tails(ShardId(0)), TAILS_ADMITTED)]
    {
        let (core, ann) = (core(), user("acme", "ann"));
        let mut held = take(&core, &ann, pool, usize::MAX);
        assert_eq!(held.len(), common);
        assert_eq!(take(&core, &user("acme", "bob"), pool, 10).len(), 10);
        assert_eq!(take(&core, &user("other", "ann"), pool, 20).len(), 20);
        held.pop();
        assert_eq!(take(&core, &ann, pool, usize::MAX).len(), 1);
    }
}

#[test]
fn a_callers_connections_count_on_all_cores() {
    let node = Arc::new(Callers::new(RateSettings::default()));
    let cores = [(); 3].map(|()| CoreCallers::new(Arc::clone(&node)));
    let callers = [user("acme", "ann"), user("acme", "bob"), user("other", "ann")];
    let ann = Holder::of(&callers[0]);
    for (core, caller) in cores.iter().zip(&callers) {
        core.connections.count(ann, 10);
        core.connections.count(Holder::of(caller), 1);
    }
    cores[2].connections.count(ann, -2);
    assert_eq!(node.connections.share(ann), Share { principal: 30, tenant: 31, all: 32 });
}

#[test]
fn the_caller_that_holds_most_is_refused_first() {
    let (core, bob) = (core(), user("acme", "bob"));
    let _bobs = take(&core, &bob, Pool::Lists, LISTS_ADMITTED / 3);
    let _anns = take(&core, &user("acme", "ann"), Pool::Lists, usize::MAX);
    assert_eq!(take(&core, &bob, Pool::Lists, 3).len(), 3);
}

#[test]
fn the_users_of_one_tenant_leave_a_reserve_to_other_tenants() {
    let core = core();
    let take_one = |n: usize| take(&core, &user("acme", &n.to_string()), Pool::Lists, 1);
    let held: Vec<Permit> = (0..2 * LISTS_ADMITTED).flat_map(take_one).collect();
    assert!(LISTS_ADMITTED < held.len());
    assert_eq!(take(&core, &user("other", "cy"), Pool::Lists, 10).len(), 10);
}

#[test]
fn a_loop_gets_what_the_others_leave_of_their_tenants_rate() {
    for pause_ms in [200, 50] {
        let rates = Rates::new(RateSettings { tenant_requests: Some(50), ..Default::default() });
        let [tab, steady] = ["ann", "bob"].map(|id| rates.of(&user("acme", id)).unwrap());
        let (began, mut admitted) = (Instant::now(), 0);
        for ms in 0..20_000 {
            let now = began + Duration::from_millis(ms);
            admitted += u64::from(tab.take_request(now).is_ok());
            if ms % pause_ms == 0 {
                assert_eq!(steady.take_request(now), Ok(()), "after {ms} ms");
                admitted += 1;
            }
        }
        assert!((20 * 50..=22 * 50).contains(&admitted), "{admitted}");
    }
}

#[test]
fn a_users_limits_cover_all_tokens_and_recover() {
    let limits =
        RateSettings { tenant_requests: None, user_requests: Some(2), user_bytes: Some(10) };
    let (rates, began) = (Rates::new(limits), Instant::now());
    let at = |seconds| began + Duration::from_secs(seconds);
    let ann = || rates.of(&user("acme", "ann")).unwrap();
    assert_eq!(
        [0; 3].map(|_| ann().take_request(began)),
        [Ok(()), Ok(()), Err(Reason::UserRequests)]
    );
    ann().take_bytes(50, at(10));
    assert_eq!([13, 14].map(|it| ann().take_request(at(it))), [Err(Reason::UserBytes), Ok(())]);
    assert!(rates.of(&Principal::service()).is_none());
}

#[test]
fn the_table_is_bounded_and_keeps_the_heaviest() {
    let (mut table, now) = (Table::default(), Instant::now());
    let mut add = |id: &str, counts| table.add(&CallerName::of(&user("acme", id)), &counts, now);
    add("holds", Counts { tails: 1, ..Counts::default() });
    add("busy", Counts { requests: 500, ..Counts::default() });
    add("refused", Counts { refusals: [(Reason::Lists, 1)].into(), ..Counts::default() });
    for n in 0..3 * CALLERS_REMEMBERED {
        add(&n.to_string(), Counts { requests: 10, ..Counts::default() });
    }
    let [tenants, principals] = table.heaviest(usize::MAX, now);
    let names: Vec<&str> = principals.iter().filter_map(|it| it.0.principal.as_deref()).collect();
    assert!(tenants.len() == 1 && names.len() <= 2 * CALLERS_REMEMBERED);
    assert_eq!(names[..2], ["user:refused", "user:busy"]);
    assert_eq!(names.last(), Some(&"user:holds"));
    assert!(table.notice(now).unwrap().contains("lists (user:refused of tenant acme)"));
    assert_eq!(table.notice(now + Duration::from_secs(60)), None);
}

#[test]
fn an_expiring_token_is_reported_while_it_is_in_use() {
    const DAY: u64 = 86_400;
    let time = |seconds: u64| Micros(seconds * 1_000_000);
    let token = Credential { name: CallerName::service("acme", "api"), issued_at: Some(time(0)) };
    // Each use has its token's expiry and its own time.
    let notice = |uses: &[(u64, u64)], now: u64| {
        let mut expiring = Expiring::default();
        for (expires_at, at) in uses {
            expiring.note(&token, time(*expires_at), time(*at));
        }
        let notice = expiring.notice(time(now), |_| false);
        assert_eq!(expiring.notice(time(now), |_| true), None);
        notice
    };
    let (old, new) = ((90 * DAY, 77 * DAY), (180 * DAY, 77 * DAY));
    assert_eq!(notice(&[(90 * DAY, 75 * DAY)], 75 * DAY), None);
    assert!(notice(&[old], 77 * DAY + 60).unwrap().contains("service:api of tenant acme (expires"));
    assert_eq!(notice(&[old], 78 * DAY), None);
    assert!(notice(&[old, new], 77 * DAY + 59).is_some());
    assert_eq!(notice(&[old, new], 77 * DAY + 60), None);
    assert_eq!(notice(&[(600, 400)], 400), None);
    assert_eq!(notice(&[(600, 599)], 601), None);
    assert!(notice(&[(600, 601)], 601).unwrap().contains("(expired at 1970-01-01T00:10:00"));
}

#[test]
fn a_token_may_be_a_minute_ahead_or_as_late_as_its_names_revocation() {
    let time = |seconds: u64| Micros(seconds * 1_000_000);
    let is_refused = |issued_at, revoked_before: Option<u64>| {
        Postdated::applies(time(issued_at), revoked_before.map(time), time(1_000))
    };
    assert_eq!([0, 1_060, 1_061].map(|at| is_refused(at, None)), [false, false, true]);
    assert_eq!([5_000, 5_001].map(|at| is_refused(at, Some(5_000))), [false, true]);
}

#[test]
fn a_postdated_token_is_reported_until_a_revocation_covers_it() {
    let time = |seconds: u64| Micros(seconds * 1_000_000);
    let notice = |now, revoked_before: Option<u64>| {
        let mut postdated = Postdated::default();
        postdated.note(&CallerName::service("acme", "api"), time(600), time(0));
        postdated.notice(time(now), |_| revoked_before.map(time))
    };
    let named = "service:api of tenant acme (issued at 1970-01-01T00:10:00";
    assert!(notice(1, None).unwrap().contains(named));
    assert!(notice(700, Some(500)).is_some(), "the token has become valid");
    assert_eq!(notice(700, Some(601)), None);
    assert_eq!(notice(3_600, None), None);
}
