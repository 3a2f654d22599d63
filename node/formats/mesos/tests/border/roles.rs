//! Weights and quotas are parsed and rejected as in Mesos.

use std::sync::Arc;

use shoal_api::{Amount, Quota, Role, Weight};
use shoal_mesos::codec::Codec;
use shoal_mesos::operator::{answers, roles};
use shoal_mesos::proto::v1::master::Call;

use crate::recorded::Recorded;

const BAD: &str = "Failed to validate update weights request JSON";

fn asked(infos: &str) -> Result<Vec<(String, String)>, String> {
    let call =
        format!(r#"{{"type":"UPDATE_WEIGHTS","update_weights":{{"weight_infos":{infos}}}}}"#);
    let call: Call = Codec::Json.decode(call.as_bytes()).unwrap();
    let infos = call.update_weights.unwrap().weight_infos;
    shown(roles::weights(&infos))
}

fn shown(weights: Result<Vec<(Role, Weight)>, String>) -> Result<Vec<(String, String)>, String> {
    let text = |(role, weight): (Role, Weight)| (role.to_string(), weight.to_string());
    weights.map(|all| all.into_iter().map(text).collect())
}

#[test]
fn weights_are_read_and_refused_as_by_mesos() {
    let good = asked(r#"[{"role":"oprole","weight":2.5},{"role":" a/b ","weight":1}]"#).unwrap();
    let expected = [("oprole", "2.5"), ("a/b", "1")];
    assert_eq!(
        good,
        expected.map(|(role, weight)| (role.to_owned(), weight.to_owned()))
    );
    for (role, weight, why) in [
        (
            "oprole",
            "-1",
            " for role 'oprole': Invalid weight '-1': Weights must be positive",
        ),
        (
            "r",
            "0",
            " for role 'r': Invalid weight '0': Weights must be positive",
        ),
        (
            "r",
            "1e-9",
            " for role 'r': Invalid weight '0.000000001': Weights must be from 0.000001 to 1000000",
        ),
        (
            "",
            "1",
            ": Invalid role '': Role names cannot be the empty string",
        ),
        (
            "/a",
            "1",
            ": Invalid role '/a': Role '/a' cannot start with a slash",
        ),
        (
            "a/",
            "1",
            ": Invalid role 'a/': Role 'a/' cannot end with a slash",
        ),
        (
            "a//b",
            "1",
            ": Invalid role 'a//b': Role 'a//b' cannot contain two adjacent slashes",
        ),
        (
            "a/..",
            "1",
            ": Invalid role 'a/..': Role 'a/..' cannot include '..' as a component",
        ),
        (
            "a/*",
            "1",
            ": Invalid role 'a/*': Role 'a/*' cannot include '*' as a component",
        ),
        (
            "a/-b",
            "1",
            ": Invalid role 'a/-b': Role component '-b' is invalid because it starts with a dash",
        ),
        (
            "a b",
            "1",
            ": Invalid role 'a b': Role component 'a b' is invalid because it contains backspace \
             or whitespace",
        ),
    ] {
        let infos = format!(r#"[{{"role":"{role}","weight":{weight}}}]"#);
        assert_eq!(asked(&infos), Err(format!("{BAD}{why}")), "{infos}");
    }
}

#[test]
fn a_body_of_weights_is_one_list() {
    let of_body = |body: &str| shown(roles::weights_of_body(body.as_bytes()));
    let one = vec![("a".to_owned(), "2".to_owned())];
    assert_eq!(of_body(r#" [{"role":"a","weight":2}] "#), Ok(one));
    assert_eq!(of_body("[]"), Ok(Vec::new()));
    for (body, begin) in [
        ("", "Failed to parse update weights request JSON '': "),
        ("[", "Failed to parse update weights request JSON '[': "),
        (
            "{}",
            "Failed to parse update weights request JSON '{}': Unexpected JSON type parsed",
        ),
        (
            r#"[],"weight_infos":[]"#,
            "Failed to parse update weights request JSON '[],\"weight_infos\":[]': ",
        ),
        (
            r#"[{"role":"a"}]"#,
            "Failed to convert weights JSON array to protobuf '[{\"role\":\"a\"}]': Missing \
             required fields: ",
        ),
        (
            r#"[{"role":[],"weight":1}]"#,
            "Failed to convert weights JSON array to protobuf '[{\"role\":[],\"weight\":1}]': ",
        ),
    ] {
        let why = of_body(body).unwrap_err();
        assert!(why.starts_with(begin), "{why}");
    }
}

#[test]
fn weights_are_shown() {
    let mut source = Recorded::operator();
    assert_eq!(&answers::weights_list(&source)[..], b"[]");
    let role = source.role.clone();
    source.weights = vec![(role, Weight::from_f64(2.5).unwrap())];
    assert_eq!(
        &Codec::Json.encode(&answers::weights(&source))[..],
        br#"{"type":"GET_WEIGHTS","get_weights":{"weight_infos":[{"weight":2.5,"role":"oprole"}]}}"#
    );
    assert_eq!(
        &answers::weights_list(&source)[..],
        br#"[{"weight":2.5,"role":"oprole"}]"#
    );
    let shown = String::from_utf8(Codec::Json.encode(&answers::roles(&source)).to_vec()).unwrap();
    assert!(
        shown.contains(r#"{"name":"oprole","weight":2.5,"#),
        "{shown}"
    );
}

fn quotas(configs: &str) -> Result<Vec<(String, String, String)>, String> {
    let call =
        format!(r#"{{"type":"UPDATE_QUOTA","update_quota":{{"quota_configs":[{configs}]}}}}"#);
    let call: Call = Codec::Json.decode(call.as_bytes()).unwrap();
    let text = |(role, quota): (Role, Quota)| {
        let Quota { guarantees, limits } = quota;
        (role.to_string(), guarantees.to_string(), limits.to_string())
    };
    let quotas = roles::quotas(&call.update_quota.unwrap())?;
    Ok(quotas.into_iter().map(text).collect())
}

#[test]
fn quotas_are_read_and_refused_as_by_mesos() {
    let good = r#"{"role":"q1","guarantees":{"cpus":{"value":1}},"limits":{"cpus":{"value":2},"mem":{"value":512}}}"#;
    let read = (
        "q1".to_owned(),
        "cpus:1".to_owned(),
        "cpus:2; mem:512".to_owned(),
    );
    assert_eq!(quotas(good), Ok(vec![read]));
    let none = ("q1".to_owned(), "{}".to_owned(), "{}".to_owned());
    assert_eq!(quotas(r#"{"role":"q1"}"#), Ok(vec![none]));
    let zero = ("q".to_owned(), "{}".to_owned(), "cpus:0".to_owned());
    assert_eq!(
        quotas(r#"{"role":"q","limits":{"cpus":{"value":0}}}"#),
        Ok(vec![zero])
    );
    for (config, why) in [
        (
            r#"{"role":"a/b"}"#,
            "Updating quota on nested role 'a/b' is not supported yet",
        ),
        (
            r#"{"role":""}"#,
            "Invalid QuotaConfig: Invalid 'QuotaConfig.role': Role names cannot be the empty string",
        ),
        (
            r#"{"role":"q","limits":{"cpus":{"value":-1}}}"#,
            "Invalid QuotaConfig: Invalid limit configuration {'cpus': -1}: Negative values not \
             supported",
        ),
        (
            r#"{"role":"q","guarantees":{"cpus":{"value":-1}}}"#,
            "Invalid QuotaConfig: Invalid guarantee configuration {'cpus': -1}: Negative values not \
             supported",
        ),
        (
            r#"{"role":"q","limits":{"mem":{"value":1e13}}}"#,
            "Invalid QuotaConfig: Invalid 'QuotaConfig.limits': {'mem': 10000000000000} is invalid: \
             values greater than 1 exabyte (1099511627776) are not supported",
        ),
        (
            r#"{"role":"q","guarantees":{"cpus":{"value":1e13}}}"#,
            "Invalid QuotaConfig: Invalid 'QuotaConfig.guarantees': {'cpus': 10000000000000} is \
             invalid: values greater than 1 trillion (1000000000000) are not supported",
        ),
        (
            r#"{"role":"q","guarantees":{"cpus":{"value":2}},"limits":{"cpus":{"value":1}}}"#,
            "Invalid QuotaConfig: 'QuotaConfig.guarantees' cpus:2 is not contained within the \
             'QuotaConfig.limits' cpus:1",
        ),
    ] {
        assert_eq!(quotas(config), Err(why.to_owned()), "{config}");
    }
    let names: Vec<String> = (0..65)
        .map(|i| format!(r#""k{i}":{{"value":1}}"#))
        .collect();
    let many = format!(r#"{{"role":"q","limits":{{{}}}}}"#, names.join(","));
    let why = "Invalid QuotaConfig: Invalid 'QuotaConfig.limits': more than 64 names of resources";
    assert_eq!(quotas(&many), Err(why.to_owned()));
}

#[test]
fn the_older_form_of_a_quota_is_read_and_refused_as_by_mesos() {
    let scalar = r#"{"name":"cpus","type":"SCALAR","scalar":{"value":0.5}}"#;
    let of_body = |guarantee: &str| {
        let body = format!(r#"{{"force":true,"role":"q3","guarantee":[{guarantee}]}}"#);
        roles::quota_of_body(body.as_bytes())
    };
    let (role, amounts, force) = of_body(scalar).unwrap();
    assert_eq!(
        (role.as_str(), amounts.to_string(), force),
        ("q3", "cpus:0.5".to_owned(), true)
    );
    for (guarantee, why) in [
        ("", "QuotaInfo with empty 'guarantee'"),
        (
            r#"{"name":"cpus","type":"SCALAR","scalar":{"value":1},"revocable":{}}"#,
            "QuotaInfo must not contain RevocableInfo",
        ),
        (
            r#"{"name":"disk","type":"SCALAR","scalar":{"value":1},"disk":{}}"#,
            "QuotaInfo must not contain DiskInfo",
        ),
        (
            r#"{"name":"cpus","type":"SCALAR","scalar":{"value":1},"reservations":[{"role":"x"}]}"#,
            "QuotaInfo must not contain any ReservationInfo",
        ),
        (
            r#"{"name":"ports","type":"RANGES","ranges":{"range":[{"begin":1,"end":2}]}}"#,
            "QuotaInfo must not include non-scalar resources",
        ),
        (
            &format!("{scalar},{scalar}"),
            "QuotaInfo contains duplicate resource name 'cpus'",
        ),
        (
            r#"{"name":"cpus","type":"SCALAR","scalar":{"value":-3}}"#,
            "QuotaInfo with invalid resource: Negative values not supported",
        ),
    ] {
        let refused = of_body(guarantee).unwrap_err();
        assert_eq!(
            refused,
            format!("Failed to validate set quota request: {why}")
        );
    }
    let refused = |body: &str| roles::quota_of_body(body.as_bytes()).unwrap_err();
    let nobody = refused(&format!(r#"{{"guarantee":[{scalar}]}}"#));
    assert_eq!(
        nobody,
        "Failed to validate set quota request: QuotaInfo must specify a role"
    );
    let nested = refused(&format!(r#"{{"role":"a/b","guarantee":[{scalar}]}}"#));
    assert_eq!(
        nested,
        "Setting quota on nested role 'a/b' is not supported yet"
    );
    assert!(
        refused("{")
            .starts_with("Failed to parse set quota request JSON '{': syntax error at line 1")
    );
    let form = refused(r#"{"role":[]}"#);
    assert!(
        form.starts_with("Failed to validate set quota request JSON '{\"role\":[]}': "),
        "{form}"
    );
}

#[test]
fn quotas_are_shown() {
    let mut source = Recorded::operator();
    assert_eq!(&answers::quota_list(&source)[..], b"{}");
    let amounts = |given: &[(&str, i64)]| {
        let one = |(name, amount): &(&str, i64)| (Arc::from(*name), Amount(*amount));
        given.iter().map(one).collect()
    };
    let quota = Quota {
        guarantees: amounts(&[("cpus", 1_000)]),
        limits: amounts(&[("cpus", 2_000), ("mem", 512_000)]),
    };
    source.quotas = vec![(Role::new("q1").unwrap(), quota)];
    let status = r#"{"infos":[{"role":"q1","guarantee":[{"name":"cpus","type":"SCALAR","scalar":{"value":1.0}}]}],"configs":[{"role":"q1","guarantees":{"cpus":{"value":1.0}},"limits":{"cpus":{"value":2.0},"mem":{"value":512.0}}}]}"#;
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    assert_eq!(text(&answers::quota_list(&source)), status);
    let shown = text(&Codec::Json.encode(&answers::quota(&source)));
    let expected = format!(r#"{{"type":"GET_QUOTA","get_quota":{{"status":{status}}}}}"#);
    assert_eq!(shown, expected);
    let mut listed = Vec::new();
    shoal_mesos::listing::roles(&source, &mut |piece| listed.extend_from_slice(&piece));
    let own = r#"{"name":"q1","weight":1.0,"quota":{"role":"q1","guarantee":{"cpus":1.0},"limit":{"cpus":2.0,"mem":512.0},"consumed":{}},"resources":{},"allocated":{},"offered":{},"reserved":{},"frameworks":[]}"#;
    assert!(text(&listed).contains(own), "{}", text(&listed));
}
