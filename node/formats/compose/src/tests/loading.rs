//! The normalized model.

use super::{assert_has, read};

#[test]
fn values_are_read_as_compose_reads_them() {
    let files = [
        (".env", "GIVEN=file\nV=$GIVEN\nC= # c"),
        ("e", "A=1\nB=\"$A\""),
    ];
    for (keys, expected) in [
        (
            "environment: {A: 1.10, B: 022, C: no, $V: $$V}",
            "environment: {A: '1.1', B: '18', C: 'no', $V: $V}",
        ),
        (
            "environment: [V, C, U, 'Q=\"${U:-$V}\"']",
            "environment: {V: caller, C: '# c', U: null, Q: '\"caller\"'}",
        ),
        (
            "env_file: [e, {path: x, required: false}]\n  environment: [A=2]",
            "environment: {A: '2', B: '2'}",
        ),
        (
            "env_file: [{path: e, format: raw}]",
            "environment: {A: '1', B: '\"$A\"'}",
        ),
        (
            r#"command: a 'b c' "d\n" "" && e"#,
            r#"command: [a, b c, "d\n", '']"#,
        ),
        (
            "command: [\n  a, -,\n  -]#c\n  user: 'b''\n c'",
            "command: [a, '-', '-'], user: b' c",
        ),
        (
            "<<: {mem_limit: 1.5k, stop_grace_period: 1m30s}",
            "mem_limit: 1536, stop_grace_period: 90s",
        ),
    ] {
        let outcome = read(keys, &files);
        assert_eq!(outcome.errors, "");
        assert_has(&outcome.model["services"]["a"], expected);
    }
}

#[test]
fn an_override_appends_replaces_and_resets() {
    let base = "expose: [1]\n  dns: [a]\n  user: u\n  command: a b\n  volumes: [/a:/t]";
    let new = "services: {a: {expose: [2, 1], dns: !override [b], user: !reset null, command: [c], volumes: ['/b:/t/']}}";
    let outcome = read(base, &[("compose.override.yaml", new)]);
    assert_has(
        &outcome.model["services"]["a"],
        "expose: ['1', '2'], dns: [b], user: null, command: [c], volumes: [{type: bind, source: /b, target: /t}]",
    );
}

#[test]
fn other_files_keep_their_directory_variables_and_positions() {
    let other = "services:\n b: {image: i, user: '${U:-x}', env_file: e, secrets: [s], uts: host}\nsecrets: {s: {environment: U}}";
    let outcome = read(
        "extends: {file: sub/b.yml, service: b}\ninclude: [sub/b.yml]",
        &[("sub/b.yml", other), ("sub/.env", "U=u"), ("sub/e", "A=a")],
    );
    assert_has(&outcome.native["shop/a"], "user: x, env: {A: a}");
    assert_has(&outcome.native["shop/b"], "user: u, env: {A: a}");
    assert!(
        outcome
            .warnings
            .starts_with("/shop/sub/b.yml:2:60: `services.a.uts`"),
        "{}",
        outcome.warnings
    );
    assert_eq!(outcome.translation.unwrap().secrets["shop/s"], b"u");
}

#[test]
fn profiles_are_off_until_they_are_selected() {
    let disabled = |env| {
        read("\n b: {image: i, profiles: [p]}", &[(".env", env)])
            .translation
            .unwrap()
            .disabled
    };
    assert_eq!(disabled(""), ["shop/b"]);
    assert!(disabled("COMPOSE_PROFILES=o,p").is_empty());
}

#[test]
fn mistakes_and_hostile_input_are_refused() {
    let ranges = format!("ports: [{}]", "1-1000,".repeat(1_000));
    let large = format!("V={}", "v".repeat(500_000));
    let references = format!("dns: [{}]", "$V,".repeat(1_000));
    let doubling = |n| format!("x-{n}: &a{n} [*a{0}, *a{0}]\n", n - 1);
    let aliases = format!(
        "user: &a0 {large}\n{}",
        String::from_iter((1..40).map(doubling))
    );
    for (keys, expected) in [
        (
            "port: [1]",
            "4:3: unknown key `services.a.port`; did you mean `ports`?",
        ),
        ("user: ${U:?why}", "`U` is required (why)"),
        ("user: 'open\n  tty: true", "4:9: invalid YAML"),
        ("volumes: [v:/v]", "`v` is not defined"),
        ("depends_on: [a]", "cycle"),
        ("extends: a", "cycle"),
        ("extends: {file: compose.yaml, service: a}", "cycle"),
        ("\ninclude: [./compose.yaml]", "cycle"),
        ("ports: [1-65535]", "at most 1024 ports"),
        (&ranges, "expands to more"),
        (&aliases, "aliases expand"),
    ] {
        let errors = read(keys, &[]).errors;
        assert!(errors.contains(expected), "{expected}: {errors}");
    }
    assert!(
        read(&references, &[(".env", &large)])
            .errors
            .contains("expands to more")
    );
}

#[test]
fn native_files_are_not_compose_files() {
    assert!(crate::is_compose(
        "services: {a: {image: i, ports: !reset []}}"
    ));
    assert!(!crate::is_compose("services: {a: {command: c}}"));
    assert!(!crate::is_compose("service: {services: {image: i}}"));
}
