//! Helpers for inspecting and editing types and tokens.

use proc_macro2::{Delimiter, Group, Ident, Span, TokenStream, TokenTree};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::visit_mut::{self, VisitMut};
use syn::{GenericArgument, Lifetime, PathArguments, PathSegment, Type, TypeGroup, TypeParen, parse_quote_spanned};

/// Strips parentheses, and the invisible groups that `macro_rules!` puts around a `$ty`.
pub(crate) fn ungroup(mut ty: &Type) -> &Type {
    while let Type::Group(TypeGroup { elem, .. }) | Type::Paren(TypeParen { elem, .. }) = ty {
        ty = elem;
    }
    ty
}

/// Returns the type behind a reference, or the type itself if it is not a reference.
pub(crate) fn referent(ty: &Type) -> &Type {
    match ungroup(ty) {
        Type::Reference(reference) => ungroup(&reference.elem),
        ty => ty,
    }
}

pub(crate) fn is_shared_reference(ty: &Type) -> bool {
    matches!(ungroup(ty), Type::Reference(reference) if reference.mutability.is_none())
}

pub(crate) fn is_mutable_reference(ty: &Type) -> bool {
    matches!(ungroup(ty), Type::Reference(reference) if reference.mutability.is_some())
}

/// Matches the built-in types that are neither generic, nor lists, nor have a destructor.
pub(crate) fn is_primitive(ty: &Type) -> bool {
    const NAMES: &[&str] = &[
        "bool", "char", "str", "f32", "f64", "i8", "i16", "i32", "i64", "i128", "isize", "u8", "u16", "u32", "u64",
        "u128", "usize",
    ];
    type_name(ty).is_some_and(|name| NAMES.contains(&name.as_str()))
}

pub(crate) fn last_segment(ty: &Type) -> Option<&PathSegment> {
    let Type::Path(path) = ungroup(ty) else { return None };
    path.path.segments.last()
}

/// Returns `Vec` for `std::vec::Vec<u8>`, and `None` for a type that is not a path.
pub(crate) fn type_name(ty: &Type) -> Option<String> {
    last_segment(ty).map(|segment| segment.ident.to_string())
}

/// Returns the types between the angle brackets of `ty`.
pub(crate) fn type_arguments(ty: &mut Type) -> Vec<&mut Type> {
    let segment = match ty {
        Type::Group(TypeGroup { elem, .. }) | Type::Paren(TypeParen { elem, .. }) => return type_arguments(elem),
        Type::Path(path) => path.path.segments.last_mut(),
        _ => None,
    };
    let Some(PathArguments::AngleBracketed(arguments)) = segment.map(|segment| &mut segment.arguments) else {
        return Vec::new();
    };
    let types = arguments.args.iter_mut().filter_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    });
    types.collect()
}

/// Returns the `T` of a well-known `Result` type. Only the compiler can resolve other aliases: `ApiResult<T>`, and even a
/// plain `Result<T>`, may stand for `Result<Json<T>, E>`.
pub(crate) fn ok_type(result: &mut Type) -> Option<&mut Type> {
    let Type::Path(path) = ungroup(result) else { return None };
    let path = path.path.segments.iter().map(|segment| segment.ident.to_string()).collect::<Vec<_>>().join("::");
    let arguments = type_arguments(result);
    let is_known = match path.as_str() {
        "Result" => arguments.len() == 2,
        "std::result::Result" | "core::result::Result" | "sqlx::Result" | "anyhow::Result" | "eyre::Result" => true,
        _ => false,
    };
    arguments.into_iter().next().filter(|_| is_known)
}

/// Returns `ty` with every lifetime replaced by `name`.
pub(crate) fn replace_lifetimes(ty: &Type, name: &'static str) -> Type {
    struct Replace(&'static str);

    impl VisitMut for Replace {
        fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
            *lifetime = Lifetime::new(self.0, lifetime.span());
        }
    }

    let mut ty = ty.clone();
    Replace(name).visit_type_mut(&mut ty);
    ty
}

/// Returns `ty` with every `impl Trait` replaced by `_`, which makes it valid inside a function body.
pub(crate) fn erase_impl_trait(ty: &Type) -> Type {
    struct Erase;

    impl VisitMut for Erase {
        fn visit_type_mut(&mut self, ty: &mut Type) {
            visit_mut::visit_type_mut(self, ty);
            if let Type::ImplTrait(opaque) = ty {
                *ty = parse_quote_spanned!(opaque.span()=> _);
            }
        }
    }

    let mut ty = ty.clone();
    Erase.visit_type_mut(&mut ty);
    ty
}

/// Returns whether the identifier or keyword `name` occurs in `tokens`, at any depth. Lifetimes do not count.
pub(crate) fn contains_ident(tokens: TokenStream, name: &str) -> bool {
    let mut in_lifetime = false;
    for token in tokens {
        match &token {
            TokenTree::Ident(ident) if !in_lifetime && ident == name => return true,
            TokenTree::Group(group) if contains_ident(group.stream(), name) => return true,
            _ => in_lifetime = is_punct(&token, '\''),
        }
    }
    false
}

/// Returns whether `tokens` may use the variable `name`, also in a macro's input or a format string.
pub(crate) fn mentions_variable(tokens: TokenStream, name: &Ident) -> bool {
    let tokens = tokens.into_iter().collect::<Vec<_>>();
    let name = name.unraw();
    tokens.iter().enumerate().any(|(index, token)| match (&tokens[..index], token) {
        (_, TokenTree::Group(group)) => mentions_variable(group.stream(), &name),
        (_, TokenTree::Literal(literal)) => {
            let text = literal.to_string();
            let ends_name = |char: char| !char.is_alphanumeric() && char != '_';
            text.split(&format!("{{{name}")).skip(1).any(|rest| rest.starts_with(ends_name))
                || text.contains(&format!("{name}$"))
        }
        // A field with the same name.
        ([.., other, dot], _) if is_punct(dot, '.') && !is_punct(other, '.') => false,
        (_, token) => matches!(token, TokenTree::Ident(ident) if ident.unraw() == name),
    })
}

pub(crate) fn is_punct(token: &TokenTree, char: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == char)
}

/// Wraps `tokens` in braces. With the span of the user's braces, lints treat the block as the user's code.
pub(crate) fn block(tokens: TokenStream, span: Span) -> Group {
    let mut block = Group::new(Delimiter::Brace, tokens);
    block.set_span(span);
    block
}

/// Returns a copy of the user's identifier that counts as generated, so that shadowing it triggers no Clippy lint.
pub(crate) fn shadowable(ident: &Ident) -> Ident {
    let mut copy = ident.clone();
    copy.set_span(Span::call_site().located_at(ident.span()));
    copy
}
