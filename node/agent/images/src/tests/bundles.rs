//! Bundles, from a local directory to the path that a task mounts.

use std::os::unix::fs::{chown, symlink};

use shoal_api::image::BundleMount;

use super::*;

fn loaded(images: &Images, layer: &[u8]) -> BundleMount {
    let (id, _) = images.load_bundle("/shop/www", layer).unwrap();
    BundleMount {
        at: "/www".into(),
        name: "/shop/www".into(),
        id: id.to_string().into(),
    }
}

#[test]
fn a_bundle_keeps_its_files_and_serves_only_its_name() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let (images, local) = (
        Images::new(home.path(), Sources::default()),
        home.path().join("local"),
    );
    fs::create_dir_all(local.join("empty")).unwrap();
    fs::write(local.join(".wh.page"), "text").unwrap();
    symlink(".wh.page", local.join("link")).unwrap();
    chown(local.join("link"), Some(12), Some(34)).unwrap();
    let mut layer = Vec::new();
    shoal_transfer::bundle::pack(&local, &mut layer).unwrap();
    let (mount, cancel) = (loaded(&images, &layer), Cancel::default());
    File::open(local.join("link"))
        .unwrap()
        .set_modified(SystemTime::UNIX_EPOCH)
        .unwrap();
    assert_eq!(
        shoal_transfer::bundle::identify(&mount.name, &local).unwrap(),
        *mount.id
    );

    images.provide_bundle(&mount, TASK, None, &cancel).unwrap();
    images.prune(Duration::ZERO, &BTreeSet::new()).unwrap();
    let path = images.bundle_path(&mount, None);
    let page = path.join("link").metadata().unwrap();
    assert_eq!((page.uid(), page.gid(), page.len()), (12, 34, 4));
    assert!(page.mtime() > 0 && path.join("empty").is_dir());

    let renamed = BundleMount {
        name: "/blog/www".into(),
        ..mount.clone()
    };
    let why = images
        .provide_bundle(&renamed, TASK, None, &cancel)
        .unwrap_err();
    assert!(why.contains("another name"), "{why}");
    for image in [
        mount.image(),
        Image::named(&format!("shoal.internal/web@{}", mount.id)),
    ] {
        assert!(images.provide(&image, TASK, None, &cancel).is_err());
    }

    for claim in fs::read_dir(home.path().join("images/claims")).unwrap() {
        File::open(claim.unwrap().path())
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
    }
    images.sweep(&BTreeSet::new());
    images.prune(Duration::ZERO, &BTreeSet::new()).unwrap();
    assert!(!path.exists());
}

#[test]
fn a_bundle_that_is_a_link_is_refused() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let images = Images::new(home.path(), Sources::default());
    let mount = loaded(&images, &layer(&[("files", EntryType::Symlink, "..")]));
    let why = images
        .provide_bundle(&mount, TASK, None, &Cancel::default())
        .unwrap_err();
    assert!(why.contains("must be a directory or a file"), "{why}");
}
