//! Refuses to start a program in which a handler seems to have been renamed, because its old messages would run again.
//!
//! Each name is recorded at its first start, and never forgotten: a rename can take two deploys, or follow a rollback.

use std::collections::BTreeSet;

use super::records::Record;
use super::refusal::{forget_a_draft, in_schema};
use crate::catalog::Registration;
use crate::store::schema::tables::not_migrated;

/// Fails if a new name seems to replace a recorded one. `in_program` has the program's names, including the removed ones.
pub(super) fn check_renames(
    handlers: &[&Registration],
    in_program: &[Record],
    recorded: &[Record],
    schema: Option<&str>,
) -> sqlx::Result<()> {
    let suspects = find_suspects(handlers, in_program, recorded);
    if suspects.is_empty() { Ok(()) } else { Err(not_migrated(describe_renames(&suspects, schema))) }
}

/// A handler whose name is new, and the recorded names that it may have had before.
struct Suspect<'a> {
    name: &'static str,
    has_default_name: bool,
    old_names: BTreeSet<&'a str>,
}

fn find_suspects<'a>(handlers: &[&Registration], in_program: &[Record], recorded: &'a [Record]) -> Vec<Suspect<'a>> {
    let missing = recorded.iter().filter(|old| !has_name(in_program, &old.name));
    let missing: Vec<_> = missing.filter(|old| !recorded.iter().any(|other| old.is_superseded_by(other))).collect();
    let mut suspects = Vec::new();
    for new in handlers.iter().filter(|entry| !has_name(recorded, entry.handler.consumer)) {
        let replaced = missing.iter().filter(|old| may_replace(new, old));
        let old_names: BTreeSet<_> = replaced.map(|old| old.name.as_str()).collect();
        if !old_names.is_empty() {
            let has_default_name = new.handler.has_default_name;
            suspects.push(Suspect { name: new.handler.consumer, has_default_name, old_names });
        }
    }
    suspects
}

fn has_name(records: &[Record], name: &str) -> bool {
    records.iter().any(|record| record.name == name)
}

fn may_replace(new: &Registration, old: &Record) -> bool {
    // The package's other binaries have handlers of their own.
    let is_same_crate = old.may_be_from_crate_of(new);
    if !new.handler.has_default_name {
        return is_same_crate && old.name == new.handler.default_name;
    }
    match (old.name.split_once('.'), new.handler.consumer.split_once('.')) {
        (Some((old_package, old_function)), Some((package, function))) => {
            old_function == function || (old_package == package && is_same_crate)
        }
        _ => false,
    }
}

/// Returns the text of the refusal.
///
/// The old name would skip the messages of other work, and the new one would repeat those of the same. So the question that
/// decides between them comes before any line to copy.
fn describe_renames(suspects: &[Suspect<'_>], schema: Option<&str>) -> String {
    let mut sentences =
        vec![format!("a handler may have been renamed, and would then run old messages again{}", in_schema(schema))];
    for Suspect { name, has_default_name, old_names } in suspects {
        sentences.push(format!(
            "Does `{name}` do the work of {}? If so, give it {}, unless you have moved its claims or it has had a real \
             message under the new name",
            alternatives(old_names, |old| format!("`{old}`")),
            alternatives(old_names, |old| format!("`consumer = {old:?}`"))
        ));
        sentences.push(if *has_default_name {
            format!("If it does none of that work, give it `consumer = {name:?}`")
        } else {
            "If it does none of that work, keep its `consumer` and rename its function".to_owned()
        });
    }
    let missing = suspects.iter().flat_map(|suspect| &suspect.old_names).copied().collect();
    sentences.push(format!(
        "If the old work is gone, or you have moved or deleted its claims on purpose, add {} instead",
        alternatives(&missing, |old| format!("`idempotent_runtime::removed!({old:?});`"))
    ));
    sentences.push(forget_a_draft(&alternatives(&missing, |old| format!("`{old}`"))));
    sentences.push("Otherwise read \"Rename a handler\" in `idempotent_runtime::guide::changing`".to_owned());
    sentences.join(". ")
}

fn alternatives(names: &BTreeSet<&str>, format: impl Fn(&str) -> String) -> String {
    names.iter().map(|name| format(name)).collect::<Vec<_>>().join(" or ")
}
