//! The top-level help, with the commands grouped by task. clap can only list them under one heading.

use clap::Command;

/// Where to find the console, which is not a command.
pub(super) const CONSOLE_HINT: &str = "every node serves the web console, by default at http://127.0.0.1:8060/";

const COMMAND_GROUPS: [(&str, &str); 8] = [
    ("Get started", "demo init join node doctor prometheus"),
    ("Configuration", "apply export import history rollback schedule profiles"),
    ("Calls and trunks", "top calls route trunks registrations cdr report"),
    ("Customers and numbers", "products accounts numbers ports"),
    ("Billing", "decks invoices mail rerate reconcile"),
    ("Security", "logins tokens fraud bans rejections"),
    ("Cluster and data", "cluster nodes actors backup restore sinks deliveries"),
    ("Tools", "readiness load completions man"),
];

/// Replaces the list of commands in the help of `command`.
pub(super) fn add(command: Command) -> Command {
    let (header, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let width = command.get_subcommands().map(|inner| inner.get_name().len()).max().unwrap_or(0);
    let mut text = format!(
        "{{about}}\n\nTo set up carriers and customers, use a browser:\n{CONSOLE_HINT}\n\n{{usage-heading}} {{usage}}\n"
    );
    for (heading, names) in COMMAND_GROUPS {
        text += &format!("\n{header}{heading}:{header:#}\n");
        for inner in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let about = inner.get_about().map(ToString::to_string).unwrap_or_default();
            text += &format!("  {literal}{:width$}{literal:#}  {about}\n", inner.get_name());
        }
    }
    command.help_template(format!("{text}\n{header}Options:{header:#}\n{{options}}\n"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn help_lists_every_command_once_and_names_the_console() {
        let command = crate::commands::command();
        let help = command.clone().render_help().to_string();
        for name in command.get_subcommands().map(clap::Command::get_name) {
            assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "put `{name}` into one of the GROUPS");
        }
        assert!(help.contains("\nBilling:\n  decks ") && help.contains(super::CONSOLE_HINT), "{help}");
    }
}
