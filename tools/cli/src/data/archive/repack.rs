//! `archive repack`: converts the sessions of layout `v1` to `packed`. A converted session leaves
//! the listing of `v1`, so a repeated command finds only the rest.

use archive::Browser;
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::progress::Progress;

/// Prints a line for each fault, and one with the totals.
pub(super) fn repack(browser: &Browser) -> Result<(), Failure> {
    let progress = Progress::new("repack");
    let (mut after, mut sessions, mut events, mut faults) = (None, 0, 0, 0);
    loop {
        let page = browser.repack(after.as_deref()).map_err(Failure::failed)?;
        sessions += page.sessions;
        events += page.events;
        faults += page.faults.len();
        progress.add(page.sessions, page.events);
        for fault in &page.faults {
            output::line(&json!({ "fault": fault }).to_string())?;
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    let is_finished = browser.finish_repacking().map_err(Failure::failed)?;
    let layout = browser.layout().map_err(Failure::failed)?.name();
    let totals =
        json!({ "sessions": sessions, "events": events, "faults": faults, "layout": layout });
    output::line(&totals.to_string())?;
    if 0 < faults {
        return Err(Failure::failed(format!("{faults} sessions were not repacked")));
    }
    if !is_finished {
        return Err(Failure::failed("some sessions of layout v1 are left; repeat the command"));
    }
    Ok(())
}
