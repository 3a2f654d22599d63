//! Subscriptions, and the ERROR messages for invalid ones.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use shoal_api::call::{Call, FrameworkUpdate};
use shoal_api::{Capability, FrameworkInfo, Principal, Role};
use shoal_mesos::call::{
    Admitted, Head, Request, check_update, constraints_to_wire, details, preserve, receive,
};
use shoal_mesos::json::Message;

use crate::admitted;

fn subscribe(info: &Value, principal: Option<&Principal>) -> Result<FrameworkInfo, Arc<str>> {
    subscribe_with(&json!({"framework_info": info}), principal)
}

fn subscribe_with(
    subscribe: &Value,
    principal: Option<&Principal>,
) -> Result<FrameworkInfo, Arc<str>> {
    whole(subscribe, principal).map(|framework| framework.info)
}

fn whole(
    subscribe: &Value,
    principal: Option<&Principal>,
) -> Result<Box<FrameworkUpdate>, Arc<str>> {
    let id = subscribe["framework_info"]["id"].clone();
    let body = json!({"type": "SUBSCRIBE", "framework_id": id, "subscribe": subscribe});
    let head = Head {
        method: "POST",
        content_type: Some("application/json"),
        accept: Some("application/json"),
        principal,
        ..Head::default()
    };
    match receive(&head, body.to_string().as_bytes()) {
        Ok(Request::Subscribe { framework, .. }) => framework,
        other => panic!("{body} became {other:?}"),
    }
}

fn multi_role(roles: &Value) -> Value {
    json!({"user": "u", "name": "n", "roles": roles, "capabilities": [{"type": "MULTI_ROLE"}]})
}

#[test]
fn a_framework_of_few_words_gets_the_defaults() {
    let info = subscribe(&json!({"user": "", "name": "n"}), None).unwrap();
    assert_eq!(info.id, None);
    assert_eq!(
        info.roles.iter().map(Role::as_str).collect::<Vec<_>>(),
        ["*"]
    );
    assert_eq!(info.failover_timeout, Duration::ZERO);
    assert!(info.capabilities.is_empty());
    let empty_id = subscribe(&json!({"user": "", "name": "n", "id": {"value": ""}}), None);
    assert_eq!(empty_id.unwrap().id, None);
}

#[test]
fn who_knows_several_roles_may_begin_with_none() {
    let info = subscribe(&multi_role(&json!([])), None).unwrap();
    assert!(info.roles.is_empty() && info.can(Capability::MultiRole));
}

#[test]
fn everything_it_says_is_kept() {
    let info = json!({
        "user": "u", "name": "n", "id": {"value": "f-1"}, "failover_timeout": 60.5,
        "roles": ["b", "a"], "hostname": "h", "webui_url": "http://w", "checkpoint": true,
        "principal": "p", "labels": {"labels": [{"key": "k"}]},
        "capabilities": [{"type": "MULTI_ROLE"}, {"type": "PARTITION_AWARE"}, {"type": "NEW"}],
    });
    let all = json!({"framework_info": info, "suppressed_roles": ["a"]});
    let info = subscribe_with(&all, None).unwrap();
    assert_eq!(info.id.as_ref().unwrap().as_str(), "f-1");
    assert_eq!(info.failover_timeout, Duration::from_millis(60_500));
    assert_eq!(info.roles.len(), 2);
    assert_eq!(
        info.suppressed.iter().map(Role::as_str).collect::<Vec<_>>(),
        ["a"]
    );
    assert!(info.can(Capability::PartitionAware) && info.can(Capability::MultiRole));
    let details = details(&info);
    assert_eq!((&*details.hostname, &*details.webui_url), ("h", "http://w"));
    assert!(details.checkpoint);
    assert_eq!(details.labels, [("k".to_owned(), None)]);
}

#[test]
fn a_principal_that_was_proved_is_filled_in() {
    let proved = Principal::new("p").unwrap();
    let info = subscribe(&json!({"user": "u", "name": "n"}), Some(&proved)).unwrap();
    assert_eq!(info.principal, Some(proved));
}

/// A framework with minimum offer sizes for the role `*`, and for a role that it lacks.
fn wanting(quantities: &Value) -> Value {
    let least = json!({"min_allocatable_resources": {"quantities": quantities}});
    json!({"user": "u", "name": "n", "offer_filters": {"*": least, "elsewhere": {
        "min_allocatable_resources": {}}}})
}

#[test]
fn the_least_offer_is_read_for_its_own_roles() {
    let quantities = json!([
        {"quantities": {"mem": {"value": 64}, "cpus": {"value": 0.5}}},
        {"quantities": {"gpus": {"value": 1}}},
    ]);
    let least = |quantities: &Value, constraints: &Value| {
        let subscribe = json!({"framework_info": wanting(quantities),
            "offer_constraints": {"role_constraints": constraints}});
        let framework = whole(&subscribe, None).unwrap();
        let [own] = &framework.constraints[..] else {
            panic!("it has one role: {framework:?}");
        };
        let shown = constraints_to_wire(&framework.constraints);
        let any_of = own.least.as_ref().unwrap().iter();
        let any_of: Vec<String> = any_of.map(ToString::to_string).collect();
        (any_of, shown.role_constraints.len())
    };
    let wanted = ["cpus:0.5; mem:64", "gpus:1"].map(str::to_owned).to_vec();
    assert_eq!(least(&quantities, &json!({})), (wanted.clone(), 0));
    assert_eq!(least(&json!([]), &json!({})), (Vec::new(), 0));
    // Its offer constraints are kept beside the minimum.
    assert_eq!(least(&quantities, &json!({"*": {}})), (wanted, 1));
    let silent = json!({"user": "u", "name": "n", "offer_filters": {"*": {}}});
    let silent = whole(&json!({"framework_info": silent}), None).unwrap();
    assert!(silent.constraints.is_empty());
}

#[test]
fn what_makes_no_sense_is_told() {
    let many = vec![json!({"quantities": {"cpus": {"value": 1}}}); 201];
    let cases = [
        (
            multi_role(&json!(["b", "a", "/c", "b", "a"])),
            "'FrameworkInfo.roles' contains duplicate items: { a, b }",
        ),
        (
            multi_role(&json!(["/a"])),
            "'FrameworkInfo.roles' contains invalid role: Role '/a' cannot start with a slash",
        ),
        (
            json!({"user": "u", "name": "n", "role": "a b"}),
            "'FrameworkInfo.role' is not a valid role: Role component 'a b' is invalid because it \
             contains backspace or whitespace",
        ),
        (
            json!({"user": "u", "name": "n", "id": {"value": "a/b"}}),
            "'a/b' contains invalid characters",
        ),
        (
            json!({"user": "u", "name": "n", "failover_timeout": 1e30}),
            "failover_timeout",
        ),
        (
            json!({"user": "u", "name": "n", "failover_timeout": "Infinity"}),
            "failover_timeout",
        ),
        (
            wanting(&json!([{}])),
            "Resource quantities must contain at least one quantity",
        ),
        (
            wanting(&json!([{"quantities": {"cpus": {"value": -1}}}])),
            "Invalid resource quantity for 'cpus': Negative values not supported",
        ),
        (
            wanting(&Value::from(many)),
            "'FrameworkInfo.offer_filters' has 201 quantities, at most 200",
        ),
    ];
    for (info, text) in cases {
        let error = subscribe(&info, None).unwrap_err();
        assert!(error.contains(text), "{info}: {error}");
    }
    let suppressed = json!({
        "framework_info": multi_role(&json!(["a"])), "suppressed_roles": ["b", "a", "/c"],
    });
    assert_eq!(
        &*subscribe_with(&suppressed, None).unwrap_err(),
        "Suppressed roles { /c, b } are not contained in the set of roles"
    );
}

fn constrained(constraints: &Value) -> Result<Box<FrameworkUpdate>, Arc<str>> {
    let subscribe = json!({
        "framework_info": multi_role(&json!(["a"])),
        "offer_constraints": {"role_constraints": constraints},
    });
    whole(&subscribe, None)
}

fn group(constraint: &Value) -> Value {
    json!({"a": {"groups": [{"attribute_constraints": [constraint]}]}})
}

#[test]
fn constraints_are_read_and_shown_as_they_were_sent() {
    let named = json!({"attribute_name": "rack"});
    let all = json!({"a": {"groups": [
        {"attribute_constraints": [
            {"selector": named, "predicate": {"exists": {}}},
            {"selector": {"pseudoattribute_type": "ZONE"}, "predicate": {"not_exists": {}}},
            {"selector": {"pseudoattribute_type": "REGION"},
                "predicate": {"text_not_equals": {"value": "r"}}},
        ]},
        {"attribute_constraints": [
            {"selector": {"pseudoattribute_type": "HOSTNAME"},
                "predicate": {"text_matches": {"regex": "h-[0-9]+"}}},
            {"selector": named, "predicate": {"text_not_matches": {"regex": "x"}}},
            {"selector": named, "predicate": {"text_equals": {"value": "r"}}},
        ]},
    ]}});
    let read = constrained(&all).unwrap();
    let mut text = Vec::new();
    constraints_to_wire(&read.constraints).put(&mut text);
    let shown: Value = serde_json::from_slice(&text).unwrap();
    assert_eq!(shown["role_constraints"], all);
    // A role constraint with no groups is kept, because it excludes every agent.
    assert!(
        constrained(&json!({"a": {}})).unwrap().constraints[0]
            .groups
            .is_empty()
    );
    assert!(constrained(&json!({})).unwrap().constraints.is_empty());
}

#[test]
fn constraints_that_make_no_sense_are_told() {
    let exists = json!({"exists": {}});
    let matches = |regex: &str| {
        let predicate = json!({"text_matches": {"regex": regex}});
        group(&json!({"selector": {"attribute_name": "r"}, "predicate": predicate}))
    };
    let start = "Offer constraints are not valid: A role a has an invalid 'AttributeConstraint': ";
    let many = vec![json!({"selector": {"attribute_name": "r"}, "predicate": exists}); 201];
    for (constraints, text) in [
        (
            json!({"b": {}}),
            "Offer constraints specify `role_constraints` for a role 'b' not contained in the set \
             of roles"
                .to_owned(),
        ),
        (
            json!({"a": {"groups": [{}]}}),
            "Offer constraints are not valid: 'OfferConstraints::RoleConstraints::groups' for role a \
             contains an empty RoleConstraints::Group"
                .to_owned(),
        ),
        (
            group(&json!({"selector": {}, "predicate": exists})),
            format!("{start}Exactly one of 'AttributeConstraint::Selector::name' or"),
        ),
        (
            group(&json!({"selector": {"pseudoattribute_type": "UNKNOWN"}, "predicate": exists})),
            format!("{start}Unknown pseudoattribute type"),
        ),
        (
            group(&json!({"selector": {"attribute_name": "r"}, "predicate": {}})),
            format!("{start}Unknown predicate type"),
        ),
        (
            matches("("),
            format!("{start}Failed to construct regex from pattern '(': "),
        ),
        (
            matches(r"(\w{99}){99}"),
            format!(r"{start}Regex '(\w{{99}}){{99}}' is too complex."),
        ),
        (
            json!({"a": {"groups": [{"attribute_constraints": many}]}}),
            "Offer constraints are not valid: there are 201 of them".to_owned(),
        ),
    ] {
        let why = constrained(&constraints).unwrap_err();
        assert!(why.starts_with(&text), "{constraints}: {why}");
    }
}

/// The update that is passed to the ledger.
fn updated(update: &Value, outer: &str) -> Result<FrameworkUpdate, (u16, String)> {
    let body = json!({"type": "UPDATE_FRAMEWORK", "framework_id": {"value": outer},
        "update_framework": update});
    let admitted = admitted(&body);
    match admitted.map_err(|refusal| (refusal.status(), refusal.to_string()))? {
        Admitted::Call(call) => match call.call {
            Call::Update(update) => Ok(*update),
            other => panic!("an update became {other:?}"),
        },
        Admitted::Nothing => panic!("an update has an effect"),
    }
}

#[test]
fn an_update_says_all_that_a_subscription_does() {
    let mut info = multi_role(&json!(["a", "b"]));
    info["id"] = json!({"value": "f"});
    let all = json!({"framework_info": info, "suppressed_roles": ["b"],
        "offer_constraints": {"role_constraints": {"a": {}}}});
    let update = updated(&all, "f").unwrap();
    assert_eq!(update.info, subscribe_with(&all, None).unwrap());
    assert_eq!(update.constraints.len(), 1);
    let mut first = info.clone();
    first["id"] = Value::Null;
    assert_eq!(update.info.raw, subscribe(&first, None).unwrap().raw);
}

#[test]
fn an_update_that_makes_no_sense_is_400() {
    let with = |change: &dyn Fn(&mut Value)| {
        let mut info = multi_role(&json!(["a"]));
        info["id"] = json!({"value": "f"});
        let mut update = json!({"framework_info": info});
        change(&mut update);
        updated(&update, "f").unwrap_err()
    };
    type Change<'a> = &'a dyn Fn(&mut Value);
    let cases: [(Change<'_>, &str); 5] = [
        (
            &|update| update["framework_info"]["id"]["value"] = json!("g"),
            "Failed to validate scheduler::Call: 'framework_id' differs from \
             'update_framework.framework_info.id'",
        ),
        (
            &|update| update["framework_info"]["role"] = json!("a"),
            "Supplied FrameworkInfo is not valid: 'FrameworkInfo.role' must not be set",
        ),
        (
            &|update| update["framework_info"]["failover_timeout"] = json!(1e30),
            "Supplied FrameworkInfo is not valid: The framework failover_timeout (",
        ),
        (
            &|update| update["suppressed_roles"] = json!(["z"]),
            "'UpdateFramework' call is not valid: Suppressed role",
        ),
        (
            &|update| update["offer_constraints"] = json!({"role_constraints": {"z": {}}}),
            "'UpdateFramework' call is not valid: Offer constraints specify",
        ),
    ];
    for (change, text) in cases {
        let (status, why) = with(change);
        assert_eq!(status, 400, "{why}");
        assert!(why.starts_with(text), "{why}");
    }
}

#[test]
fn what_cannot_change_is_kept_or_refused() {
    let of = |user: &str, checkpoint: bool, principal: &str| {
        let info = json!({"user": user, "name": "n", "checkpoint": checkpoint,
            "principal": principal});
        subscribe(&info, None).unwrap()
    };
    let before = of("u", true, "p");
    assert_eq!(check_update(&before, &of("u", true, "p")), Ok(()));
    let start = "FrameworkInfo update is not valid: ";
    for (after, text) in [
        (
            of("u", true, "q"),
            "Changing framework's principal is not allowed.",
        ),
        (
            of("root", true, "p"),
            "Updating 'FrameworkInfo.user' is unsupported; attempted to update from 'u' to 'root'",
        ),
        (
            of("u", false, "p"),
            "Updating 'FrameworkInfo.checkpoint' is unsupported; attempted to update from 'true' to \
             'false'",
        ),
    ] {
        let refusal = check_update(&before, &after).unwrap_err();
        assert_eq!(
            (refusal.status(), refusal.to_string()),
            (400, format!("{start}{text}"))
        );
    }
    let mut again = of("root", false, "p");
    preserve(&before, &mut again);
    assert_eq!(again, before);
}
