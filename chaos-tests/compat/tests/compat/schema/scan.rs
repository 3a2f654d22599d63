//! Describes the stored and transmitted types in Rust source, one line per fact that must not change.
//!
//! A serde struct is one line, so any edit changes it. An enum has one line per variant, with its index, and
//! a prost message has one line per field, so appending only adds lines. Lines contain no module paths.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::ToTokens;
use syn::visit::{self, Visit};
use syn::{Attribute, Fields, Ident, Item, Type};

/// One line of a schema.
#[derive(Debug)]
pub struct Fact {
    pub kind: Kind,
    pub line: String,
}

/// What a line describes. Recording uses it to leave out items that are not part of a format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A type that is serialized, a table, a module number or a magic number.
    Written,
    /// A type that is only deserialized, such as a request body.
    ReadOnly,
    /// A `u8` constant, which may be a message tag.
    Byte,
    /// A public type alias with this name.
    Alias(String),
    /// An item declared by the macro with this name.
    Declared(String),
}

/// Returns the facts of one source file, without those of `#[cfg(test)]` modules.
pub fn scan(source: &str) -> syn::Result<Vec<Fact>> {
    let mut scanner = Scanner::default();
    scanner.visit_file(&syn::parse_file(source)?);
    Ok(scanner.facts)
}

#[derive(Default)]
struct Scanner {
    facts: Vec<Fact>,
    /// The type of the enclosing `impl`, followed by a dot.
    owner: String,
}

impl Scanner {
    fn add(&mut self, kind: Kind, line: String) {
        self.facts.push(Fact { kind, line });
    }

    fn constant(&mut self, name: &Ident, ty: &Type, value: &syn::Expr) {
        let kind = match text(ty).as_str() {
            "ModuleNumber" | "SectionId" => Kind::Written,
            _ if name == "MAGIC" => Kind::Written,
            "u8" => Kind::Byte,
            _ => return,
        };
        let line = format!("const {}{name} = {}", self.owner, text(value));
        self.add(kind, line);
    }
}

impl Visit<'_> for Scanner {
    fn visit_item(&mut self, item: &Item) {
        match item {
            Item::Mod(module) if attributes(&module.attrs, "cfg").contains("(test)") => return,
            Item::Const(item) => self.constant(&item.ident, &item.ty, &item.expr),
            Item::Type(alias) if matches!(alias.vis, syn::Visibility::Public(_)) => {
                let line = format!("type {} = {}", alias.ident, text(&alias.ty));
                self.add(Kind::Alias(alias.ident.to_string()), line);
            }
            _ => {}
        }
        visit::visit_item(self, item);
    }

    fn visit_item_struct(&mut self, item: &syn::ItemStruct) {
        let name = &item.ident;
        let is_prost = attributes(&item.attrs, "derive").contains("Message");
        for field in &item.fields {
            if is_prost {
                // The attribute of a oneof lists the tags of its variants, which have lines of their own.
                let line = describe(field);
                let line = line.split(" #[prost(oneof").next().unwrap_or_default();
                self.add(Kind::Written, format!("message {name}: {line}"));
            } else if text(&field.ty).starts_with("Table<") {
                self.add(Kind::Written, format!("table {name}.{}", describe(field)));
            }
        }
        if let Some(kind) = serde_kind(&item.attrs) {
            let (serde, fields) = (attributes(&item.attrs, "serde"), shape(&item.fields));
            self.add(kind, format!("struct {name}{serde}{fields}"));
        }
    }

    fn visit_item_enum(&mut self, item: &syn::ItemEnum) {
        let derives = attributes(&item.attrs, "derive");
        let is_prost = derives.contains("Oneof") || derives.contains("Enumeration");
        let name = format!("{}{}", item.ident, attributes(&item.attrs, "serde"));
        for (index, variant) in item.variants.iter().enumerate() {
            let own = attributes(&variant.attrs, if is_prost { "prost" } else { "serde" });
            let mut line = format!("{}{}{own}", variant.ident, shape(&variant.fields));
            if let Some((_, number)) = &variant.discriminant {
                line = format!("{line} = {}", text(number));
            }
            if is_prost {
                self.add(Kind::Written, format!("message {name}: {line}"));
            } else if let Some(kind) = serde_kind(&item.attrs) {
                self.add(kind, format!("enum {name} {index}: {line}"));
            }
        }
    }

    fn visit_item_impl(&mut self, item: &syn::ItemImpl) {
        let owner = text(&item.self_ty);
        let name = item.trait_.as_ref().map(|(path, _)| text(path));
        let name = name.unwrap_or_default();
        let kind = match name.split('<').next() {
            // A `Row` with a body defines what the state hash covers.
            Some("Serialize" | "Row") => Some(Kind::Written),
            Some("Deserialize") => Some(Kind::ReadOnly),
            _ => None,
        };
        for member in &item.items {
            if let (Some(kind), syn::ImplItem::Fn(function)) = (&kind, member) {
                let body = text(&function.block);
                self.add(kind.clone(), format!("impl {name} for {owner} {body}"));
            }
        }
        let outer = std::mem::replace(&mut self.owner, format!("{owner}."));
        visit::visit_item_impl(self, item);
        self.owner = outer;
    }

    fn visit_impl_item_const(&mut self, item: &syn::ImplItemConst) {
        self.constant(&item.ident, &item.ty, &item.expr);
    }

    fn visit_field_value(&mut self, field: &syn::FieldValue) {
        // `Table::stored_in` does not change the number that seeds the row hashes.
        let value = match &field.expr {
            syn::Expr::MethodCall(call) if call.method == "stored_in" => &call.receiver,
            value => value,
        };
        if let syn::Expr::Call(call) = value
            && call.func.to_token_stream().to_string() == "Table :: new"
            && call.args.len() == 1
        {
            let (name, section) = (text(&field.member), text(&call.args));
            let line = format!("table {}{name} = {section}", self.owner);
            self.add(Kind::Written, line);
        }
        visit::visit_field_value(self, field);
    }

    /// Macros are not expanded: one line has the struct in the definition, and one names each use.
    fn visit_item_macro(&mut self, item: &syn::ItemMacro) {
        let mut tokens = item.mac.tokens.clone().into_iter();
        if let Some(name) = &item.ident {
            let body = text(&item.mac.tokens);
            if let Some((_, rest)) = body.split_once("Deserialize)]") {
                let declaration = rest.split(" impl").next().unwrap_or_default();
                self.add(Kind::Written, format!("macro {name}! {declaration}"));
            }
        } else if let Some(first) = tokens.find(|token| matches!(token, TokenTree::Ident(_))) {
            let name = text(&item.mac.path);
            let line = format!("struct {first} = {name}!");
            self.add(Kind::Declared(name), line);
        }
    }
}

fn serde_kind(all: &[Attribute]) -> Option<Kind> {
    match attributes(all, "derive") {
        derives if derives.contains("Serialize") => Some(Kind::Written),
        derives if derives.contains("Deserialize") => Some(Kind::ReadOnly),
        _ => None,
    }
}

/// The attributes with this name, each after a space.
fn attributes(all: &[Attribute], name: &str) -> String {
    let named = all.iter().filter(|one| one.path().is_ident(name));
    named.flat_map(|one| [" ".to_owned(), text(one)]).collect()
}

fn shape(fields: &Fields) -> String {
    let is_encoded = |field: &&syn::Field| attributes(&field.attrs, "serde") != " #[serde(skip)]";
    let encoded = fields.iter().filter(is_encoded);
    let list = encoded.map(describe).collect::<Vec<_>>().join(", ");
    match fields {
        Fields::Named(_) => format!(" {{ {list} }}"),
        Fields::Unnamed(_) => format!("({list})"),
        Fields::Unit => String::new(),
    }
}

fn describe(field: &syn::Field) -> String {
    let name = field.ident.as_ref().map(|name| format!("{name}: "));
    let encoding = ["serde", "prost", "cfg"].map(|name| attributes(&field.attrs, name));
    name.unwrap_or_default() + &text(&field.ty) + &encoding.concat()
}

/// Prints tokens without layout, doc comments, trailing commas and module prefixes.
fn text(tokens: &impl ToTokens) -> String {
    let mut out = String::new();
    print(tokens.to_token_stream(), &mut out);
    out
}

fn print(tokens: TokenStream, out: &mut String) {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    for token in tokens {
        if let TokenTree::Group(group) = &token {
            let (open, close) = match group.delimiter() {
                Delimiter::Parenthesis => ("(", ")"),
                Delimiter::Bracket => ("[", "]"),
                Delimiter::Brace => ("{", "}"),
                Delimiter::None => ("", ""),
            };
            let inner = text(&group.stream());
            if out.ends_with('#') && inner.starts_with("doc=") {
                out.pop();
            } else {
                out.extend([open, inner.trim_end_matches([',', ' ']), close]);
            }
            continue;
        }
        let word = token.to_string();
        if word.starts_with(is_word) && out.ends_with(|c| is_word(c) || ",;}".contains(c)) {
            out.push(' ');
        }
        out.push_str(&word);
        if let Some(path) = out.strip_suffix("::") {
            let start = path.trim_end_matches(is_word).len();
            if path[start..].starts_with(char::is_lowercase) {
                out.truncate(start);
            }
        }
    }
}
