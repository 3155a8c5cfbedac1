//! The examples at the end of each command's `--help` and man page.

use clap::Command;

/// Each line is shown for the command that it runs, and for that command's parent group.
const COMMAND_HELP_EXAMPLES: &[&str] = &[
    "tandem init --name fra-1 --site fra",
    "tandem join TOKEN --name lon-1 --site lon",
    "tandem doctor --json",
    "tandem doctor --bundle tandem-bundle.zip",
    "tandem node -c /etc/tandem/node.toml --check",
    "tandem demo --calls 50 --exit",
    "tandem apply -f tables.toml --dry-run",
    "tandem export --node http://192.0.2.11:8060",
    "tandem history 42",
    "tandem rollback 41 --dry-run",
    "tandem schedule add port-out --at 2027-03-01T09:00:00Z --delete numbers/+442071230000",
    "tandem schedule cancel port-out",
    "tandem route acme-pbx +442079460000 --caller +442071230001",
    "tandem calls --trunk acme-pbx",
    "tandem calls show 2a7.1.9f3c --pcap call.pcap",
    "tandem calls hangup --trunk acme-pbx",
    "tandem calls hangup --account acme --prefix 882",
    "tandem trunks --json",
    "tandem trunks disable alpha --for 2h",
    "tandem trunks enable alpha",
    "tandem trunks addresses",
    "tandem trunks approve acme-pbx 192.0.2.10",
    "tandem trunks reject acme-pbx 198.51.100.0/24",
    "tandem trunks test alpha +442079460000 --caller +442071230000",
    "tandem profiles telnyx",
    "tandem accounts --json",
    "tandem accounts pay acme 250.00 --ref INV-2041",
    "tandem accounts charge acme 49.00 Installation --ref order-17",
    "tandem accounts payments acme --limit 10",
    "tandem accounts entries acme --month 2026-12",
    "tandem accounts statement acme 2026-12",
    "tandem accounts statement alpha 2026-12 --vendor --invoiced 4210.55",
    "tandem accounts netting acme 2026-12",
    "tandem accounts vendor-periods alpha",
    "tandem accounts suspend acme --hangup",
    "tandem accounts resume acme",
    "tandem accounts divert acme +447700900123",
    "tandem accounts undivert acme",
    "tandem invoices --account acme",
    "tandem invoices close 2026-12 --dry-run",
    "tandem invoices show INV-000042 --html",
    "tandem invoices credit INV-000042 25.00 --reason Outage --ref ticket-815",
    "tandem invoices cancel INV-000042 --reason Waived",
    "tandem invoices reissue INV-000042 --reason Relocation --dry-run",
    "tandem invoices resume INV-000042",
    "tandem invoices journal 2026-12",
    "tandem sinks replay postgres",
    "tandem sinks replay postgres --since 2026-11 --until 2026-12",
    "tandem mail --failed",
    "tandem mail test noc@example.com",
    "tandem mail invoice INV-000042",
    "tandem mail notice retail --dry-run",
    "tandem mail retry 7",
    "tandem mail cancel 7",
    "tandem rerate 2026-12 --account acme",
    "tandem decks derive retail --vendors alpha,beta,gamma --nth 2 --markup 20% --dry-run",
    "tandem decks export retail --output retail.xlsx",
    "tandem decks notice retail --since 2027-01-15 --output notice.xlsx",
    "tandem decks compare alpha beta --prefix 44 --currency EUR",
    "tandem numbers --status free --prefix +4420 --limit 500",
    "tandem numbers stock",
    "tandem numbers add +442079460100..+442079460199 --label London",
    "tandem numbers reserve --for acme --label London --count 10",
    "tandem numbers assign +442079460100 --for acme --to trunk:acme-pbx",
    "tandem numbers release --account acme --until 180d",
    "tandem numbers free +442079460100",
    "tandem numbers edit --account acme --set on_failure=number:+447700900123",
    "tandem numbers delete --status ported_out",
    "tandem ports --account acme",
    "tandem ports in acme-1 +441134960000..+441134960009 --account acme --to trunk:acme-pbx",
    "tandem ports out acme-2 +442079460100 --account acme --carrier Gamma",
    "tandem ports confirm acme-1 --at 2027-03-01T09:00:00Z",
    "tandem ports reject acme-1 --reason postcode",
    "tandem ports resubmit acme-1",
    "tandem ports split acme-1 +441134960009 --into acme-fax",
    "tandem ports complete acme-1",
    "tandem ports reopen acme-2 --at 2027-03-08T09:00:00Z",
    "tandem ports cancel acme-1",
    "tandem products",
    "tandem products price trunk channels 16 --from 2027-03-01 --dry-run",
    "tandem registrations --limit 500",
    "tandem registrations delete alice",
    "tandem registrations trace alice",
    "tandem logins --account acme",
    "tandem logins create anna@example.com --role admin",
    "tandem logins reset anna@example.com",
    "tandem logins delete anna@example.com",
    "tandem logins policy --second-factor admin,operator",
    "tandem tokens --account acme",
    "tandem tokens create acme-portal --role customer --account acme --expires 90d",
    "tandem tokens revoke acme-portal",
    "tandem prometheus /etc/prometheus",
    "tandem deliveries portal --failed",
    "tandem fraud --account acme --closed",
    "tandem fraud show 7",
    "tandem fraud stop 7 --action block_international",
    "tandem fraud undo 7",
    "tandem rejections --account acme",
    "tandem bans --json",
    "tandem bans lift 198.51.100.66",
    "tandem nodes --json",
    "tandem actors lon-1",
    "tandem top --once --columns 120",
    "tandem cluster status --node http://192.0.2.11:8060",
    "tandem cluster token --expires 30m",
    "tandem cluster certs --out certs fra-1 lon-1 ams-1",
    "tandem cluster drain ams-1 --timeout 600",
    "tandem cluster undrain ams-1",
    "tandem cluster remove ams-1",
    "tandem cluster rescue lon-1 ams-1",
    "tandem cluster resolve lon-1 --dry-run",
    "tandem backup tables.backup",
    "tandem backup now",
    "tandem backup list",
    "tandem backup verify /mnt/backup/tandem",
    "tandem backup restore",
    "tandem restore tables.backup --dry-run",
    "tandem import rates alpha.xlsx --deck alpha --dry-run",
    "tandem import rates alpha.csv --deck alpha --column Setup=connect_fee --ignore-column ASR",
    "tandem import numbers dids.csv --account acme --to trunk:acme-pbx --country GB",
    "tandem import ported ported.csv --country US",
    "tandem import dno dno.csv --country US --replace",
    "tandem import decks decks.csv --dry-run",
    "tandem import plans plans.csv --dry-run",
    "tandem import accounts accounts.csv --dry-run",
    "tandem import trunks trunks.csv --dry-run",
    "tandem import routes routes.csv --dry-run",
    "tandem import zones origins.csv --deck alpha",
    "tandem import states allutlzd.zip --dry-run",
    "tandem import users users.csv --account acme",
    "tandem cdr --since 30m --failed",
    "tandem report traffic --by trunk,hour",
    "tandem report channels --account acme --by day --since 30d",
    "tandem report profit --by account,destination --since 2026-12 --until 2027-01 --csv",
    "tandem reconcile december.csv --carrier alpha --timezone Europe/Berlin",
    "tandem reconcile old-switch.csv --simulate --timezone UTC",
    "tandem readiness sip.example.com --channels 10",
    "tandem load --target 127.0.0.1:5060 --callee 127.0.9.2:5060 --rate 50 --audio",
    "tandem completions bash",
    "tandem man /usr/local/share/man/man1",
];

/// Adds the examples to all subcommands of `command`, whose full name is `path`.
pub(super) fn add(command: Command, path: &str) -> Command {
    command.mut_subcommands(|inner| {
        let path = format!("{path} {} ", inner.get_name());
        let lines = COMMAND_HELP_EXAMPLES.iter().filter(|example| format!("{example} ").starts_with(&path));
        let text = lines.fold("Examples:".to_owned(), |text, line| format!("{text}\n  {line}"));
        add(inner.after_help(text), path.trim_end())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_has_examples(command: &Command) {
        for inner in command.get_subcommands() {
            let help = inner.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("\n  tandem "), "`{}` has no example", inner.get_name());
            assert_has_examples(inner);
        }
    }

    #[test]
    fn every_command_has_an_example_that_parses() {
        let command = crate::commands::command();
        assert_has_examples(&command);
        for example in COMMAND_HELP_EXAMPLES {
            command
                .clone()
                .try_get_matches_from(example.split(' '))
                .unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }
}
