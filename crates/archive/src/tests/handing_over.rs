//! A seal is either taken by one standby or cancelled.

use super::*;
use crate::handover::Seal;

#[tokio::test(start_paused = true)]
async fn the_first_to_decide_a_seal_wins_and_may_repeat_that() {
    let (archive, seal) = (World::new().archive(), |first, second| Seal::new(vec![(1, first), (2, second)]));
    archive.announce_seal(6).await.unwrap();
    archive.announce_seal(8).await.unwrap();
    for _ in 0..2 {
        assert!(archive.cancel_seal(7).await.unwrap());
        assert!(!archive.take_seal(&seal(7, 7), "a").await.unwrap());
        assert!(!archive.take_seal(&seal(9, 7), "b").await.unwrap(), "it lacks what group 2 did between the seals");
        assert!(archive.take_seal(&seal(9, 9), "a").await.unwrap());
        assert!(!archive.cancel_seal(9).await.unwrap());
        says(&archive.take_seal(&seal(9, 9), "b").await.unwrap_err(), &["another data directory"]);
        assert!(!archive.take_seal(&seal(12, 12), "a").await.unwrap(), "it was announced in another archive");
    }
}

#[tokio::test]
async fn a_copy_of_the_archive_decides_no_seal() {
    let dir = tempfile::tempdir().unwrap();
    let folder = Store::open(&crate::Location::Folder(dir.path().into()), crate::Credentials::Environment).unwrap();
    for store in [World::new().store.clone(), folder] {
        let (archive, copy) = (Archive::of(&store, ID), Archive::of(&store.below("copy"), ID));
        archive.announce_seal(6).await.unwrap();
        for name in ["seal/after-6", "seal/origin"] {
            copy.store.claim(name, archive.store.get(name).await.unwrap().unwrap()).await.unwrap();
            assert!(!copy.decides_seal(7).await.unwrap());
        }
        assert!(archive.decides_seal(7).await.unwrap());
    }
}

#[tokio::test]
async fn a_hard_link_in_another_folder_is_a_copy() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&crate::Location::Folder(dir.path().into()), crate::Credentials::Environment).unwrap();
    store.claim("copy/origin", "1".into()).await.unwrap();
    std::fs::hard_link(dir.path().join("copy/origin"), dir.path().join("origin")).unwrap();
    assert_ne!(store.identity("origin").await.unwrap(), store.below("copy").identity("origin").await.unwrap());
}
