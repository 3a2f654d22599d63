//! Local paths that services with different rules share.

use super::*;
use crate::limits::COPY_BYTES;
use crate::{Attributes, Entry, Request, load, translate};

struct Checkout(BTreeMap<PathBuf, Vec<u8>>);

impl Files for Checkout {
    fn entry(&self, path: &Path) -> Result<Entry, String> {
        self.0.entry(path)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        self.0.read(path)
    }

    fn attributes(&self, path: &Path) -> Option<Attributes> {
        let owner = if path.ends_with("key") { "3:4" } else { "1:2" }.to_owned();
        Some(Attributes {
            owner,
            mode: 0o755,
            is_link: path.ends_with("link"),
        })
    }

    fn bundle(&self, _: &Path, _: &str) -> Result<String, String> {
        Ok("id".to_owned())
    }
}

#[test]
fn only_dockers_rules_give_bundles_and_owners() {
    let text = "services:
  old: {image: i, volumes: [./large:/0:ro, ./linked:/1:ro, ./small:/2:ro, ./none:/3, ./bare:/4], configs: &c [{source: c, uid: '5'}, d]}
  new: {image: i, volumes_from: [old], configs: *c}
configs: {c: {content: x}, d: {file: small/key}}";
    let large = "x".repeat(COPY_BYTES + 1);
    let files = [
        ("compose.yaml", text),
        ("large/f", &large),
        ("linked/link", ""),
        ("small/key", ""),
        ("bare/.keep", ""),
    ];
    let files = Checkout(
        files
            .map(|(name, it)| (Path::new("/shop").join(name), it.into()))
            .into(),
    );
    let request = Request {
        files: vec!["/shop/compose.yaml".into()],
        ..Request::default()
    };
    let (mut report, mut context) = (Report::default(), Context::default());
    context.level3.insert("old".to_owned());
    let project = load(&request, &files, &mut report).unwrap();
    let result = translate(&project, &files, &context, &mut report).unwrap();
    let [old, new] = ["shop/old", "shop/new"]
        .map(|it| result.document.to_value()["service"][it]["volumes"].take());
    assert_eq!(old[0]["source"], "dir-large");
    assert!(!old.to_string().contains("owner") && !old.to_string().contains("bundle"));
    assert_eq!(new[0]["bundle"], "/shop/dir-large@id");
    assert_eq!(new[1]["bundle"], "/shop/dir-linked@id");
    assert_eq!(new[2]["files_owner"], "1:2");
    assert_eq!(new[2]["files"]["key"]["owner"], "3:4");
    assert_eq!(new[5]["file"]["owner"], "5:0");
    assert_eq!(
        new[6]["file"],
        json!({ "content": "", "mode": "0755", "owner": "3:4" })
    );
    assert_eq!(new[6]["read_only"], true);
    assert_eq!((result.data.len(), result.bundles.len()), (2, 2));
    assert_eq!(Vec::from_iter(result.empty_volumes), ["/shop/dir-none"]);
}
