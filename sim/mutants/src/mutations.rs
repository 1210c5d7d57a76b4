//! Finds the possible mutations of a source file. Each imitates a programming error.
//!
//! ```text
//!   a < b         a <= b            a && b     a              f(x);       (forgotten)
//!   if c {        if true {         n + 1      n              x.min(y)    x
//!   f(applied)    f(committed)      self.a     self.b         1           0
//! ```
//! Mutations ignore types, so some do not compile; `instrument.rs` drops those.
//!
//! Tests, constants, types, `Display` and `Debug` implementations, and macro arguments (including
//! assertions) are not mutated.

use std::collections::BTreeSet;
use std::ops::Range;

use proc_macro2::Span;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{
    Attribute, BinOp, Expr, ExprBinary, ExprClosure, ExprMethodCall, Lit, Member, Pat, Stmt,
};

/// The mutation operators.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    /// Replaces a comparison operator.
    Comparison,
    /// Replaces a condition with `true` or `false`.
    Condition,
    /// Drops an operand of `&&` or `||`.
    Operand,
    /// Changes a number by one, or drops an addition or subtraction.
    Number,
    /// Deletes a statement.
    Statement,
    /// Drops a method call, or replaces it with its opposite.
    Method,
    /// Substitutes another variable or field.
    Name,
}

impl Kind {
    /// All mutation operators.
    pub(crate) const ALL: [Self; 7] = [
        Self::Comparison,
        Self::Condition,
        Self::Operand,
        Self::Number,
        Self::Statement,
        Self::Method,
        Self::Name,
    ];
}

/// One edit to a source file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Mutation {
    pub kind: Kind,
    /// The bytes that are replaced.
    pub range: Range<usize>,
    pub replacement: String,
}

/// Returns all possible mutations of a source file.
pub(crate) fn find(source: &str) -> syn::Result<Vec<Mutation>> {
    let file = syn::parse_file(source)?;
    let mut finder =
        Finder { source, mutations: Vec::new(), locals: Vec::new(), fields: fields(&file) };
    finder.visit_file(&file);
    Ok(finder.mutations)
}

struct Finder<'a> {
    source: &'a str,
    mutations: Vec<Mutation>,
    /// The variables in scope.
    locals: Vec<String>,
    /// The fields of `self` that the file uses.
    fields: BTreeSet<String>,
}

impl Finder<'_> {
    fn text(&self, at: Span) -> &str {
        &self.source[at.byte_range()]
    }

    fn add_mutation(&mut self, kind: Kind, at: Span, replacement: impl Into<String>) {
        let (range, replacement) = (at.byte_range(), replacement.into());
        if self.source[range.clone()] != *replacement {
            self.mutations.push(Mutation { kind, range, replacement });
        }
    }

    fn visit_operator(&mut self, it: &ExprBinary) {
        let (left, right) = (self.text(it.left.span()), self.text(it.right.span()));
        let other = match it.op {
            BinOp::Lt(_) => "<=",
            BinOp::Le(_) => "<",
            BinOp::Gt(_) => ">=",
            BinOp::Ge(_) => ">",
            BinOp::Eq(_) => "!=",
            BinOp::Ne(_) => "==",
            BinOp::Add(_) | BinOp::Sub(_) => {
                let left = left.to_owned();
                return self.add_mutation(Kind::Number, it.span(), left);
            }
            BinOp::And(_) | BinOp::Or(_) => {
                let neutral = if matches!(it.op, BinOp::And(_)) { "true" } else { "false" };
                for side in [&it.left, &it.right] {
                    // An operand that is itself a chain has operands of its own.
                    if !binds(side) && !matches!(&**side, Expr::Binary(it) if is_logical(&it.op)) {
                        self.add_mutation(Kind::Operand, side.span(), neutral);
                    }
                }
                return;
            }
            _ => return,
        };
        let new = format!("{left} {other} {right}");
        self.add_mutation(Kind::Comparison, it.span(), new);
    }

    fn visit_condition(&mut self, condition: &Expr) {
        if !binds(condition) {
            for new in ["true", "false"] {
                self.add_mutation(Kind::Condition, condition.span(), new);
            }
        }
    }

    fn visit_method(&mut self, it: &ExprMethodCall) {
        let name = it.method.to_string();
        let other = match name.as_str() {
            "any" => "all",
            "all" => "any",
            "is_some" => "is_none",
            "is_none" => "is_some",
            "first" => "last",
            "last" => "first",
            "first_key_value" => "last_key_value",
            "last_key_value" => "first_key_value",
            "pop_front" => "pop_back",
            "pop_back" => "pop_front",
            "push_back" => "push_front",
            "min" if it.args.is_empty() => "max",
            "max" if it.args.is_empty() => "min",
            "min" | "max" | "saturating_sub" | "saturating_add" | "next" | "previous" => {
                let receiver = self.text(it.receiver.span()).to_owned();
                return self.add_mutation(Kind::Method, it.span(), receiver);
            }
            _ => return,
        };
        let whole = it.span().byte_range();
        let method = it.method.span().byte_range();
        let new =
            [&self.source[whole.start..method.start], other, &self.source[method.end..whole.end]];
        let new = new.concat();
        self.add_mutation(Kind::Method, it.span(), new);
    }

    /// Replaces each variable with every other one in scope, and each field of `self` with every
    /// other field.
    fn visit_values<'b>(&mut self, values: impl Iterator<Item = &'b Expr>) {
        for value in values {
            match value {
                Expr::Path(path) => {
                    let Some(name) = path.path.get_ident().map(ToString::to_string) else {
                        continue;
                    };
                    let mut others: Vec<_> = self.locals.clone();
                    others.retain(|other| *other != name);
                    if self.locals.contains(&name) {
                        others
                            .iter()
                            .for_each(|it| self.add_mutation(Kind::Name, value.span(), it));
                    }
                }
                Expr::Field(field) => {
                    let Member::Named(name) = &field.member else { continue };
                    if !matches!(&*field.base, Expr::Path(base) if base.path.is_ident("self")) {
                        continue;
                    }
                    let others: Vec<_> =
                        self.fields.iter().filter(|it| name != *it).cloned().collect();
                    for other in others {
                        self.add_mutation(Kind::Name, value.span(), format!("self.{other}"));
                    }
                }
                _ => {}
            }
        }
    }

    /// Runs `visit` in a new variable scope.
    fn scoped(&mut self, visit: impl FnOnce(&mut Self)) {
        let known = self.locals.len();
        visit(self);
        self.locals.truncate(known);
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item_fn(&mut self, it: &'ast syn::ItemFn) {
        if it.sig.constness.is_none() && !is_test_only(&it.attrs) {
            self.scoped(|this| visit::visit_item_fn(this, it));
        }
    }

    fn visit_impl_item_fn(&mut self, it: &'ast syn::ImplItemFn) {
        // Invariant checks and `const fn`s are not mutated.
        let name = it.sig.ident.to_string();
        let is_check = name.starts_with("check_invariants")
            || ["audit", "check_successor", "check_succeeds"].contains(&name.as_str());
        if it.sig.constness.is_none() && !is_test_only(&it.attrs) && !is_check {
            self.scoped(|this| visit::visit_impl_item_fn(this, it));
        }
    }

    fn visit_item_impl(&mut self, it: &'ast syn::ItemImpl) {
        let trait_name = it.trait_.as_ref().and_then(|(path, _)| path.segments.last());
        let is_formatting = trait_name
            .is_some_and(|trait_name| trait_name.ident == "Display" || trait_name.ident == "Debug");
        if !is_formatting && !is_test_only(&it.attrs) {
            visit::visit_item_impl(self, it);
        }
    }

    fn visit_item_mod(&mut self, it: &'ast syn::ItemMod) {
        if !is_test_only(&it.attrs) {
            visit::visit_item_mod(self, it);
        }
    }

    fn visit_item_const(&mut self, _: &'ast syn::ItemConst) {}
    fn visit_impl_item_const(&mut self, _: &'ast syn::ImplItemConst) {}
    fn visit_item_static(&mut self, _: &'ast syn::ItemStatic) {}
    fn visit_item_enum(&mut self, _: &'ast syn::ItemEnum) {}
    fn visit_type(&mut self, _: &'ast syn::Type) {}
    fn visit_attribute(&mut self, _: &'ast Attribute) {}
    fn visit_macro(&mut self, _: &'ast syn::Macro) {}

    fn visit_pat(&mut self, it: &'ast Pat) {
        match it {
            Pat::Ident(name) => self.locals.push(name.ident.to_string()),
            Pat::Guard(guarded) => {
                self.visit_pat(&guarded.pat);
                self.visit_condition(&guarded.guard);
                self.visit_expr(&guarded.guard);
            }
            // Literals in patterns cannot be switched at run time.
            Pat::Lit(_) | Pat::Range(_) | Pat::Const(_) => {}
            _ => visit::visit_pat(self, it),
        }
    }

    fn visit_arm(&mut self, it: &'ast syn::Arm) {
        self.scoped(|this| visit::visit_arm(this, it));
    }

    fn visit_block(&mut self, it: &'ast syn::Block) {
        self.scoped(|this| visit::visit_block(this, it));
    }

    fn visit_expr_closure(&mut self, it: &'ast ExprClosure) {
        self.scoped(|this| visit::visit_expr_closure(this, it));
    }

    fn visit_stmt(&mut self, it: &'ast Stmt) {
        if let Stmt::Expr(statement, Some(_)) = it {
            let has_effect = match statement {
                Expr::MethodCall(_) | Expr::Call(_) | Expr::Assign(_) => true,
                Expr::Binary(it) => !is_logical(&it.op),
                _ => false,
            };
            if has_effect {
                self.add_mutation(Kind::Statement, it.span(), "");
            }
        }
        visit::visit_stmt(self, it);
    }

    fn visit_expr(&mut self, it: &'ast Expr) {
        match it {
            Expr::Binary(binary) => {
                self.visit_operator(binary);
                if !is_logical(&binary.op) {
                    self.visit_values([&*binary.left, &*binary.right].into_iter());
                }
            }
            Expr::If(it) => self.visit_condition(&it.cond),
            Expr::MethodCall(call) => {
                self.visit_method(call);
                self.visit_values(call.args.iter());
            }
            Expr::Call(call) => self.visit_values(call.args.iter()),
            Expr::Assign(it) => self.visit_values([&*it.right].into_iter()),
            Expr::Lit(number) => {
                if let Lit::Int(value) = &number.lit {
                    let digits = value.base10_digits();
                    let new = digits.parse().map_or(0, |it: u128| if it == 1 { 0 } else { it + 1 });
                    let new = new.to_string();
                    self.add_mutation(Kind::Number, it.span(), new);
                }
            }
            // Lengths are constants.
            Expr::Repeat(_) | Expr::Const(_) => return,
            _ => {}
        }
        visit::visit_expr(self, it);
    }
}

/// Whether an expression binds variables, and so cannot be replaced.
fn binds(it: &Expr) -> bool {
    match it {
        Expr::Let(_) => true,
        Expr::Binary(it) if is_logical(&it.op) => binds(&it.left) || binds(&it.right),
        _ => false,
    }
}

fn is_logical(operator: &BinOp) -> bool {
    matches!(operator, BinOp::And(_) | BinOp::Or(_))
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|it| {
        let list = it.meta.require_list().map(|list| list.tokens.to_string()).unwrap_or_default();
        it.path().is_ident("cfg") && list.contains("test")
    })
}

/// Returns the fields that the file accesses as `self.field`.
fn fields(file: &syn::File) -> BTreeSet<String> {
    struct Fields(BTreeSet<String>);
    impl<'ast> Visit<'ast> for Fields {
        fn visit_expr_field(&mut self, it: &'ast syn::ExprField) {
            if let (Expr::Path(base), Member::Named(name)) = (&*it.base, &it.member)
                && base.path.is_ident("self")
            {
                self.0.insert(name.to_string());
            }
            visit::visit_expr_field(self, it);
        }
    }
    let mut fields = Fields(BTreeSet::new());
    fields.visit_file(file);
    fields.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = r#"
        const LIMIT: u64 = 7;

        impl Log {
            fn take(&mut self, entry: u64, index: u64) -> u64 {
                if entry < index && self.open {
                    self.entries.push(entry);
                }
                assert!(index == 3);
                match index {
                    0 => entry.min(index),
                    _ => index + 1,
                }
            }
        }

        #[cfg(test)]
        fn test() -> bool {
            1 < 2
        }
    "#;

    /// Returns the mutations of one kind as `old -> new`.
    fn changes(kind: Kind) -> Vec<String> {
        let found = find(SOURCE).expect("the source parses");
        let found = found.into_iter().filter(|change| change.kind == kind);
        found.map(|it| format!("{} -> {}", &SOURCE[it.range], it.replacement)).collect()
    }

    #[test]
    fn finds_every_kind_of_mutation() {
        assert_eq!(changes(Kind::Comparison), ["entry < index -> entry <= index"]);
        assert_eq!(
            changes(Kind::Condition),
            ["entry < index && self.open -> true", "entry < index && self.open -> false"]
        );
        assert_eq!(changes(Kind::Operand), ["entry < index -> true", "self.open -> true"]);
        assert_eq!(changes(Kind::Number), ["index + 1 -> index", "1 -> 0"]);
        assert_eq!(changes(Kind::Statement), ["self.entries.push(entry); -> "]);
        assert_eq!(changes(Kind::Method), ["entry.min(index) -> entry"]);
        assert!(changes(Kind::Name).contains(&"entry -> index".to_owned()));
    }
}
