//! Generates `docs/limits.md` from the constants of every `limits.rs`, and checks that the page is current.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use syn::{BinOp, Expr, Item, ItemConst, Lit, Member, Meta, UseTree, Visibility};

use super::{crates, root, texts};

const INTRODUCTION: &str = "\
# Limits

This page is generated from the constants in each crate's `limits.rs`. The values are fixed at build time. They are hard
caps, not tested sizes: [Benchmarks](bench.md) shows what has been measured. [Known limitations](reference/limits.md)
lists security gaps and unsupported features.

| Subject | Sections |
| --- | --- |
| Agents, frameworks and tasks | [scheduler/offers](#scheduleroffers), [scheduler/api](#schedulerapi) |
| Services and jobs | [scheduler/builtin](#schedulerbuiltin), [node/formats/marathon](#nodeformatsmarathon), [node/formats/chronos](#nodeformatschronos) |
| Masters and ledger writes | [scheduler/master](#schedulermaster), [scheduler/quorum](#schedulerquorum) |
| Gossip members, tags and events | [membership](#membership) |
| HTTP connections and request bodies | [node/net/http](#nodenethttp), [node/formats/mesos](#nodeformatsmesos), [node/serve/marathon](#nodeservemarathon) |
| Sandboxes, logs and images | [node/agent/shell](#nodeagentshell), [node/agent/fetch](#nodeagentfetch), [node/agent/images](#nodeagentimages) |
";

/// Constructors of `Duration` with their nanoseconds and their unit, largest first.
const DURATIONS: [(&str, i128, &str); 7] = [
    ("from_days", 86_400_000_000_000, "d"),
    ("from_hours", 3_600_000_000_000, "h"),
    ("from_mins", 60_000_000_000, "min"),
    ("from_secs", 1_000_000_000, "s"),
    ("from_millis", 1_000_000, "ms"),
    ("from_micros", 1_000, "µs"),
    ("from_nanos", 1, "ns"),
];

const SIZES: [(i128, &str); 3] = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];

#[derive(Debug)]
enum Value {
    Integer(i128),
    Float(f64),
    Nanoseconds(i128),
    /// A value that takes no part in arithmetic, as it is shown.
    Text(String),
}

/// One `limits.rs`.
#[derive(Default)]
struct Module {
    constants: Vec<ItemConst>,
    /// The module path of each imported name.
    imports: BTreeMap<String, String>,
}

impl Module {
    fn parse(text: &str) -> Module {
        let mut module = Module::default();
        for item in syn::parse_file(text).expect("it compiles").items {
            match item {
                Item::Const(constant) if constant.ident != "_" => module.constants.push(constant),
                Item::Use(import) => module.import(&[], &import.tree),
                _ => {}
            }
        }
        module
    }

    fn import(&mut self, path: &[String], tree: &UseTree) {
        match tree {
            UseTree::Path(step) => {
                self.import(&[path, &[step.ident.to_string()]].concat(), &step.tree);
            }
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.import(path, tree)),
            UseTree::Name(name) => _ = self.imports.insert(name.ident.to_string(), path.join("::")),
            UseTree::Rename(_) | UseTree::Glob(_) => {}
        }
    }
}

/// Every module by its Rust path, such as `shoal_api::limits`.
struct Modules(BTreeMap<String, Module>);

impl Modules {
    fn constant(&self, module: &str, name: &str) -> Option<Value> {
        let Module { constants, imports } = self.0.get(module)?;
        match constants.iter().find(|constant| constant.ident == name) {
            Some(constant) => self.evaluate(module, &constant.expr),
            None => self.constant(imports.get(name)?, name),
        }
    }

    fn evaluate(&self, module: &str, expression: &Expr) -> Option<Value> {
        let evaluate = |expression| self.evaluate(module, expression);
        match expression {
            Expr::Lit(literal) => match &literal.lit {
                Lit::Int(number) => number.base10_parse().ok().map(Value::Integer),
                Lit::Float(number) => number.base10_parse().ok().map(Value::Float),
                Lit::Str(text) => Some(Value::Text(format!("`{}`", text.value()))),
                _ => None,
            },
            Expr::Paren(inner) => evaluate(&inner.expr),
            Expr::Cast(cast) => evaluate(&cast.expr),
            Expr::Binary(binary) => arithmetic(
                evaluate(&binary.left)?,
                &binary.op,
                evaluate(&binary.right)?,
            ),
            Expr::Path(path) => match &segments(&path.path)[..] {
                [name] => self.constant(module, name),
                [other @ .., name] => self.constant(&other.join("::"), name),
                [] => None,
            },
            Expr::Call(call) => {
                let (Expr::Path(function), Value::Integer(count)) =
                    (&*call.func, evaluate(call.args.first()?)?)
                else {
                    return None;
                };
                let name = segments(&function.path).pop()?;
                let (_, nanos, _) = DURATIONS.iter().find(|(known, ..)| *known == name)?;
                Some(Value::Nanoseconds(count * nanos))
            }
            Expr::Struct(value) => {
                let fields = value.fields.iter().map(|field| match &field.member {
                    Member::Named(name) => {
                        Some(format!("{name} {}", show(evaluate(&field.expr)?, false)))
                    }
                    Member::Unnamed(_) => None,
                });
                Some(Value::Text(fields.collect::<Option<Vec<_>>>()?.join(", ")))
            }
            _ => None,
        }
    }

    fn table(&self, module: &str) -> String {
        let mut table = String::new();
        // A private constant is only a term of other limits.
        let constants = self.0[module].constants.iter();
        for constant in constants.filter(|one| !matches!(one.vis, Visibility::Inherited)) {
            let (name, description) = (constant.ident.to_string(), description(constant));
            assert!(
                !description.is_empty(),
                "{module}::{name} needs a doc comment"
            );
            let value = self.evaluate(module, &constant.expr).unwrap_or_else(|| {
                panic!(
                    "cannot evaluate {module}::{name}: use literals, arithmetic and other limits"
                )
            });
            let is_size = name.ends_with("BYTES") || description.starts_with("Bytes");
            let unit = if name.ends_with("SECONDS") { " s" } else { "" };
            table += &format!(
                "| `{name}` | {}{unit} | {description} |\n",
                show(value, is_size)
            );
        }
        table
    }
}

fn segments(path: &syn::Path) -> Vec<String> {
    let segments = path.segments.iter();
    segments.map(|segment| segment.ident.to_string()).collect()
}

fn arithmetic(left: Value, operator: &BinOp, right: Value) -> Option<Value> {
    use Value::{Float, Integer};
    Some(match (left, operator, right) {
        (Integer(a), BinOp::Add(_), Integer(b)) => Integer(a + b),
        (Integer(a), BinOp::Sub(_), Integer(b)) => Integer(a - b),
        (Integer(a), BinOp::Mul(_), Integer(b)) => Integer(a * b),
        (Integer(a), BinOp::Div(_), Integer(b)) => Integer(a / b),
        (Integer(a), BinOp::Shl(_), Integer(b)) => Integer(a << b),
        (Float(a), BinOp::Mul(_), Float(b)) => Float(a * b),
        _ => return None,
    })
}

/// A value in the largest unit that divides it.
fn show(value: Value, is_size: bool) -> String {
    let largest = |number: i128, units: &[(i128, &str)]| {
        let (size, unit) = units.iter().find(|(size, _)| number % size == 0)?;
        Some(format!("{} {unit}", grouped(number / size)))
    };
    match value {
        Value::Integer(bytes) if is_size => {
            // Refusals state bytes, and `16,319 KiB` would be hard to match with one.
            let round = largest(bytes, &SIZES).filter(|text| !text.contains(','));
            round.unwrap_or_else(|| format!("{} bytes", grouped(bytes)))
        }
        Value::Integer(number) => grouped(number),
        Value::Float(number) if number.fract() == 0.0 => grouped(number as i128),
        Value::Float(number) => number.to_string(),
        Value::Nanoseconds(nanos) => {
            let units = DURATIONS.map(|(_, nanos, unit)| (nanos, unit));
            largest(nanos, &units).expect("the last unit is 1")
        }
        Value::Text(text) => text,
    }
}

fn grouped(number: i128) -> String {
    match number < 1000 {
        true => number.to_string(),
        false => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

/// The doc comment on one line, without rustdoc links and without the sentence that justifies the value.
fn description(constant: &ItemConst) -> String {
    let mut text = String::new();
    for attribute in &constant.attrs {
        if let Meta::NameValue(doc) = &attribute.meta
            && let Expr::Lit(literal) = &doc.value
            && let Lit::Str(line) = &literal.lit
        {
            text += &line.value();
        }
    }
    let text = text
        .replace("[`", "`")
        .replace("`]", "`")
        .replace('|', "\\|");
    let sentences = text.trim().split_inclusive(". ");
    let kept: String = sentences.filter(|one| !one.starts_with("Ours")).collect();
    kept.trim_end().to_owned()
}

fn page() -> String {
    let (mut modules, mut sections) = (BTreeMap::new(), BTreeMap::new());
    let crates = crates();
    for (path, text) in texts(&["rs"]) {
        let owner = crates.iter().find_map(|(directory, name, _)| {
            Some((
                directory,
                name,
                path.strip_prefix(directory.join("src")).ok()?,
            ))
        });
        if let Some((directory, name, file)) = owner
            && file.ends_with("limits.rs")
        {
            let inner = file.with_extension("").display().to_string();
            let module = format!("{}::{}", name.replace('-', "_"), inner.replace('/', "::"));
            let title = directory.join(file);
            let title = title.parent().map(Path::to_path_buf).unwrap_or_default();
            sections.insert(title, module.clone());
            modules.insert(module, Module::parse(&text));
        }
    }
    let modules = Modules(modules);
    let mut page = INTRODUCTION.to_owned();
    for (title, module) in sections {
        let (title, table) = (title.display(), modules.table(&module));
        if !table.is_empty() {
            page += &format!(
                "\n## {title}\n\n| Name | Value | Description |\n| --- | --- | --- |\n{table}"
            );
        }
    }
    page
}

#[test]
fn the_limits_page_is_current() {
    let (file, page) = (root().join("docs/limits.md"), page());
    if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
        fs::write(&file, &page).unwrap();
    }
    assert!(
        fs::read_to_string(&file).is_ok_and(|written| written == page),
        "docs/limits.md is out of date: run `SHOAL_WRITE_REFERENCE=1 cargo test -p chaos-tests --test source_rules limits`"
    );
}

#[test]
fn constants_are_evaluated_across_crates() {
    let first =
        "/// Bytes of a frame. Ours: a page. See [`B`].\npub const A: usize = (3 + 1) << 10;";
    let second = "use a::limits::{A};
        /// B.
        pub(crate) const B_BYTES: u64 = 1000 * A as u64 - a::limits::A / 4096;
        /// C.
        pub const C: Duration = Duration::from_secs(2 * 3_600);";
    let modules = [("a::limits", first), ("b::limits", second)];
    let modules = Modules(
        modules
            .map(|(path, text)| (path.to_owned(), Module::parse(text)))
            .into(),
    );
    assert_eq!(
        modules.table("a::limits"),
        "| `A` | 4 KiB | Bytes of a frame. See `B`. |\n"
    );
    assert_eq!(
        modules.table("b::limits"),
        "| `B_BYTES` | 4,095,999 bytes | B. |\n| `C` | 2 h | C. |\n"
    );
}
