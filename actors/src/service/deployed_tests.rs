//! A deployed service on one node: it waits for its image, tries the next one, and its old ones are deleted. The scenario
//! `deploy` has the peers and the sandbox.

use orama_config::settings::deployments::{Version, with_version};
use orama_container::{Image, Store};
use orama_protocol::images::ImageQuery;
use orama_testing::images::{Layer, archive};

use super::*;

#[path = "instances_tests.rs"]
mod instances;

fn image(page: &str) -> Image {
    let bytes = archive(&serde_json::json!({}), &[Layer::at(1).file("page", page).finish()]);
    Image::read(&bytes[..], &|_, _| ()).unwrap()
}

impl Node {
    async fn hears_versions(&self, images: &[&Image]) {
        let add = |all: Vec<Version>, image: &&Image| with_version(&all, image.id(), 0, "");
        let document = Self::document("", &[shop("root.image = true")], SIGNER);
        self.hears_document(&document.with_versions("shop", &images.iter().fold(Vec::new(), add)).unwrap())
            .await;
    }

    /// Sends the image as the CLI does.
    async fn gets(&self, image: &Image) {
        let (mut query, mut pack) = (ImageQuery::default(), Vec::new());
        (query.service, query.image) = ("shop".into(), image.id().to_string());
        orama_testing::wait::eventually("its installation", async || {
            let sent = std::mem::take(&mut pack).into();
            let progress = crate::images::receive(
                &self.facts().node,
                &self.facts().images,
                self.volume.path(),
                &query,
                sent,
            )
            .await
            .unwrap();
            (query.cursor, pack) = (progress.cursor, image.files().send(&progress.wanted).unwrap());
            progress.installed
        })
        .await;
    }

    fn has(&self, image: &Image) -> bool {
        Store::at(&self.volume.path().join("images/shop")).root(&image.id()).exists()
    }

    async fn waits(&self, why: &str) {
        let status = || self.facts().states.services().remove("shop");
        until(why, || status().is_some_and(|it| it.pid.is_none() && it.reason.contains(why))).await;
    }
}

#[actix::test]
async fn a_version_starts_once_it_is_installed_and_the_next_one_has_a_trial() {
    let (node, [one, two]) = (Node::new().await, ["one", "two"].map(image));
    node.hears_versions(&[]).await;
    node.waits("no version of shop is deployed").await;
    until("the alarm", || node.alarms() == ["image-shop"]).await;
    node.hears_versions(&[&one]).await;
    node.waits("fetches its image").await;
    node.gets(&one).await;
    let first = node.pid("shop").await;

    node.hears_versions(&[&one, &two]).await;
    let progress = || node.facts().profiles.in_use().remove("shop").unwrap();
    until("the wait", || progress().detail.is_some_and(|it| it == "fetching its image")).await;
    assert_eq!(node.pid("shop").await, first);
    assert_eq!(progress().image, Some(one.id().to_string()));
    node.gets(&two).await;
    until("the trial", || progress().change == ProfileChange::Trying).await;
    node.stores(&two.id().to_string()).await;
    assert!(!alive(first) && node.has(&one) && node.alarms().is_empty(), "{:?}", node.alarms());

    // The boot does not wait for an image that is gone, and that does not count against a release.
    let rebooted = node.reboot((2001, SIGNER)).await;
    rebooted.waits("fetches its image").await;
    assert!(rebooted.facts().images.lacks_image("shop"));
    rebooted.house.stop_all().await;
    node.house.stop_all().await;
}

#[actix::test]
async fn an_upload_that_only_seems_complete_gets_its_damaged_file_again() {
    let (node, image) = (Node::new().await, image("one"));
    node.hears_versions(&[&image]).await;
    let objects = node.volume.path().join("images/shop/objects");
    std::fs::create_dir_all(&objects).unwrap();
    std::fs::write(objects.join(orama_container::Hash::of(b"one").to_string()), "???").unwrap();
    node.gets(&image).await;
    let root = Store::at(&node.volume.path().join("images/shop")).root(&image.id());
    assert_eq!(std::fs::read_to_string(root.join("page")).unwrap(), "one");
    node.house.stop_all().await;
}

#[actix::test]
async fn a_version_that_failed_is_tried_again_only_as_a_new_version() {
    let (node, [good, bad]) = (Node::new().await, ["good", "bad"].map(image));
    node.hears_versions(&[&good]).await;
    node.gets(&good).await;
    let first = node.pid("shop").await;
    let progress = || node.facts().profiles.in_use().remove("shop").unwrap();
    assert!(!progress().is_behind);

    node.hears_versions(&[&good, &bad]).await;
    node.gets(&bad).await;
    let on_trial = node.house.wait("shop", |status| status.pid.is_some_and(|pid| pid != first)).await;
    assert!(progress().is_behind);
    let on_trial = nix::unistd::Pid::from_raw(on_trial.pid.unwrap() as i32);
    nix::sys::signal::kill(on_trial, nix::sys::signal::Signal::SIGKILL).unwrap();
    until("the failure", || progress().change == ProfileChange::Reverted).await;
    let restarted = node.pid("shop").await;

    // New settings that leave this service's versions as they are, as when another service is deployed.
    node.hears_versions(&[&good, &bad]).await;
    until("the report", || progress().sequence == 3).await;
    assert_eq!((progress().change, progress().is_behind), (ProfileChange::Reverted, true));
    assert_eq!(node.pid("shop").await, restarted);
    node.stores("attempt").await;

    node.hears_versions(&[&good, &bad, &bad]).await;
    until("its success", || progress().change == ProfileChange::Done && progress().sequence == 4).await;
    assert!(!progress().is_behind);
    node.house.stop_all().await;
}

#[actix::test]
async fn a_node_keeps_the_versions_in_the_settings_and_the_last_two_uploads() {
    let (node, images) = (Node::new().await, ["a", "b", "c", "d"].map(image));
    node.hears_versions(&[&images[0]]).await;
    for image in &images {
        node.gets(image).await;
    }
    until("the pruning", || images.each_ref().map(|it| node.has(it)) == [true, false, true, true]).await;
    let pid = node.pid("shop").await;
    node.hears_versions(&[]).await;
    until("the removal", || !node.has(&images[0])).await;
    assert!(!alive(pid), "its root was deleted under it");
    node.house.stop_all().await;
}

#[actix::test]
async fn a_removed_service_frees_the_space_of_its_recent_uploads() {
    let (node, [one, two, unsigned]) = (Node::new().await, ["one", "two", "unsigned"].map(image));
    for image in [&two, &unsigned] {
        node.gets(image).await;
    }
    node.hears_versions(&[&one, &two]).await;
    until("the look at its versions", || node.facts().images.state("shop", one.id()).is_some()).await;
    node.pid("shop").await;
    node.hears_versions(&[]).await;
    until("the removal", || !node.volume.path().join("images/shop").exists()).await;
    node.house.stop_all().await;
}

#[actix::test]
async fn a_request_cannot_name_another_folder() {
    let (node, mut query) = (Node::new().await, ImageQuery::default());
    for (service, id) in
        [("../agent", image("").id().to_string()), ("", image("").id().to_string()), ("shop", "..".into())]
    {
        (query.service, query.image) = (service.into(), id);
        assert!(
            crate::images::receive(
                &node.facts().node,
                &node.facts().images,
                node.volume.path(),
                &query,
                Default::default()
            )
            .await
            .is_err()
        );
    }
    assert!(!node.volume.path().join("images").exists());
    node.house.stop_all().await;
}

#[path = "readiness_tests.rs"]
mod readiness;
