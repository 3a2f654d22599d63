//! Archives for `shoal image load`, and the exchange of their blobs.

use super::*;

/// An archive whose image has a shared base layer and one layer of its own.
fn saved(tags: &[&str], version: &str, os: &str) -> Vec<u8> {
    let [base, own] = ["base", version].map(|text| layer(&[("file", FILE, text)]));
    let architecture = if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        "amd64"
    };
    let rootfs = json!({ "diff_ids": [digest_of(&base), digest_of(&own)] });
    let config = json!({ "os": os, "architecture": architecture, "rootfs": rootfs });
    let manifest = json!([{ "Config": "config", "RepoTags": tags, "Layers": ["base", "own"] }]);
    layer(&[
        ("manifest.json", FILE, &manifest.to_string()),
        ("config", FILE, &config.to_string()),
        ("base", FILE, str::from_utf8(&base).unwrap()),
        ("own", FILE, str::from_utf8(&own).unwrap()),
    ])
}

#[test]
fn agents_exchange_only_missing_blobs_and_delete_only_unused_ones() {
    let home = tempfile::tempdir().unwrap();
    let [from, to] = ["a", "b"].map(|it| Images::new(&home.path().join(it), Sources::default()));
    let ids = [("1", 3), ("2", 2)].map(|(version, new_blobs)| {
        let (name, id, _) = from
            .load(&saved(&["web"], version, "linux")[..])
            .unwrap()
            .remove(0);
        assert_eq!(name, "web:latest");
        assert!(to.put_blob(&b"other"[..], Some(&id)).is_err());
        for expected in [1, new_blobs, 0] {
            assert_eq!(to.missing_blobs(&id).len(), expected);
            for blob in to.missing_blobs(&id).into_keys() {
                to.put_blob(File::open(from.blob(&blob)).unwrap(), Some(&blob))
                    .unwrap();
            }
        }
        id
    });
    assert_eq!(to.retain_loaded(&[]).unwrap(), 7);
    for blob in fs::read_dir(to.blob(&ids[0]).parent().unwrap()).unwrap() {
        File::open(blob.unwrap().path())
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
    }
    assert_eq!(to.retain_loaded(&ids[1..]).unwrap(), 4);
    assert!(to.missing_blobs(&ids[1]).is_empty());
}

#[test]
fn bad_archives_and_other_platforms_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let images = Images::new(home.path(), Sources::default());
    let good = saved(&["web:1"], "1", "windows");
    for (archive, why) in [
        (&[b'x'; 2000][..], "not a tar archive"),
        (&[], "docker save"),
        (&saved(&[], "1", "linux"), "0 tagged images"),
        (&good[..good.len() - 1536], "incomplete"),
    ] {
        let error = images.load(archive).unwrap_err();
        assert!(
            error.kind() == io::ErrorKind::InvalidData && error.to_string().contains(why),
            "{error}"
        );
    }
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(&good).unwrap();
    let loaded = images.load(&compressed.finish().unwrap()[..]).unwrap();
    assert_eq!(loaded, images.load(&good[..]).unwrap());
    let (name, allowance) = (
        ImageName::parse("web:1").unwrap(),
        Allowance::new(home.path(), Cancel::default()),
    );
    let error = images
        .await_loaded(&name, &loaded[0].1, &allowance)
        .unwrap_err();
    assert!(error.contains("available: windows/"), "{error}");
}

#[test]
fn a_configuration_cannot_name_the_layer_of_another_loaded_image() {
    if !is_root() {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let agent = agent(home.path(), home.path());
    let [private, other] = ["private", "other"].map(|text| layer(&[("file", FILE, text)]));
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&other).unwrap();
    let manifest = json!([{ "Config": "config", "RepoTags": ["web:1"], "Layers": ["layer"] }]);
    let architecture = shoal_api::image::architecture_name(std::env::consts::ARCH);
    let rootfs = json!({ "diff_ids": [digest_of(&private)] });
    let config = json!({ "os": "linux", "architecture": architecture, "rootfs": rootfs });
    let run = |content: Vec<u8>| {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, bytes) in [
            ("manifest.json", manifest.to_string().into_bytes()),
            ("config", config.to_string().into_bytes()),
            ("layer", content),
        ] {
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            archive.append_data(&mut header, name, &bytes[..]).unwrap();
        }
        let loaded = agent.load(&archive.into_inner().unwrap()[..]).unwrap();
        let image = Image::named(&format!("shoal.internal/web:1@{}", loaded[0].1));
        agent.fetch(&image, None, &Cancel::default())
    };
    run(private).unwrap();
    let why = run(gzip.finish().unwrap()).unwrap_err();
    assert!(why.contains("not match the image configuration"), "{why}");
}
