//! Checks the values in `docs/reference/limits.md` against the constants of the `limits.rs` files, and updates them.
//!
//! The second cell of each row is `VALUE<!--PATH-->`, where `PATH` is the Rust path of a constant.

use std::collections::BTreeMap;
use std::fs;

use syn::{BinOp, Expr, Item, ItemConst, Lit, Meta, UseTree};

use super::{crates, root, texts};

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
    Nanoseconds(i128),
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
    /// The value of a constant, and its declaration.
    fn constant(&self, module: &str, name: &str) -> Option<(Value, &ItemConst)> {
        let Module { constants, imports } = self.0.get(module)?;
        match constants.iter().find(|constant| constant.ident == name) {
            Some(constant) => Some((self.evaluate(module, &constant.expr)?, constant)),
            None => self.constant(imports.get(name)?, name),
        }
    }

    fn evaluate(&self, module: &str, expression: &Expr) -> Option<Value> {
        let evaluate = |expression| self.evaluate(module, expression);
        match expression {
            Expr::Lit(literal) => match &literal.lit {
                Lit::Int(number) => number.base10_parse().ok().map(Value::Integer),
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
                [name] => Some(self.constant(module, name)?.0),
                [other @ .., name] => Some(self.constant(&other.join("::"), name)?.0),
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
            _ => None,
        }
    }

    /// A table row with the current value, or `None` if it names no constant that can be evaluated.
    fn row(&self, row: &str) -> Option<String> {
        let (before, after) = row.split_once("<!--")?;
        let (label, _) = before.rsplit_once('|')?;
        let (module, name) = after.split_once("-->")?.0.rsplit_once("::")?;
        let (value, constant) = self.constant(module, name)?;
        let value = show(value, is_size(constant));
        Some(format!("{label}| {value}<!--{after}"))
    }

    /// The page with current values, or the rows for which there is none.
    fn refresh<'a>(&self, page: &'a str) -> Result<String, Vec<&'a str>> {
        let (mut current, mut invalid) = (String::new(), Vec::new());
        let mut in_table_body = false;
        for line in page.split_inclusive('\n') {
            if !in_table_body || !line.starts_with('|') {
                in_table_body = line.starts_with("| ---");
                current += line;
            } else if let Some(row) = self.row(line) {
                current += &row;
            } else {
                invalid.push(line);
            }
        }
        invalid.is_empty().then_some(current).ok_or(invalid)
    }
}

fn segments(path: &syn::Path) -> Vec<String> {
    let segments = path.segments.iter();
    segments.map(|segment| segment.ident.to_string()).collect()
}

fn arithmetic(left: Value, operator: &BinOp, right: Value) -> Option<Value> {
    use Value::Integer;
    Some(match (left, operator, right) {
        (Integer(a), BinOp::Add(_), Integer(b)) => Integer(a + b),
        (Integer(a), BinOp::Sub(_), Integer(b)) => Integer(a - b),
        (Integer(a), BinOp::Mul(_), Integer(b)) => Integer(a * b),
        (Integer(a), BinOp::Div(_), Integer(b)) => Integer(a / b),
        (Integer(a), BinOp::Shl(_), Integer(b)) => Integer(a << b),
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
        Value::Nanoseconds(nanos) => {
            let units = DURATIONS.map(|(_, nanos, unit)| (nanos, unit));
            largest(nanos, &units).expect("the last unit is 1")
        }
    }
}

fn grouped(number: i128) -> String {
    match number < 1000 {
        true => number.to_string(),
        false => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

/// Whether the name or the doc comment says that the constant counts bytes.
fn is_size(constant: &ItemConst) -> bool {
    if let Some(attribute) = constant.attrs.first()
        && let Meta::NameValue(doc) = &attribute.meta
        && let Expr::Lit(literal) = &doc.value
        && let Lit::Str(line) = &literal.lit
        && line.value().starts_with(" Bytes")
    {
        return true;
    }
    constant.ident.to_string().ends_with("BYTES")
}

fn modules() -> Modules {
    let mut modules = BTreeMap::new();
    let crates = crates();
    for (path, text) in texts(&["rs"]) {
        let owner = crates.iter().find_map(|(directory, name, _)| {
            Some((name, path.strip_prefix(directory.join("src")).ok()?))
        });
        if let Some((name, file)) = owner
            && file.ends_with("limits.rs")
        {
            let inner = file.with_extension("").display().to_string();
            let module = format!("{}::{}", name.replace('-', "_"), inner.replace('/', "::"));
            modules.insert(module, Module::parse(&text));
        }
    }
    Modules(modules)
}

#[test]
fn the_limits_page_is_current() {
    let file = root().join("docs/reference/limits.md");
    let written = fs::read_to_string(&file).unwrap();
    let page = modules().refresh(&written).unwrap_or_else(|rows| {
        panic!("these rows of the limits page name no constant that can be evaluated: {rows:#?}")
    });
    if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
        fs::write(&file, &page).unwrap();
    } else {
        assert!(
            written == page,
            "docs/reference/limits.md is out of date: run `SHOAL_WRITE_REFERENCE=1 cargo test -p chaos-tests --test source_rules limits`"
        );
    }
}

#[test]
fn constants_are_evaluated_across_crates() {
    let first = "/// Bytes of a frame.\npub const A: usize = (3 + 1) << 10;";
    let second = "pub use a::limits::{A};
        pub(crate) const B_BYTES: u64 = 1000 * A as u64 - a::limits::A / 4096;
        pub const C: Duration = Duration::from_secs(2 * 3_600);";
    let modules = [("a::limits", first), ("b::limits", second)];
    let modules = Modules(
        modules
            .map(|(path, text)| (path.to_owned(), Module::parse(text)))
            .into(),
    );
    for (name, value) in [("A", "4 KiB"), ("B_BYTES", "4,095,999 bytes"), ("C", "2 h")] {
        let page =
            |value| format!("| --- | --- |\n| x | {value}<!--b::limits::{name}--> |\n\ntext\n");
        assert_eq!(modules.refresh(&page("1")), Ok(page(value)));
    }
}

#[test]
fn a_row_without_a_constant_is_reported() {
    let rows = ["| x | 1 |\n", "| y | 2<!--a::limits::GONE--> |\n"];
    let page = format!("| Limit | Value |\n| --- | --- |\n{}", rows.concat());
    assert_eq!(Modules(BTreeMap::new()).refresh(&page), Err(rows.to_vec()));
}
