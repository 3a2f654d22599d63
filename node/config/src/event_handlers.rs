//! Parses the `event_handlers` setting.

use shoal_gossip_shell::handlers::spec::{HandlerSpec, is_type};

use crate::key::{Setting, Shape};
use crate::limits;

impl Setting for Vec<HandlerSpec> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str =
        "up to 32 entries `[TYPE[:NAME]=]SCRIPT`, as in Serf; a script cannot contain a comma";
    const PLACEHOLDER: &'static str = "SPEC";

    fn read(texts: &[String]) -> Result<Self, String> {
        let mut specs = Vec::new();
        let mut types = String::new();
        for text in texts {
            // `a,b=script` is one specification, though lists are split at commas.
            if is_type(text) {
                types += text;
                types.push(',');
                continue;
            }
            specs.push(HandlerSpec::parse(&format!("{types}{text}"))?);
            types.clear();
        }
        if !types.is_empty() {
            return Err(format!("'{}' has no script", types.trim_end_matches(',')));
        }
        if specs.len() > limits::HANDLERS {
            let most = limits::HANDLERS;
            return Err(format!(
                "{} handlers exceed the limit of {most}",
                specs.len()
            ));
        }
        Ok(specs)
    }

    fn texts(&self) -> Vec<String> {
        let text = |spec: &HandlerSpec| match spec.on.is_empty() {
            true => spec.script.to_string(),
            false => format!("{}={}", spec.on.join(","), spec.script),
        };
        self.iter().map(text).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(texts: &[&str]) -> Result<Vec<HandlerSpec>, String> {
        let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
        Vec::<HandlerSpec>::read(&texts)
    }

    #[test]
    fn serfs_specifications_are_read() {
        let specs = read(&[
            "handle.sh",
            "member-join",
            "member-leave=members.sh",
            "user:deploy=deploy.sh --to=x",
            "*=all.sh",
            "FOO=1 ./run",
        ])
        .expect("they are good");
        let texts = specs.texts();
        assert_eq!(
            texts,
            [
                "handle.sh",
                "member-join,member-leave=members.sh",
                "user:deploy=deploy.sh --to=x",
                "*=all.sh",
                "FOO=1 ./run",
            ]
        );
        for bad in [
            "membr-join=x",
            "user:=x",
            "member-join:a=x",
            "user=",
            "",
            "query",
        ] {
            assert!(read(&[bad]).is_err(), "{bad}");
        }
        assert!(read(&vec!["x"; limits::HANDLERS + 1]).is_err());
    }
}
