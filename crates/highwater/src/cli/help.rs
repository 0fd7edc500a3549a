//! The top help. It groups the commands by task, which clap does only for options.

use clap::Command;

const GROUPS: [(&str, &[&str]); 7] = [
    ("Everyday commands", &["produce", "consume", "topic", "group", "queue", "schema", "console"]),
    ("Setup commands", &["dev", "tour", "serve", "context", "completions"]),
    ("Cluster commands", &["cluster", "node", "partition", "reassign", "backup", "health"]),
    ("Access commands", &["user", "acl", "quota"]),
    ("Pipeline commands", &["apply", "diff", "export"]),
    ("Migration commands", &["kafka", "rabbitmq"]),
    ("Troubleshooting commands", &["debug", "transaction", "inspect", "recover", "bench"]),
];

pub(super) fn with_groups(command: Command) -> Command {
    let (heading, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        template += &format!("\n{heading}{title}:{heading:#}\n");
        for name in names {
            let about =
                command.find_subcommand(name).and_then(Command::get_about).expect("each command has a summary");
            template += &format!("  {literal}{name:<13}{literal:#}{about}\n");
        }
    }
    command.help_template(template + &format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_command_is_listed_once_on_one_line_and_produce_comes_first() {
        let mut command = crate::cli::command();
        let help = command.render_help().to_string();
        let (listed, _) = help.split_once("Options:").expect("there are options");
        let lines: Vec<&str> = listed.lines().filter(|line| line.starts_with("  ")).collect();
        assert!(lines[0].starts_with("  produce ") && lines.iter().all(|line| line.len() <= 100), "{listed}");
        for name in command.get_subcommands().map(clap::Command::get_name).filter(|name| *name != "help") {
            assert_eq!(
                lines.iter().filter(|line| line.starts_with(&format!("  {name} "))).count(),
                1,
                "{name}"
            );
        }
    }
}
