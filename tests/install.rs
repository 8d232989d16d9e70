//! Runs `tests/scripts/install` on a simulated machine, which has no servers and none of the real system tools.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

/// Builds the machine in the current folder. `packages` lists what is installed, and `units` has a file for each
/// systemd unit, with its state.
const MACHINE: &str = r#"
mkdir -p bin units usr/sbin etc/rc2.d
for tool in awk bash cat chmod comm cut env find grep rm sort tee touch xargs; do ln -s "$(command -v $tool)" bin; done
mock() { { echo '#!/bin/sh'; cat; } >"bin/$1"; chmod +x "bin/$1"; }
echo 'echo Linux' | mock uname
echo 'echo de_DE.utf8' | mock locale
echo 'shift; exec "$@"' | mock sudo
echo 'rm "etc/rc2.d/S01$1"' | mock update-rc.d
mock systemctl <<'END'
cd units
case $1 in
    list-unit-files) for unit in *; do case $2 in *"${unit##*.}"*) echo "$unit $(cat "$unit") enabled" ;; esac; done ;;
    disable) echo disabled >"$2" ;;
esac
END
mock apt-get <<'END'
[ "$1" = install ] || exit 0
if grep -q mysql-server packages; then
    case $* in
        *mariadb-server*--simulate*) echo 'Remv mysql-server-8.0 [8.0.39]' ;;
        *mariadb-server*--no-remove*) exit 100 ;;
        *mariadb-server*) : >packages ;;
    esac
fi
case $* in *--simulate*) exit 0 ;; esac
usr/sbin/policy-rc.d || [ $? != 101 ] || touch nothing-started
for unit in epmd.socket logrotate.timer mariadb.service; do echo enabled >units/$unit; done
touch etc/rc2.d/S01mariadb
[ ! -e disk-full ] || exit 100
echo mariadb-server >>packages
END
echo openssh-server >packages
echo enabled >units/ssh.service
touch etc/rc2.d/S01ssh
"#;

struct Machine(TempDir);

impl Machine {
    /// Builds the machine, and then runs the shell commands in `changes` on it.
    fn new(changes: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let setup = Command::new("sh").args(["-ec", &format!("{MACHINE}{changes}")]).current_dir(&folder).status();
        assert!(setup.unwrap().success());
        Self(folder)
    }

    /// Runs the script, checks its exit code, and returns its standard error.
    fn install(&self, code: i32) -> String {
        let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/install"))
            .arg("--databases")
            .current_dir(&self.0)
            .env("PATH", self.0.path().join("bin"))
            .env("DPKG_ROOT", self.0.path())
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.0.path().join(path)).unwrap().trim_end().to_owned()
    }

    fn has(&self, path: &str) -> bool {
        self.0.path().join(path).exists()
    }
}

#[test]
fn a_conflict_is_named_and_nothing_is_removed() {
    let machine = Machine::new("echo mysql-server-8.0 >packages");
    let error = machine.install(1);
    assert!(error.contains("would remove: mysql-server-8.0."), "{error}");
    assert_eq!(machine.read("packages"), "mysql-server-8.0");
}

#[test]
fn only_new_servers_are_disabled_even_if_apt_fails() {
    for (changes, code) in [("", 0), ("touch disk-full", 100)] {
        let machine = Machine::new(changes);
        machine.install(code);
        let units = ["mariadb.service", "epmd.socket", "logrotate.timer", "ssh.service"];
        let states = units.map(|unit| machine.read(&format!("units/{unit}")));
        assert_eq!(states, ["disabled", "disabled", "enabled", "enabled"]);
        assert!(machine.has("nothing-started") && !machine.has("usr/sbin/policy-rc.d"));
    }
}

#[test]
fn without_systemd_only_new_init_scripts_are_disabled() {
    let machine = Machine::new("rm bin/systemctl");
    machine.install(0);
    assert!(machine.has("etc/rc2.d/S01ssh") && !machine.has("etc/rc2.d/S01mariadb"));
}

#[test]
fn an_existing_policy_is_kept() {
    let machine = Machine::new("echo 'exit 101' >usr/sbin/policy-rc.d; chmod +x usr/sbin/policy-rc.d");
    machine.install(0);
    assert_eq!(machine.read("usr/sbin/policy-rc.d"), "exit 101");
    assert_eq!(machine.read("units/mariadb.service"), "disabled");
}

#[test]
fn the_manual_command_is_the_script_itself() {
    let error = Machine::new("rm bin/apt-get").install(1);
    assert!(error.contains("mariadb-server") && error.ends_with("/scripts/install --databases\n"), "{error}");
}

#[test]
fn another_system_fails_at_once() {
    let machine = Machine::new("echo 'echo Darwin' | mock uname");
    assert!(machine.install(1).contains("need Linux"));
    assert_eq!(machine.read("packages"), "openssh-server");
}
