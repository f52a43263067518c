//! The groups of commands in `--help`, and the examples.

use clap::Command;

const GROUPS: [(&str, &[&str]); 6] = [
    ("Run a server", &["demo", "dev", "init", "serve", "doctor"]),
    ("Use sessions", &["create", "append", "run", "tail", "list", "delete", "redact"]),
    ("Operate a cluster", &["status", "token", "ops", "rpc"]),
    ("Back up and restore", &["backup", "restore", "export", "import", "archive", "inspect"]),
    ("Erase again after a restore", &["deletions", "redactions", "repeat"]),
    ("Set up a shell", &["completions", "manual"]),
];

const MANUAL: &str = "\
The packages install the manual in /usr/share/doc/starcite. It begins at docs/README.md, and
docs/operating/troubleshooting.md has a remedy for each problem that `status` reports.";

/// The examples of the program itself.
const FIRST_STEPS: &str = "\
demo
run chat -- echo Hello
tail chat
init cluster --nodes a@10.0.0.1,b@10.0.0.2,c@10.0.0.3
help init";

/// Each line is an example of the command that it begins with.
const EXAMPLES: &str = r#"demo --port 8080
dev --port 8080 --data-dir data
init cluster --nodes a@10.0.0.1,b@10.0.0.2,c@10.0.0.3
init cluster --add d@10.0.0.4
init cluster --renew
serve --env-file /etc/starcite/starcite.env --check
doctor --env-file /etc/starcite/starcite.env
create chat --title Draft --metadata '{"project":"blue"}'
append chat '{"text":"Hello"}'
run chat --ttl 2min -- python agent.py
tail chat --last 10
tail chat --types message --no-follow
list --order recent --limit 20
list --owner user:ann --metadata project=blue --json
delete chat
delete --owner user:ann --yes
redact chat 7 12
redact chat --actor user:bob
status --watch
token --tenant acme --name backend --expires-in 1year
ops drain
ops members wait 30min
backup --keep 1 /var/lib/starcite-backup
restore
restore /var/lib/starcite.before --more
restore /mnt/backups/monday --deletions deleted.jsonl
export /var/lib/starcite.before
import sessions.jsonl
archive cat --since 2026-01-31T00:00:00Z --types message
archive verify
archive restore --all
deletions /var/lib/starcite.before
redactions /var/lib/starcite.before
repeat --deletions deleted.jsonl --redactions redacted.jsonl
completions bash"#;

pub(crate) fn add(program: Command) -> Command {
    // clap has only one heading for all commands.
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{heading}:\n");
        for name in names {
            let about = program.find_subcommand(name).and_then(Command::get_about);
            template += &format!("  {name:13}{}\n", about.expect("each command is described"));
        }
    }
    template += "\nOptions:\n{options}{after-help}\n\n";
    template += MANUAL;
    with_examples(program, FIRST_STEPS.lines()).help_template(template).mut_subcommands(|command| {
        let start = format!("{} ", command.get_name());
        with_examples(command, EXAMPLES.lines().filter(|line| line.starts_with(&start)))
    })
}

fn with_examples(command: Command, lines: impl Iterator<Item = &'static str>) -> Command {
    let lines: String = lines.map(|line| format!("\n  starcite {line}")).collect();
    if lines.is_empty() { command } else { command.after_help(format!("Examples:{lines}")) }
}

#[cfg(test)]
mod tests;
