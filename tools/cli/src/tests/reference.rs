//! Generates the manual's page of commands from their arguments.

use std::{env, fs};

use clap::{Arg, Command};
use model::config::SETTINGS;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md");
const UPDATE: &str = "UPDATE_EXPECT=1 cargo test -p starcite-cli --bin starcite reference";

#[test]
fn the_page_of_commands_is_current() {
    let page = page();
    if env::var_os("UPDATE_EXPECT").is_some() {
        fs::write(PAGE, &page).unwrap();
    }
    assert!(fs::read_to_string(PAGE).unwrap() == page, "{PAGE} is out of date; run {UPDATE}");
}

fn page() -> String {
    let mut program = crate::command_line();
    program.build();
    let mut blocks = vec![
        "# Commands".to_owned(),
        format!("<!-- Written by `{UPDATE}`. -->"),
        "`starcite COMMAND --help` prints the same descriptions. A flag overrides its variable. \
         [Configuration](config.md) has the server's settings, and \
         [errors](errors.md#exit-status) its exit statuses."
            .to_owned(),
        index(&program, "starcite"),
    ];
    for command in subcommands(&program) {
        describe(command, &program, "starcite", &mut blocks);
    }
    blocks.join("\n\n") + "\n"
}

fn subcommands(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

fn index(parent: &Command, path: &str) -> String {
    let anchor = path.replace(' ', "-");
    let rows = subcommands(parent).map(|command| {
        let name = command.get_name();
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        [format!("[`{name}`](#{anchor}-{name})"), sentence(&about)]
    });
    table("Command", rows.collect())
}

fn describe(command: &Command, parent: &Command, parent_path: &str, blocks: &mut Vec<String>) {
    let path = format!("{parent_path} {}", command.get_name());
    blocks.push(format!("{} {path}", "#".repeat(path.split(' ').count())));
    let about = command.get_long_about().or(command.get_about());
    blocks.extend(about.map(|about| sentence(&about.to_string())));
    let usage = command.clone().render_usage().to_string();
    let examples = command.get_after_long_help().or(command.get_after_help());
    let examples = examples.map(|text| format!("\n\n{text}")).unwrap_or_default();
    blocks.push(format!("```text\n{usage}{}\n```", examples.trim_end()));

    let is_inherited = |argument: &Arg| {
        parent.get_arguments().any(|it| it.is_global_set() && it.get_id() == argument.get_id())
    };
    let own = command.get_arguments().filter(|it| !it.is_hide_set() && !is_inherited(it));
    let mut own: Vec<&Arg> = own.filter(|argument| argument.get_long() != Some("help")).collect();
    if path == "starcite serve" {
        own.retain(|argument| !is_setting(argument));
        blocks.push(
            "[Configuration](config.md) lists the flags of the server's settings.".to_owned(),
        );
    }
    let rows: Vec<[String; 2]> = own.into_iter().map(row).collect();
    if !rows.is_empty() {
        blocks.push(table("Argument", rows));
    }
    if command.has_subcommands() {
        blocks.push(index(command, &path));
    }
    for subcommand in subcommands(command) {
        describe(subcommand, command, &path, blocks);
    }
}

fn is_setting(argument: &Arg) -> bool {
    SETTINGS.iter().any(|variable| argument.get_long() == Some(variable.flag))
}

fn row(argument: &Arg) -> [String; 2] {
    let help = argument.get_long_help().or(argument.get_help());
    let mut sentences = Vec::from_iter(help.map(|help| sentence(&help.to_string())));
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let names: Vec<&str> = values.iter().map(|value| value.get_name()).collect();
        if !names.is_empty() {
            sentences.push(format!("Values: `{}`.", names.join("`, `")));
        }
        let defaults = argument.get_default_values().iter().map(|it| it.to_string_lossy());
        let defaults = defaults.collect::<Vec<_>>().join(",");
        if !defaults.is_empty() {
            sentences.push(format!("Default: `{defaults}`."));
        }
    }
    sentences.extend(argument.get_env().map(|name| format!("Variable: `{}`.", name.display())));
    let short = argument.get_long().and(argument.get_short());
    let short = short.map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
    [format!("{short}`{argument}`"), sentences.join(" ")]
}

/// clap removes the period of a single sentence.
fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end().trim_end_matches('.'))
}

fn table(subject: &str, rows: Vec<[String; 2]>) -> String {
    let mut lines = vec![format!("| {subject} | Description |"), "| --- | --- |".to_owned()];
    for row in rows {
        let [name, text] = row.map(|cell| cell.replace('|', "\\|").replace('\n', " "));
        lines.push(format!("| {name} | {text} |"));
    }
    lines.join("\n")
}
