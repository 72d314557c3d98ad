use serde_json::json;

use super::*;

#[test]
fn only_a_listed_item_that_is_still_reexported_is_left_out() {
    let path = |name: &str| json!({ "path": ["orama_actors", "supervise", name] });
    let public = json!({ "visibility": "public" });
    let mut baseline = json!({
        "paths": { "1": path("GaveUp"), "2": path("Intensity"), "3": path("Link") },
        "index": { "1": public, "2": public, "3": public },
    });
    let import = |name: &str, visibility: &str| json!({ "visibility": visibility, "inner": { "use": { "name": name } } });
    let items = json!({ "7": import("GaveUp", "public"), "8": import("Intensity", "crate"), "9": import("Link", "public") });
    hide_moved(&mut baseline, &json!({ "index": items }));
    assert_eq!(baseline["index"], json!({ "1": { "visibility": "crate" }, "2": public, "3": public }));
}

#[test]
fn an_item_that_moved_before_the_baseline_must_stay_reexported() {
    let current =
        json!({ "index": { "1": { "visibility": "public", "inner": { "use": { "name": "GaveUp" } } } } });
    let lost = lost_reexports("orama_actors", &current);
    assert!(lost.contains(&"orama_actors::supervise::Intensity"), "{lost:?}");
    assert!(!lost.contains(&"orama_actors::supervise::GaveUp"), "{lost:?}");
    assert!(lost_reexports("another_library", &current).is_empty());
}
