//! Tests that `cluster prepare` can be repeated, and ignores no argument. Starts no node.

use std::collections::BTreeMap;
use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_harness::{Folder, program, run_to_end};

use crate::support::node::{BINARY, stderr};

struct Secrets(Folder);

impl Secrets {
    /// Returns the error, after which no file has changed.
    fn prepare(&self, arguments: &str) -> Result<(), String> {
        let (before, mut command) = (self.files(), program(BINARY));
        command
            .args(["cluster", "prepare", "--out", "."])
            .args(arguments.split(' '))
            .current_dir(self.0.path());
        let output = run_to_end(&mut command).expect("it ends");
        assert!(output.status.success() || self.files() == before, "{arguments}");
        if output.status.success() { Ok(()) } else { Err(stderr(&output)) }
    }

    /// Checks that a second call changes nothing.
    fn prepare_twice(&self, arguments: &str) {
        self.prepare(arguments).unwrap();
        let before = self.files();
        self.prepare(arguments).unwrap();
        assert!(self.files() == before, "{arguments}");
    }

    fn files(&self) -> BTreeMap<String, String> {
        let entries = fs::read_dir(self.0.path()).unwrap().map(Result::unwrap);
        entries
            .filter_map(|entry| {
                Some((entry.file_name().into_string().ok()?, fs::read_to_string(entry.path()).ok()?))
            })
            .collect()
    }

    fn node(&self, id: u8) -> String {
        self.files().remove(&format!("node-{id}.toml")).expect("the node has a file")
    }

    fn is_certified(&self, id: u8, name: &str) -> bool {
        let file = self.node(id);
        let lines = file.split_once("certificate = '''").unwrap().1.lines().skip(2);
        let certificate =
            STANDARD.decode(lines.take_while(|line| !line.starts_with('-')).collect::<String>()).unwrap();
        // A DNS name in DER: its tag, its length, and its text.
        let entry = [&[0x82, name.len() as u8], name.as_bytes()].concat();
        certificate.windows(entry.len()).any(|window| window == entry)
    }
}

#[test]
fn a_repeated_call_takes_new_arguments_and_keeps_ids_and_edits() {
    let secrets = Secrets(Folder::new());
    secrets.prepare_twice("a b 2001:db8::3 --also-name all.example");
    assert!(
        secrets.node(3).contains("peer = \"[::]:7401\"") && secrets.node(3).contains("\"[2001:db8::3]:7401\"")
    );
    let edited = secrets.node(1).replace("[advertise]", "# Mine.\n[advertise]").replace('\n', "\r\n");
    fs::write(secrets.0.path().join("node-1.toml"), format!("\u{feff}{edited}")).unwrap();

    secrets.prepare_twice("a b 2001:db8::3 --external x1,x2,x3");
    secrets.prepare_twice("a b 2001:db8::3 --external y1:9000,x2,x3");
    for line in ["# Mine.", "kafka_external = \"[::]:9094\"", "kafka_external = \"y1:9003\""] {
        assert!(secrets.node(1).contains(line), "{line} is not in {}", secrets.node(1));
    }
    assert!(secrets.is_certified(1, "y1") && !secrets.is_certified(1, "x1"));

    assert!(secrets.prepare("--add d").unwrap_err().contains("needs --external"));
    assert!(secrets.prepare("--add d --external x2").unwrap_err().contains("another node"));
    assert!(secrets.prepare("a b d").unwrap_err().contains("--add"));
    assert!(secrets.prepare("--renew --data-dir /other").unwrap_err().contains("has its data in"));
    secrets.prepare_twice("--add d --external x4");
    secrets.prepare_twice("--add e --external x5");
    secrets.prepare_twice("a b 2001:db8::3");
    secrets.prepare("--renew").unwrap();
    assert!(secrets.is_certified(5, "e") && secrets.is_certified(5, "all.example"));

    secrets.prepare_twice("a b 2001:db8::3 --authority safe");
    assert!(!secrets.files().contains_key("ca.key"));
    assert!(secrets.prepare("--renew").unwrap_err().contains("--authority"));
    secrets.prepare("--renew --authority safe").unwrap();
}

#[test]
fn seeds_and_profiles_follow_nodes_that_come_move_and_go() {
    let (secrets, elsewhere) = (Secrets(Folder::new()), Folder::new());
    let (own, other) = (secrets.0.path().join("shop.toml"), elsewhere.path().join("outside.toml"));
    secrets.prepare("a --external x1").unwrap();
    fs::write(&own, "# Mine.\nservers = ['proxy:1', 'a:7400']\nuser = 'shop'\n").unwrap();
    fs::write(&other, "servers = ['x1:7400']\n").unwrap();
    secrets.prepare_twice("--add b c --external x2,x3");
    assert!(
        secrets.node(1).contains(r#"seeds = ["b:7400", "c:7400"]"#),
        "an empty disk would found a second cluster"
    );

    fs::write(secrets.0.path().join("node-1.toml"), secrets.node(1).replace("[::]:7402", "a:80")).unwrap();
    for (wrong, cause) in
        [("--move 1 b", "address of node 2"), ("--move 7 d", "node-7.toml"), ("--move 1 d e", "one new host")]
    {
        assert!(secrets.prepare(wrong).unwrap_err().contains(cause), "{wrong}");
    }
    secrets.prepare_twice("--move 1 d:8000 --external y1");
    for line in [r#"peer = "d:8001""#, r#"peer = "[::]:8001""#, r#"http = "d:80""#, r#"["1@d:8000"]"#] {
        assert!(secrets.node(1).contains(line), "{line} is not in {}", secrets.node(1));
    }
    assert!(secrets.is_certified(1, "d") && secrets.is_certified(1, "y1") && !secrets.is_certified(1, "a"));

    secrets.prepare_twice("--remove 3");
    secrets.prepare_twice("--add e --external x4");
    assert!(secrets.node(2).contains(r#"seeds = ["d:8000", "e:7400"]"#) && secrets.is_certified(4, "e"));
    let servers = r#""d:8000", "b:7400", "e:7400"]"#;
    assert!(secrets.files()["admin.toml"].contains(servers));
    assert_eq!(
        secrets.files()["shop.toml"],
        format!("# Mine.\nservers = [\"proxy:1\", {servers}\nuser = 'shop'\n")
    );
    secrets.prepare_twice(&format!("--also-profile {}", other.display()));
    assert_eq!(fs::read_to_string(&other).unwrap(), "servers = [\"y1:7400\", \"x2:7400\", \"x4:7400\"]\n");
    assert!(secrets.prepare("--also-profile ca.pem").unwrap_err().contains("no profile"));
}

#[test]
fn a_release_shrinks_and_grows_and_its_secret_has_no_authority_key() {
    let secrets = Secrets(Folder::new());
    let mounted = || {
        let secret = secrets.files().remove("secret.yaml").unwrap();
        let names = secret
            .split_once("\ndata:\n")
            .unwrap()
            .1
            .lines()
            .map(|line| line.trim().split(':').next().unwrap());
        names.collect::<Vec<_>>().join(" ")
    };
    secrets.prepare("log-1.log.shop.svc log-2.log.shop.svc log-3.log.shop.svc").unwrap();
    assert!(secrets.prepare("--kubernetes log.other").unwrap_err().contains("no pod of log.other"));
    secrets.prepare_twice("--kubernetes log.shop");
    for name in ["log", "log-client.shop", "log.shop.svc", "log-2.log.shop.svc.cluster.local", "localhost"] {
        assert!(secrets.is_certified(2, name), "{name}");
    }
    secrets.prepare_twice("--kubernetes log.shop --nodes 4");
    let (first, fourth) = (secrets.node(1), secrets.node(4));
    secrets.prepare_twice("--kubernetes log.shop --nodes 3");
    assert_eq!(mounted(), "node-1.toml node-2.toml node-3.toml admin.toml");
    secrets.prepare_twice("--kubernetes log.shop --nodes 4");
    assert!(mounted().contains("node-4.toml"));
    assert!(
        secrets.node(1) == first && secrets.node(4) != fourth,
        "only the returning node needs a new certificate"
    );
}

#[test]
fn git_takes_no_private_key_of_a_prepared_cluster() {
    let checkout = tempfile::tempdir().unwrap();
    let run = |program: &str, line: &str| {
        let output =
            std::process::Command::new(program).args(line.split(' ')).current_dir(&checkout).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    run("git", "init --quiet");
    std::fs::write(checkout.path().join(".gitignore"), "/own").unwrap();
    run(crate::support::node::BINARY, "cluster prepare node-1.example.com --out . --authority vault");
    let added = run("git", "ls-files --others --exclude-standard");
    assert!(added.lines().any(|path| path == "ca.pem"), "{added}");
    for path in added.lines() {
        assert!(
            !std::fs::read_to_string(checkout.path().join(path)).unwrap().contains("PRIVATE KEY"),
            "{path}"
        );
    }
    assert!(std::fs::read_to_string(checkout.path().join(".gitignore")).unwrap().starts_with("/own\n"));
}
