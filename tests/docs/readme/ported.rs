//! Ports the README's program to the other databases, as "Databases and features" says.

use std::fs;
use std::process::Command;

use servers::Database;

use super::{cargo, package, run, target};

fn check_port(database: &Database, feature: &str, type_prefix: &str, parameter: &str) {
    let name = format!("readme-{feature}");
    let package = package(&name);
    let replace = |file: &str, from: &str, to: &str| {
        let path = package.path().join(file);
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(from), "{file} has no {from}");
        fs::write(path, text.replace(from, to)).unwrap();
    };
    replace("Cargo.toml", "\"sqlite\"", &format!("\"{feature}\""));
    replace("src/main.rs", "Sqlite", type_prefix);
    replace("src/main.rs", "(?)", &format!("({parameter})"));
    replace("src/main.rs", "sqlite:credits.db?mode=rwc", database.url());

    run(package.path(), &mut cargo("build"));
    let mut program = Command::new(target().join("debug").join(name));
    assert_eq!(run(package.path(), &mut program), "Processed(500)\nDuplicate\n");
}

#[tokio::test]
async fn the_program_runs_on_postgres() {
    check_port(&Database::postgres().await, "postgres", "Pg", "$1");
}

#[tokio::test]
async fn the_program_runs_on_mariadb() {
    check_port(&Database::mariadb().await, "mysql", "MySql", "?");
}
