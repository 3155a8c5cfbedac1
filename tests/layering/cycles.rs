//! No two modules may depend on each other, so that each can be read or removed without those above it.
//!
//! Sibling modules are compared, each including its submodules: those in `src`, where a directory counts as one, and
//! those in each directory. A module and its own submodules may depend on each other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::source::{all_crates, rust_files, sources_of};
use crate::syntax::{Token, is_of_word, tokens};

/// Folders where modules do need each other: which these are, and why. Any other one there has to stay out of it.
const ALLOWED_CYCLES: &[(&str, &[&str], &str)] = &[
    ("control", &["imports", "plane", "simulate"], "a simulation reads CDRs through the interface that carries it"),
    ("http-server", &["preview", "routes"], "the preview of a document runs on the blocking pool of the routes"),
    ("tandem", &["node_command", "reload"], "a reload repeats a part of the start"),
    ("load", &["call", "callee", "caller"], "a party and its call are one machine in several files"),
    ("schema", &["change", "export", "tables"], "a change is computed from tables and applied to them"),
    ("relay", &["interfaces", "options"], "the options hold the networks, which are made of them"),
    ("routing", &["plan", "view"], "a plan is made on a view, which keeps what planning has found"),
    (
        "switch",
        &["calls", "credit", "effects", "forward_invite", "media", "pools", "streams", "subscriptions", "takeover"],
        "effects and takeovers send their results back to the calls",
    ),
    (
        "switch/calls",
        &["call_ref", "directory", "lingering", "redirect", "send_permission", "slot", "turn"],
        "a call, its turns and where it is found are one actor in several files",
    ),
    (
        "switch/registrations",
        &["aor_actor", "contacts", "disk", "supervisor"],
        "an address and the shard that keeps it tell each other what has changed",
    ),
];
/// A module's path from the crate root.
type ModulePath = Vec<String>;

/// A path that a module names.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Named {
    path: Vec<String>,
    /// Its name within the module, if it is imported.
    alias: Option<String>,
    line: usize,
}

/// A need that ties a circle.
struct Tie {
    /// The dependent module and its dependency.
    ends: [String; 2],
    output: String,
}

/// The modules of a crate with what they name.
type Modules = BTreeMap<ModulePath, Vec<Named>>;

/// The dependencies between modules, with the names used and their locations.
type Needs = BTreeMap<(String, String), BTreeSet<String>>;

fn modules(folder: &Path) -> Modules {
    let mut modules = Modules::new();
    let mut declared = BTreeSet::from([ModulePath::new()]);
    for file in rust_files(folder) {
        let source = std::fs::read_to_string(&file).expect("a source file is UTF-8");
        let within = file.strip_prefix(folder).expect("below the folder").with_extension("");
        let mut place: ModulePath = within.iter().map(|part| part.to_string_lossy().into_owned()).collect();
        if matches!(&*place.concat(), "lib" | "main") {
            place.clear();
        }
        let tokens = tokens(&source);
        let children = tokens.windows(3).filter(|three| three[0].text == "mod" && three[2].text == ";");
        declared.extend(children.map(|three| [&place[..], &[three[1].text.to_owned()]].concat()));
        modules.entry(place).or_default().extend(named(&tokens));
    }
    // Test-only modules and their submodules do not count.
    let is_declared = |place: &ModulePath| (0..=place.len()).all(|length| declared.contains(&place[..length]));
    modules.retain(|place, _| is_declared(place));
    modules
}

/// All paths that the code names, be it to import them.
fn named(tokens: &[Token<'_>]) -> Vec<Named> {
    let (mut named, mut at) = (Vec::new(), 0);
    while let Some(token) = tokens.get(at) {
        let is_path = tokens.get(at + 1).is_some_and(|next| next.text == "::") && token.text.starts_with(is_of_word);
        if token.text == "use" {
            at = import(tokens, at + 1, &[], &mut named);
        } else if is_path {
            let mut path = vec![token.text.to_owned()];
            at += 1;
            while let [colons, word, ..] = &tokens[at..]
                && colons.text == "::"
                && word.text.starts_with(is_of_word)
            {
                path.push(word.text.to_owned());
                at += 2;
            }
            named.push(Named { path, alias: None, line: token.line });
        } else {
            at += 1;
        }
    }
    named
}

/// Reads what an import names behind `before`; where it ends.
fn import(tokens: &[Token<'_>], mut at: usize, before: &[String], named: &mut Vec<Named>) -> usize {
    let text = |at: usize| tokens.get(at).map_or(";", |token| token.text);
    let line = tokens.get(at).map_or(0, |token| token.line);
    let mut path = before.to_vec();
    loop {
        match text(at) {
            "{" => {
                at += 1;
                while at < tokens.len() && text(at) != "}" {
                    at = import(tokens, at, &path, named);
                    at += usize::from(text(at) == ",");
                }
                return at + 1;
            }
            "*" => break,
            word => path.push(word.to_owned()),
        }
        at += 1;
        if text(at) != "::" {
            break;
        }
        at += 1;
    }
    if text(at) == "*" {
        named.push(Named { path, alias: None, line });
        return at + 1;
    }
    if path.len() > 1 && path.last().is_some_and(|last| last == "self") {
        path.pop();
    }
    let is_renamed = text(at) == "as";
    let alias = if is_renamed { Some(text(at + 1).to_owned()) } else { path.last().cloned() };
    named.push(Named { path, alias, line });
    if is_renamed { at + 2 } else { at }
}

/// The module that defines what a path leads to, also where another one passes it on; nothing if that is another crate.
fn definer(modules: &Modules, from: &ModulePath, path: &[String], passed_on: usize) -> Option<ModulePath> {
    let (first, mut rest) = path.split_first()?;
    let mut place = match first.as_str() {
        "crate" => ModulePath::new(),
        "self" => from.clone(),
        "super" => from.split_last()?.1.to_vec(),
        _ => {
            rest = path;
            from.clone()
        }
    };
    while let Some((name, after)) = rest.split_first() {
        let child = [&place[..], std::slice::from_ref(name)].concat();
        let imported = modules.get(&place)?.iter().find(|named| named.alias.as_ref() == Some(name));
        if name == "super" {
            place.pop();
        } else if modules.contains_key(&child) {
            place = child;
        } else if let Some(named) = imported.filter(|_| rest.len() < path.len() && passed_on < 8) {
            return definer(modules, &place, &[&named.path[..], after].concat(), passed_on + 1);
        } else if rest.len() == path.len() {
            // Neither a sibling module nor a path in this crate.
            return None;
        } else {
            break;
        }
        rest = after;
    }
    Some(place)
}

/// The dependencies between sibling modules, by parent module.
fn needs(modules: &Modules) -> BTreeMap<ModulePath, Needs> {
    let mut needs: BTreeMap<ModulePath, Needs> = BTreeMap::new();
    for (from, names) in modules {
        for named in names {
            let Some(to) = definer(modules, from, &named.path, 0) else { continue };
            let shared = from.iter().zip(&to).take_while(|(one, other)| one == other).count();
            if let (Some(one), Some(other)) = (from.get(shared), to.get(shared)) {
                let what = named.path.last().cloned().unwrap_or_default();
                let output = format!("{what} ({}.rs:{})", from.join("/"), named.line);
                let pair = (one.clone(), other.clone());
                needs.entry(from[..shared].to_vec()).or_default().entry(pair).or_default().insert(output);
            }
        }
    }
    needs
}

/// All that a module needs, directly or through others.
fn reached<'n>(needs: &'n Needs, from: &'n str) -> BTreeSet<&'n str> {
    let (mut reached, mut open) = (BTreeSet::new(), vec![from]);
    while let Some(one) = open.pop() {
        let next = needs.keys().filter(|(from, _)| from == one).map(|(_, to)| to.as_str());
        open.extend(next.filter(|to| reached.insert(*to)));
    }
    reached
}

/// The dependencies that form cycles.
fn ties(needs: &Needs) -> Vec<Tie> {
    let is_back = |(from, to): &(String, String)| reached(needs, to).contains(from.as_str());
    let ties = needs.iter().filter(|(pair, _)| is_back(pair));
    ties.map(|((from, to), output)| {
        let some: Vec<&str> = output.iter().take(4).map(String::as_str).collect();
        Tie { ends: [from.clone(), to.clone()], output: format!("  {from} needs {to}: {}", some.join(", ")) }
    })
    .collect()
}

/// The cycles in all crates, by directory: `tables`, `tables/raft`.
fn found() -> BTreeMap<String, Vec<Tie>> {
    let mut found = BTreeMap::new();
    for name in all_crates() {
        for (place, needs) in needs(&modules(&sources_of(&name))) {
            let ties = ties(&needs);
            if !ties.is_empty() {
                let folders: Vec<String> = std::iter::once(name.clone()).chain(place).collect();
                found.insert(folders.join("/"), ties);
            }
        }
    }
    found
}

#[test]
fn modules_have_no_cycles_except_the_allowed_ones() {
    let found = found();
    let may = |place: &str, module: &str| {
        ALLOWED_CYCLES.iter().any(|(open, modules, _)| *open == place && modules.contains(&module))
    };
    let mut messages = Vec::new();
    for (place, ties) in &found {
        let new = ties.iter().filter(|tie| !tie.ends.iter().all(|end| may(place, end)));
        messages.extend(new.map(|tie| format!("{place}:{}", tie.output)));
    }
    let hint = "move what both need to a module below both, or say in tests/layering/cycles.rs why it cannot be";
    assert!(messages.is_empty(), "these modules need each other; {hint}:\n{}", messages.join("\n"));
    for (place, modules, reason) in ALLOWED_CYCLES {
        let tied: BTreeSet<&str> =
            found.get(*place).into_iter().flatten().flat_map(|tie| &tie.ends).map(String::as_str).collect();
        let free: Vec<_> = modules.iter().filter(|module| !tied.contains(*module)).collect();
        assert!(
            free.is_empty(),
            "{place} ({reason}): no circle any more with {free:?}: strike them out in tests/layering/cycles.rs"
        );
    }
}

#[test]
fn cycle_is_found_through_re_exports_but_not_through_tests() {
    let place =
        |path: &str| -> ModulePath { path.split('/').filter(|name| !name.is_empty()).map(str::to_owned).collect() };
    let modules = |sources: &[(&str, &str)]| -> Modules {
        sources.iter().map(|(path, source)| (place(path), named(&tokens(source)))).collect()
    };
    let root = ("", "mod a; mod b; pub use b::deep::Thing as Passed; use tokio::sync;");
    let a = ("a", "use crate::{Passed, sync::Mutex}; fn f() { self::g() }");
    let deep = ("b/deep", "use super::other::X; pub struct Thing;");
    let with = |b| {
        let needs = needs(&modules(&[root, a, deep, ("b/other", "use super::Own;"), ("b", b)]));
        needs.values().flat_map(ties).map(|tie| tie.output).collect::<Vec<_>>()
    };
    assert_eq!(with("mod deep; mod other; struct Own; use std::a::B;"), [""; 0]);
    let tied = with("mod deep; mod other;\nstruct Own; fn f(x: crate::a::Y) {}");
    assert_eq!(tied, ["  a needs b: Passed (a.rs:1)", "  b needs a: Y (b.rs:2)"]);
    assert_eq!(with("mod deep; mod other; struct Own;\n#[cfg(test)]\nmod tests { use crate::a::Y; }"), [""; 0]);
}
