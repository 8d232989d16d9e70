//! Walks the handler's body, and lets the rules in `pool` and `commit` add their probes.
//!
//! A probe stands where the code in question does, so it sees the same variables and the same `#[cfg]`.

use proc_macro2::{Delimiter, Group, Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens as _, quote_spanned};
use syn::parse::discouraged::Speculative as _;
use syn::parse::{ParseStream, Parser as _};
use syn::visit_mut::{self, VisitMut};
use syn::{Attribute, Block, Expr, Item, Local, Macro, Pat, PatIdent, Stmt};

use super::commit::missing_commit;
use super::pool::{PoolUse, Reach, pool_in_body};
use super::scope::{Origin, Scope};
use crate::runtime::Runtime;
use crate::syntax::{block, contains_ident, is_punct};
use crate::validate::{Handler, Parameter};

/// Well-known macros that evaluate the expressions in their input, and neither print them nor take them apart.
const EVALUATING_MACROS: &[&str] = &[
    "assert_eq",
    "assert_ne",
    "debug",
    "eprintln",
    "error",
    "format",
    "info",
    "join",
    "matches",
    "pin",
    "println",
    "select",
    "select_biased",
    "trace",
    "try_join",
    "vec",
    "warn",
];

/// Macros whose input is not run at all.
const QUOTING_MACROS: &[&str] = &["stringify", "quote", "quote_spanned", "parse_quote"];

/// Returns the body with probes, or `None` if it needs none. A body with a syntax error is left to the compiler.
pub(crate) fn probe_body(handler: &Handler, runtime: &Runtime) -> Option<Group> {
    let body = &handler.function.body;
    let transaction = handler.transaction.as_ref().and_then(Parameter::name);
    if !has_candidate(body.stream(), transaction) || has_fragment(body.stream()) {
        return None;
    }
    let parser = |input: ParseStream<'_>| Ok((input.call(Attribute::parse_inner)?, Block::parse_within(input)?));
    let (attributes, mut statements) = parser.parse2(body.stream()).ok()?;

    let mut walker = Walker { scope: Scope::default(), origin: Origin::Inferred, reach: Reach::AllCalls, probes: 0 };
    for variable in &handler.variables {
        walker.scope.bind(&variable.name, Origin::Declared);
    }
    if let Some(transaction) = transaction {
        walker.scope.bind(transaction, Origin::Transaction);
    }
    walker.visit_statements(&mut statements);

    let statements = quote_spanned! {Span::mixed_site()=>
        #(#attributes)*
        use #runtime::__private::{Fallback as _, Yes as __Yes, after as __after, probe as __probe};
        #(#statements)*
    };
    (walker.probes > 0).then(|| block(statements, body.span()))
}

/// Looks for a call that a rule may apply to. Most bodies have none, and parsing them would slow down every build.
fn has_candidate(tokens: TokenStream, transaction: Option<&Ident>) -> bool {
    let mut previous = None;
    for token in tokens {
        let is_candidate = match (&previous, &token) {
            (Some(TokenTree::Ident(name)), TokenTree::Group(arguments)) => match PoolUse::of(&name.to_string()) {
                Some(PoolUse::Query) if !is_connection(arguments, transaction) => true,
                Some(PoolUse::Connection) => true,
                _ => has_candidate(arguments.stream(), transaction),
            },
            (_, TokenTree::Group(group)) => has_candidate(group.stream(), transaction),
            // The transaction's name is bound again, so `is_connection` may have been wrong.
            (Some(TokenTree::Ident(name)), next) => is_punct(next, '=') && Some(name) == transaction,
            _ => false,
        };
        if is_candidate {
            return true;
        }
        previous = Some(token);
    }
    false
}

/// Matches the arguments `&mut …`, `tx` and `tx.as_mut()`.
fn is_connection(arguments: &Group, transaction: Option<&Ident>) -> bool {
    let mut tokens = arguments.stream().into_iter();
    let (first, second) = (tokens.next(), tokens.next());
    match (first, second) {
        (Some(TokenTree::Punct(_)), Some(TokenTree::Ident(word))) => word == "mut",
        (Some(TokenTree::Ident(name)), _) => Some(&name) == transaction,
        _ => false,
    }
}

/// Finds a `macro_rules!` fragment such as `$amount` = `1 + 2`. The compiler ignores its invisible parentheses once a
/// procedural macro has rebuilt it, which would change the meaning of `$amount * 3`.
fn has_fragment(tokens: TokenStream) -> bool {
    tokens.into_iter().any(|token| {
        let TokenTree::Group(group) = token else { return false };
        (group.delimiter() == Delimiter::None && group.stream().into_iter().count() > 1) || has_fragment(group.stream())
    })
}

struct Walker {
    scope: Scope,
    /// The origin of the value that the next pattern is matched against.
    origin: Origin,
    reach: Reach,
    probes: usize,
}

impl Walker {
    fn visit_statements(&mut self, statements: &mut Vec<Stmt>) {
        let mut index = 0;
        while index < statements.len() {
            let probe = match &statements[index] {
                Stmt::Local(local) if self.reach == Reach::AllCalls => missing_commit(local, &statements[index + 1..]),
                _ => None,
            };
            self.visit_stmt_mut(&mut statements[index]);
            index += 1;
            if let Some(probe) = probe {
                statements.insert(index, probe);
                self.probes += 1;
                index += 1;
            }
        }
    }

    fn bind(&mut self, pattern: &mut Pat, origin: Origin) {
        let is_annotated = matches!(pattern, Pat::Type(typed) if !contains_ident(typed.ty.to_token_stream(), "_"));
        self.origin = if is_annotated && origin != Origin::Query { Origin::Declared } else { origin };
        self.visit_pat_mut(pattern);
    }

    /// Visits `value`, and returns the origin that it had before any probe was added.
    fn visit_value(&mut self, value: &mut Expr) -> Origin {
        let origin = self.scope.origin(value);
        self.visit_expr_mut(value);
        origin
    }

    /// Visits whatever parses as an expression, and copies the tokens in between, such as the `=>` of `select!`.
    fn visit_macro_input(&mut self, input: ParseStream<'_>) -> syn::Result<TokenStream> {
        let mut output = TokenStream::new();
        while !input.is_empty() {
            let ahead = input.fork();
            if let Ok(mut expression) = ahead.parse::<Expr>() {
                input.advance_to(&ahead);
                self.visit_expr_mut(&mut expression);
                expression.to_tokens(&mut output);
            } else {
                input.parse::<TokenTree>()?.to_tokens(&mut output);
            }
        }
        Ok(output)
    }
}

impl VisitMut for Walker {
    fn visit_block_mut(&mut self, block: &mut Block) {
        let outer = self.scope.len();
        self.visit_statements(&mut block.stmts);
        self.scope.truncate(outer);
    }

    fn visit_local_mut(&mut self, local: &mut Local) {
        let mut origin = Origin::Inferred;
        if let Some(init) = &mut local.init {
            origin = self.visit_value(&mut init.expr);
            if let Some((_, otherwise)) = &mut init.diverge {
                self.visit_expr_mut(otherwise);
            }
        }
        self.bind(&mut local.pat, origin);
    }

    fn visit_pat_ident_mut(&mut self, pattern: &mut PatIdent) {
        // `None` and unit structs look like variables.
        if !pattern.ident.to_string().starts_with(char::is_uppercase) {
            self.scope.bind(&pattern.ident, self.origin);
        }
        visit_mut::visit_pat_ident_mut(self, pattern);
    }

    fn visit_expr_mut(&mut self, expression: &mut Expr) {
        let outer = self.scope.len();
        match expression {
            // Its variables stay in scope until the end of the enclosing `if` or `while`.
            Expr::Let(condition) => {
                let origin = self.visit_value(&mut condition.expr);
                return self.bind(&mut condition.pat, origin);
            }
            Expr::Binary(_) => return visit_mut::visit_expr_mut(self, expression),
            Expr::Match(choice) => {
                let origin = self.visit_value(&mut choice.expr);
                for arm in &mut choice.arms {
                    self.bind(&mut arm.pat, origin);
                    self.visit_expr_mut(&mut arm.body);
                    self.scope.truncate(outer);
                }
            }
            Expr::ForLoop(repeat) => {
                let origin = self.visit_value(&mut repeat.expr);
                self.bind(&mut repeat.pat, origin);
                self.visit_block_mut(&mut repeat.body);
            }
            Expr::Closure(closure) => {
                for input in &mut closure.inputs {
                    self.bind(input, Origin::ClosureParameter);
                }
                self.visit_expr_mut(&mut closure.body);
            }
            Expr::Const(_) => {}
            _ => visit_mut::visit_expr_mut(self, expression),
        }
        self.scope.truncate(outer);
        self.probes += usize::from(pool_in_body(expression, &self.scope, self.reach));
    }

    fn visit_macro_mut(&mut self, call: &mut Macro) {
        let Some(name) = call.path.segments.last().map(|segment| segment.ident.to_string()) else { return };
        if QUOTING_MACROS.contains(&name.as_str()) || !has_candidate(call.tokens.clone(), None) {
            return;
        }
        let (reach, probes) = (self.reach, self.probes);
        if !EVALUATING_MACROS.contains(&name.as_str()) {
            self.reach = Reach::SqlxQueries;
        }
        let parser = |input: ParseStream<'_>| self.visit_macro_input(input);
        if let Ok(tokens) = parser.parse2(call.tokens.clone())
            && self.probes > probes
        {
            call.tokens = tokens;
        }
        self.reach = reach;
    }

    // Items, attributes and types are not part of what the handler runs.
    fn visit_item_mut(&mut self, _: &mut Item) {}

    fn visit_attribute_mut(&mut self, _: &mut Attribute) {}

    fn visit_type_mut(&mut self, _: &mut syn::Type) {}
}
