//! Finds the places in a source file where a fault can be planted, and the branches that a process can take.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::Serialize;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{
    Arm, Attribute, BinOp, Block, Expr, ExprBinary, ExprIf, ExprMethodCall, Item, LocalInit, ReturnType,
    Signature, Stmt, Type,
};

use crate::edits::Edits;

/// A place quotes its source up to this number of characters.
const QUOTED_MAX: usize = 100;

/// A place in the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct PlantedFault {
    /// Its number, from 1 on.
    pub(crate) id: u32,
    /// The file, from the root of the workspace.
    pub(crate) file: String,
    /// The line, from 1 on.
    pub(crate) line: usize,
    /// The function around the place.
    pub(crate) function: String,
    /// The fault that the switch turns on.
    pub(crate) kind: Kind,
    /// The source.
    pub(crate) text: String,
}

/// The kinds of planted faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// No fault: the switch only counts that a branch is taken.
    Branch,
    /// `<` in place of `<=`, `<=` in place of `<`; the same for `>` and `>=`.
    OffByOne,
    /// A condition is negated.
    Negated,
    /// One operand of `&&` or `||` is dropped.
    Dropped,
    /// A function returns at once.
    EarlyReturn,
    /// A call is skipped, together with its `await`.
    Skipped,
    /// `min` in place of `max`, or `max` in place of `min`.
    Extreme,
    /// A constant is doubled.
    Doubled,
    /// An error is ignored.
    Ignored,
}

/// The places that get a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// Faults and branches.
    All,
    /// Only the marks of branches, which hardly slow a program down.
    Branches,
}

/// A source file with a switch at each place.
#[derive(Debug)]
pub(crate) struct Planted {
    /// The source.
    pub(crate) source: String,
    /// Its places.
    pub(crate) places: Vec<PlantedFault>,
    /// The number of the first place in the next file.
    pub(crate) next: u32,
}

/// Puts a switch at each place of a file, except at those in `without`. The first place gets the number `first`, and places in
/// `without` use up their numbers.
///
/// # Errors
///
/// When the file is no Rust.
pub(crate) fn plant(
    file: &str,
    source: &str,
    first: u32,
    wanted: Wanted,
    without: &BTreeSet<u32>,
) -> syn::Result<Planted> {
    let parsed = syn::parse_file(source)?;
    let constants = parsed.items.iter().filter_map(number).collect();
    let mut finder = Finder {
        file,
        source,
        wanted,
        without,
        constants,
        next: first,
        function: Vec::new(),
        edits: Edits::default(),
        places: Vec::new(),
    };
    finder.visit_file(&parsed);
    Ok(Planted { source: finder.edits.apply(source), places: finder.places, next: finder.next })
}

/// The modules that a file declares only for tests, and that have files of their own.
///
/// # Errors
///
/// When the file is no Rust.
pub(crate) fn test_modules(source: &str) -> syn::Result<Vec<String>> {
    let parsed = syn::parse_file(source)?;
    let modules = parsed.items.into_iter().filter_map(|item| match item {
        Item::Mod(module) if module.content.is_none() && is_conditional(&module.attrs) => {
            Some(module.ident.to_string())
        }
        _ => None,
    });
    Ok(modules.collect())
}

/// Returns true if an item is compiled only under a condition, such as for tests.
fn is_conditional(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident("cfg") || attribute.path().is_ident("test"))
}

/// The name of a constant whose type can be doubled.
fn number(item: &Item) -> Option<String> {
    let Item::Const(constant) = item else { return None };
    let Type::Path(path) = &*constant.ty else { return None };
    let name = path.path.segments.last()?.ident.to_string();
    let can_be_doubled = matches!(&*name, "u8" | "u16" | "u32" | "u64" | "usize" | "Duration");
    can_be_doubled.then(|| constant.ident.to_string())
}

struct Finder<'a> {
    file: &'a str,
    source: &'a str,
    wanted: Wanted,
    without: &'a BTreeSet<u32>,
    constants: BTreeSet<String>,
    next: u32,
    function: Vec<String>,
    edits: Edits,
    places: Vec<PlantedFault>,
}

impl Finder<'_> {
    /// Numbers the place at this piece. `None` if the place gets no switch.
    fn place(&mut self, kind: Kind, piece: &Range<usize>) -> Option<u32> {
        let id = self.next;
        self.next += 1;
        if self.without.contains(&id) || (self.wanted == Wanted::Branches && kind != Kind::Branch) {
            return None;
        }
        let text = self.source.get(piece.clone()).unwrap_or_default();
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let line = self.source.get(..piece.start).unwrap_or_default().matches('\n').count() + 1;
        let function = self.function.last().cloned().unwrap_or_default();
        let text = text.chars().take(QUOTED_MAX).collect();
        self.places.push(PlantedFault { id, file: self.file.to_owned(), line, function, kind, text });
        Some(id)
    }

    /// Makes a piece the argument of a switch: `::mutant::name(id, piece more)`.
    fn call(&mut self, kind: Kind, name: &str, piece: Range<usize>, more: &str) {
        if let Some(id) = self.place(kind, &piece) {
            self.edits.wrap(piece, format!("::mutant::{name}({id}, "), format!("{more})"));
        }
    }

    /// Numbers a branch. Its text is the `word`, and the `cause`: the condition or the pattern that leads there.
    fn branch_place(&mut self, word: &str, cause: &impl Spanned) -> Option<u32> {
        let id = self.place(Kind::Branch, &cause.span().byte_range())?;
        let place = self.places.last_mut()?;
        place.text = format!("{word} {}", place.text);
        Some(id)
    }

    /// Marks that a block is entered.
    fn branch(&mut self, block: &Block, word: &str, cause: &impl Spanned) {
        let begin = block.brace_token.span.open().byte_range().end;
        if let Some(id) = self.branch_place(word, cause) {
            self.edits.insert(begin, format!(" ::mutant::branch({id});"));
        }
    }

    /// The expression after `else`: a block, or another `if`.
    fn otherwise(&mut self, expression: &Expr, condition: &Expr) {
        if let Expr::Block(block) = expression {
            self.branch(&block.block, "unless", condition);
        }
        self.visit_expr(expression);
    }

    /// The condition of an `if` or of a match arm.
    fn condition(&mut self, condition: &Expr) {
        if !has_let(condition) {
            self.call(Kind::Negated, "not", condition.span().byte_range(), "");
        }
        self.visit_expr(condition);
    }

    fn comparison(&mut self, binary: &ExprBinary) {
        let (right, faulty) = match binary.op {
            BinOp::Lt(_) => ("<", "<="),
            BinOp::Le(_) => ("<=", "<"),
            BinOp::Gt(_) => (">", ">="),
            BinOp::Ge(_) => (">=", ">"),
            _ => return,
        };
        let piece = binary.span().byte_range();
        // The switch holds references to both operands, which must not live across an `await`.
        if self.source.get(piece.clone()).is_none_or(|text| text.contains(".await")) {
            return;
        }
        if let Some(id) = self.place(Kind::OffByOne, &piece) {
            let pick = format!(")) {{ (a, b) => ::mutant::pick({id}, *a {right} *b, *a {faulty} *b) }})");
            self.edits.wrap(piece, "(match (&(", pick);
            self.edits.replace(binary.op.span().byte_range(), "), &(");
        }
    }

    /// Both operands of `&&` or `||`.
    fn parts(&mut self, binary: &ExprBinary) {
        let dropped = match binary.op {
            BinOp::And(_) => ", true",
            BinOp::Or(_) => ", false",
            _ => return,
        };
        for part in [&binary.left, &binary.right] {
            if !has_let(part) {
                self.call(Kind::Dropped, "pick", part.span().byte_range(), dropped);
            }
            self.visit_expr(part);
        }
    }

    fn extreme(&mut self, call: &ExprMethodCall) {
        let name = call.method.to_string();
        if call.args.len() != 1 || !matches!(&*name, "min" | "max") {
            return;
        }
        let piece = call.span().byte_range();
        if let Some(id) = self.place(Kind::Extreme, &piece) {
            self.edits.insert(piece.start, format!("::mutant::{name}({id}, "));
            let method = call.receiver.span().byte_range().end..call.paren_token.span.open().byte_range().end;
            self.edits.replace(method, ", ");
        }
    }

    /// A call whose value is not used.
    fn effect(&mut self, expression: &Expr, piece: Range<usize>) {
        let mut call = expression;
        if let Expr::Try(tried) = call {
            call = &tried.expr;
        }
        if let Expr::Await(awaited) = call {
            call = &awaited.base;
        }
        let name = match call {
            Expr::MethodCall(call) => Some(call.method.to_string()),
            Expr::Call(call) => match &*call.func {
                Expr::Path(path) => path.path.segments.last().map(|segment| segment.ident.to_string()),
                _ => None,
            },
            _ => None,
        };
        // Without `drop` most code deadlocks at once.
        if name.is_none_or(|name| name == "drop") {
            return;
        }
        if let Some(id) = self.place(Kind::Skipped, &piece) {
            self.edits.wrap(piece, format!("if !::mutant::on({id}) {{ "), " }");
        }
        if let Expr::Try(tried) = expression {
            self.call(Kind::Ignored, "ignored", tried.expr.span().byte_range(), "");
        }
    }

    fn function(&mut self, signature: &Signature, attributes: &[Attribute], body: &Block) {
        if is_conditional(attributes) || signature.constness.is_some() {
            return;
        }
        self.function.push(signature.ident.to_string());
        let begin = body.brace_token.span.open().byte_range().end;
        let returned = Returned::of(&signature.output);
        let early = match returned {
            Returned::Nothing => Some("return"),
            Returned::Success => Some("return Ok(())"),
            _ => None,
        };
        if let Some(early) = early.filter(|_| body.stmts.len() > 1)
            && let Some(id) = self.place(Kind::EarlyReturn, &body.span().byte_range())
        {
            self.edits.insert(begin, format!(" if ::mutant::on({id}) {{ {early}; }}"));
        }
        match body.stmts.last() {
            Some(Stmt::Expr(value, None)) if returned == Returned::Bool => {
                self.call(Kind::Negated, "not", value.span().byte_range(), "");
            }
            Some(Stmt::Expr(last, None)) if returned == Returned::Nothing => {
                self.effect(last, last.span().byte_range());
            }
            _ => {}
        }
        visit::visit_block(self, body);
        self.function.pop();
    }
}

/// The return types that faults depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Returned {
    Nothing,
    /// `Result<()>`.
    Success,
    Bool,
    Other,
}

impl Returned {
    fn of(output: &ReturnType) -> Self {
        let ReturnType::Type(_, output) = output else { return Self::Nothing };
        let Type::Path(path) = &**output else { return Self::Other };
        let Some(last) = path.path.segments.last() else { return Self::Other };
        if last.ident == "bool" {
            return Self::Bool;
        }
        let syn::PathArguments::AngleBracketed(arguments) = &last.arguments else { return Self::Other };
        let first = arguments.args.first();
        let is_unit =
            matches!(first, Some(syn::GenericArgument::Type(Type::Tuple(unit))) if unit.elems.is_empty());
        if last.ident == "Result" && is_unit { Self::Success } else { Self::Other }
    }
}

/// Returns true if a condition has a `let`.
fn has_let(condition: &Expr) -> bool {
    match condition {
        Expr::Let(_) => true,
        Expr::Binary(binary) => has_let(&binary.left) || has_let(&binary.right),
        _ => false,
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item(&mut self, item: &'ast Item) {
        let attributes = match item {
            Item::Mod(item) => &item.attrs,
            Item::Impl(item) => &item.attrs,
            // Constants are computed by the compiler.
            Item::Const(_) | Item::Static(_) | Item::Enum(_) => return,
            _ => return visit::visit_item(self, item),
        };
        if !is_conditional(attributes) {
            visit::visit_item(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        self.function(&item.sig, &item.attrs, &item.block);
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        self.function(&item.sig, &item.attrs, &item.block);
    }

    fn visit_trait_item_fn(&mut self, item: &'ast syn::TraitItemFn) {
        if let Some(body) = &item.default {
            self.function(&item.sig, &item.attrs, body);
        }
    }

    fn visit_impl_item_const(&mut self, _: &'ast syn::ImplItemConst) {}
    fn visit_trait_item_const(&mut self, _: &'ast syn::TraitItemConst) {}
    fn visit_expr_const(&mut self, _: &'ast syn::ExprConst) {}
    fn visit_type(&mut self, _: &'ast Type) {}
    fn visit_pat(&mut self, _: &'ast syn::Pat) {}
    fn visit_angle_bracketed_generic_arguments(&mut self, _: &'ast syn::AngleBracketedGenericArguments) {}
    fn visit_attribute(&mut self, _: &'ast Attribute) {}

    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        if let Stmt::Expr(expression, Some(_)) = statement {
            self.effect(expression, statement.span().byte_range());
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_local_init(&mut self, init: &'ast LocalInit) {
        self.visit_expr(&init.expr);
        if let Some((_, otherwise)) = &init.diverge {
            self.otherwise(otherwise, &init.expr);
        }
    }

    fn visit_expr_if(&mut self, expression: &'ast ExprIf) {
        self.condition(&expression.cond);
        self.branch(&expression.then_branch, "if", &expression.cond);
        self.visit_block(&expression.then_branch);
        match &expression.else_branch {
            Some((_, otherwise)) => self.otherwise(otherwise, &expression.cond),
            None => {
                let end = expression.span().byte_range().end;
                if let Some(id) = self.branch_place("unless", &expression.cond) {
                    self.edits.insert(end, format!(" else {{ ::mutant::branch({id}); }}"));
                }
            }
        }
    }

    fn visit_arm(&mut self, arm: &'ast Arm) {
        if let syn::Pat::Guard(pattern) = &arm.pat {
            self.condition(&pattern.guard);
        }
        match &*arm.body {
            Expr::Block(block) if block.label.is_none() => self.branch(&block.block, "case", &arm.pat),
            body => {
                let piece = body.span().byte_range();
                let is_alone =
                    matches!(body, Expr::Return(_) | Expr::Break(_) | Expr::Continue(_) | Expr::Macro(_));
                if let Some(id) = self.branch_place("case", &arm.pat) {
                    // In a tuple temporaries live as long as without the switch; in a block they would end earlier.
                    let (before, after) = if is_alone { ("{ ", " }") } else { ("(", ").1") };
                    let then = if is_alone { ";" } else { "," };
                    self.edits.wrap(piece, format!("{before}::mutant::branch({id}){then} "), after);
                }
            }
        }
        self.visit_expr(&arm.body);
    }

    fn visit_expr_binary(&mut self, binary: &'ast ExprBinary) {
        if matches!(binary.op, BinOp::And(_) | BinOp::Or(_)) {
            return self.parts(binary);
        }
        self.comparison(binary);
        visit::visit_expr_binary(self, binary);
    }

    fn visit_expr_method_call(&mut self, call: &'ast ExprMethodCall) {
        self.extreme(call);
        visit::visit_expr_method_call(self, call);
    }

    fn visit_expr_repeat(&mut self, repeat: &'ast syn::ExprRepeat) {
        self.visit_expr(&repeat.expr);
    }

    fn visit_expr_path(&mut self, path: &'ast syn::ExprPath) {
        if path.path.get_ident().is_some_and(|name| self.constants.contains(&name.to_string())) {
            self.call(Kind::Doubled, "twice", path.span().byte_range(), "");
        }
    }
}

/// The number of places of each kind.
pub(crate) fn count(places: &[PlantedFault]) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for place in places {
        *counts.entry(place.kind.name()).or_default() += 1;
    }
    counts
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Branch => "branches",
            Self::OffByOne => "comparisons off by one",
            Self::Negated => "conditions negated",
            Self::Dropped => "parts of conditions dropped",
            Self::EarlyReturn => "early returns",
            Self::Skipped => "calls left out",
            Self::Extreme => "minimum for maximum",
            Self::Doubled => "constants doubled",
            Self::Ignored => "errors ignored",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planted(source: &str) -> Planted {
        plant("a.rs", source, 1, Wanted::All, &BTreeSet::new()).expect("it is Rust")
    }

    fn kinds(source: &str) -> Vec<Kind> {
        planted(source).places.into_iter().map(|place| place.kind).collect()
    }

    /// A planted condition is valid Rust and keeps the operands in their order.
    #[test]
    fn conditions_get_switches() {
        let planted =
            planted("fn f(a: u64) -> u64 { if a < LIMIT && g(a) { 1 } else { 2 } }\nconst LIMIT: u64 = 3;");
        syn::parse_file(&planted.source).expect("it is Rust");
        let expected = "if ::mutant::not(1, ::mutant::pick(2, (match (&(a), &(::mutant::twice(4, LIMIT))) { (a, b) => \
                        ::mutant::pick(3, *a < *b, *a <= *b) }), true) && ::mutant::pick(5, g(a), true)) \
                        { ::mutant::branch(6); 1 } else { ::mutant::branch(7); 2 }";
        let without_spaces = |text: &str| text.replace(' ', "");
        assert!(without_spaces(&planted.source).contains(&without_spaces(expected)), "{}", planted.source);
        assert_eq!(planted.places[2].text, "a < LIMIT");
    }

    /// Calls whose value is not used can be skipped, errors ignored, and functions returned from at once.
    #[test]
    fn effects_get_switches() {
        let source = "async fn f(s: S) -> io::Result<()> { s.flush().await?; drop(s); Ok(()) }";
        assert_eq!(kinds(source), [Kind::EarlyReturn, Kind::Skipped, Kind::Ignored]);
        let planted = planted(source).source;
        syn::parse_file(&planted).expect("it is Rust");
        assert!(
            planted.contains("if !::mutant::on(2) { ::mutant::ignored(3, s.flush().await)?; }"),
            "{planted}"
        );
    }

    /// Tests, constants, patterns, types and conditions with `let` get no switch.
    #[test]
    fn some_code_is_left_alone() {
        let source = "#[cfg(test)] mod tests { fn f() { a(); b(); } } const A: u64 = if B < 3 { 1 } else { 2 };\
                      const fn g() { a(); b(); } enum E { A = 1 }";
        assert_eq!(kinds(source), []);
        assert_eq!(
            kinds("fn f(a: A) { if let Some(x) = a && x { } }"),
            [Kind::Dropped, Kind::Branch, Kind::Branch]
        );
        let arms =
            planted("fn f(a: A) -> u8 { match a { A::B => 1, A::C => return 2, A::D => { 3 } } }").source;
        assert!(
            arms.contains("(::mutant::branch(1), 1).1") && arms.contains("{ ::mutant::branch(2); return 2 }"),
            "{arms}"
        );
    }

    /// The measure of reach gets no faults, and each branch is named by its cause.
    #[test]
    fn branches_name_their_causes() {
        let source = "fn f(a: A) { let Some(b) = a.b() else { return }; if b < 2 { g(); } match b { 0 => {} _ => h() } }";
        let planted = plant("a.rs", source, 1, Wanted::Branches, &BTreeSet::new()).expect("it is Rust");
        let texts = Vec::from_iter(planted.places.iter().map(|place| &*place.text));
        assert_eq!(texts, ["unless a.b()", "if b < 2", "unless b < 2", "case 0", "case _"]);
    }

    /// A place without a switch uses up its number, also if it is the last one of its file.
    #[test]
    fn numbers_stay() {
        let source = "fn f(a: u8, b: u8) -> u8 { a.min(b).max(3) }";
        assert!(planted(source).source.contains("::mutant::max(1, ::mutant::min(2, a, b), 3)"));
        let left = plant("a.rs", source, 1, Wanted::All, &BTreeSet::from([1])).expect("it is Rust");
        assert!(left.source.contains("::mutant::min(2, a, b).max(3)"), "{}", left.source);
        let last = plant("a.rs", source, 1, Wanted::All, &BTreeSet::from([2])).expect("it is Rust");
        assert_eq!((last.places.len(), last.next), (1, 3));
    }
}
