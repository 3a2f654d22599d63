//! Tests of definitions for many sites.

use shoal_document::Format;

use super::*;
use crate::export::Specs;
use crate::read::{Variables, read};

fn of_file(text: &str) -> Result<MultiSite, String> {
    let (documents, mut errors) = (Format::Toml.parse(text).unwrap(), Vec::new());
    let source = |_: &str| Ok("shop ${site.name}".to_owned());
    let mut objects = read(documents, &mut Variables::default(), &source, &mut errors);
    let sites = objects.pop().and_then(|object| object.sites);
    sites.ok_or_else(|| errors[0].to_string())
}

const MENU: &str = r#"
[service.menu]
command = "./menu ${site.currency} $${site.kept}"
instances = "${site.count}"
env = { SHOP = "${site.name}", RELEASE = "1.10" }
templates."a.txt".source = "a.txt"
[service.menu.sites]
match = "shop*"
variables = { "*" = { currency = "EUR", count = 1 }, shop_9 = { currency = "CHF", count = 3 } }
"#;

#[test]
fn each_site_gets_its_own_variables() {
    let menu = of_file(MENU).unwrap();
    for (site, id, currency, count) in [
        ("shop-1", "/menu/shop-1", "EUR", 1),
        ("shop_9", "/menu/shop-9", "CHF", 3),
    ] {
        let app = foreign(menu.render(&menu.sites(), site).unwrap());
        assert_eq!((&app["id"], &app["instances"]), (&json!(id), &json!(count)));
        assert_eq!(app["cmd"], format!("./menu {currency} ${{site.kept}}"));
        assert_eq!(app["env"], json!({ "SHOP": site, "RELEASE": "1.10" }));
        assert_eq!(app["shoal"]["site"], site);
        assert_eq!(
            app["shoal"]["templates"]["a.txt"]["content"],
            format!("shop {site}")
        );
    }
    assert_eq!(menu.samples().unwrap().len(), 3);
}

#[test]
fn an_exported_definition_reads_back_equal() {
    let menu = of_file(MENU).unwrap();
    let specs = Specs {
        multi_site: vec![menu.clone()],
        ..Specs::default()
    };
    assert_eq!(of_file(&specs.to_toml()), Ok(menu));
}

#[test]
fn a_digest_changes_only_for_the_sites_that_a_change_affects() {
    let (old, new) = (
        of_file(MENU).unwrap(),
        of_file(&MENU.replace("CHF", "USD")).unwrap(),
    );
    let is_same = |site| old.digest(&old.sites(), site) == new.digest(&new.sites(), site);
    assert!(is_same("shop-1") && !is_same("shop_9"));
}

#[test]
fn a_variable_without_a_default_fails_only_the_sites_that_lack_it() {
    let text = "[job.report]\ncommand = 'a ${site.id}'\nschedule = '* * * * *'\n\
                sites = { match = '*', variables.a.id = 1 }";
    let report = of_file(text).unwrap();
    let job = foreign(report.render(&report.sites(), "a").unwrap());
    assert_eq!(
        (&job["name"], &job["command"]),
        (&json!("report_a"), &json!("a 1"))
    );
    let error = report.render(&report.sites(), "b").unwrap_err();
    assert!(
        error.contains("`id` has no value for the site b"),
        "{error}"
    );
}

#[test]
fn mistakes_are_reported_at_their_keys() {
    for (keys, expected) in [
        ("sites = {}", "3:1: `service.a.sites.match`: is required"),
        ("sites = 'a*'", "expected a table"),
        ("sites = { match = 'a?' }", "invalid pattern"),
        ("sites = { match = '*', wav = 1 }", "did you mean `wave`?"),
        ("sites = { match = '*', wave = 0 }", "must be at least 1"),
        (
            "sites = { match = 'a*', canaries = ['b'] }",
            "\"b\" is not the name",
        ),
        (
            "sites = { match = '*', constraints = ['unique a'] }",
            "takes only",
        ),
        (
            "sites = { match = 'a*', variables.b.x = 1 }",
            "variables.b`: expected \"*\"",
        ),
        (
            "sites = { match = '*', variables.b.name = 1 }",
            "rename this variable",
        ),
        (
            "sites.match = '*'\nsite = 'a'",
            "4:1: `service.a.site`: cannot be combined",
        ),
        (
            "sites.match = '*'\nupdate.canaries = [1]",
            "use `sites.canaries`",
        ),
        (
            "sites.match = '*'\nuser = 'ro${site.name}'",
            "cannot depend on",
        ),
        (
            "sites.match = '*'\nfetch = ['${site.name}:///a']",
            "after its `://`",
        ),
        (
            "sites.match = '*'\nenv.A = '${site.nam}'",
            "did you mean `name`?",
        ),
        (
            "sites.match = '*'\nenv.'${site.name}' = 'a'",
            "a key cannot refer",
        ),
        (
            "sites.match = '*'\ninstances = '${site.name}'",
            "`service.a.instances`",
        ),
        ("sites.match = '*'\ncomand = 'a'", "did you mean `command`?"),
        (
            "sites = { match = '*', variables = { '*'.n = 1, b.n = 'x' } }\ninstances = '${site.n}'",
            "(for the site b)",
        ),
    ] {
        let error = of_file(&format!("[service.a]\ncommand = 'a'\n{keys}")).unwrap_err();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}

fn foreign(Rendered { name, spec, .. }: Rendered) -> serde_json::Map<String, Value> {
    match spec {
        Workload::Service(service) => shoal_marathon::render(&name, &service),
        Workload::Job(job) => shoal_chronos::render(&name, &job),
        Workload::Lane(_) => unreachable!(),
    }
}
