//! Asks the operator the open questions of a rate sheet at a terminal, until the node can read it.
//!
//! The node finds the questions and their possible answers. Each answer is an option of the next request.

use super::profile::as_argument;
use super::{Request, summary_lines};
use crate::client::{confirm, text_table};
use anyhow::{Context as _, bail};
use api::{ImportOption, ImportPreview, ImportQuestion, Imported};
use std::io::{self, BufRead, Write};

/// The widest cell of the table of sample rows, in characters.
const CELL: usize = 22;

/// Continues an import that the node rejected with `refusal`.
///
/// # Errors
/// Fails if no option can resolve an error, or the operator gives up. Nothing has changed then.
pub(super) fn run(request: &mut Request<'_>, refusal: anyhow::Error) -> anyhow::Result<Imported> {
    let mut terminal = Terminal { input: io::stdin().lock(), output: io::stderr() };
    let expect = request.source.expect;
    // An older node has no preview.
    let Ok(mut answer) = request.send("preview=true", expect) else { return Err(refusal) };
    let (mut shown, mut earlier) = (Vec::new(), Vec::new());
    while let Some(preview) = answer.preview.as_ref().filter(|preview| !preview.questions.is_empty()) {
        // An answer can change the meaning of everything below it, so only one question is asked per preview.
        let Some(question) = preview.questions.iter().find(|question| !question.answers.is_empty()) else {
            terminal.show_options(&answer.profile)?;
            return request.send("dry_run=true", expect);
        };
        if shown != preview.rows {
            table(preview, text_table::terminal()).iter().try_for_each(|line| writeln!(terminal.output, "{line}"))?;
            shown.clone_from(&preview.rows);
        }
        let Some(chosen) = terminal.ask(question, &preview.fields)? else {
            if let Some(step) = earlier.pop() {
                (request.options, answer) = step;
            }
            continue;
        };
        let before = request.options.clone();
        api::add_import_answer(&mut request.options, chosen);
        match request.send("preview=true", expect) {
            Ok(next) => earlier.push((before, std::mem::replace(&mut answer, next))),
            Err(error) => {
                writeln!(terminal.output, "{error:#}")?;
                request.options = before;
            }
        }
    }
    if request.source.dry_run {
        return Ok(Imported { preview: None, ..answer });
    }
    let report = summary_lines(&answer);
    writeln!(terminal.output, "\n{}", report[..report.len() - 1].join("\n"))?;
    if !confirm::is_yes(&terminal.line("Import these rates and store the options? (yes or no)")?) {
        bail!("nothing has changed");
    }
    // The report has shown the deletions that `--replace` would otherwise ask about.
    request.send_confirmed(&answer)
}

/// The headers, their fields and the first rows. Columns that do not fit into `width` continue in a further block.
fn table(preview: &ImportPreview, width: usize) -> Vec<String> {
    let (mut lines, mut block) = (Vec::new(), vec![String::new(); preview.rows.len() + 2]);
    for (place, column) in preview.columns.iter().enumerate() {
        let field = format!("[{}]", column.field.as_deref().unwrap_or("-"));
        let cells = preview.rows.iter().map(|row| row.get(place).map_or("", String::as_str));
        let cells: Vec<&str> = [column.header.as_str(), field.as_str()].into_iter().chain(cells).collect();
        let own = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or(0).min(CELL);
        if place > 0 && block[0].chars().count() + own + 2 > width {
            lines.extend(block.iter_mut().map(std::mem::take).chain([String::new()]));
        }
        for (line, cell) in block.iter_mut().zip(cells) {
            line.push_str(&format!("  {cell:own$.own$}"));
        }
    }
    lines.into_iter().chain(block).map(|line| line.trim_end().to_owned()).collect()
}

struct Terminal<I, O> {
    input: I,
    output: O,
}

impl<I: BufRead, O: Write> Terminal<I, O> {
    /// Asks until the operator chooses an answer, and returns it as an option and its value; `None` to go back.
    fn ask(&mut self, question: &ImportQuestion, fields: &[String]) -> anyhow::Result<Option<(String, String)>> {
        let ImportQuestion { problem, answers } = question;
        writeln!(self.output, "\n{}: {}", problem.place.as_deref().unwrap_or_default(), problem.error)?;
        let labels: Vec<String> = answers.iter().map(|answer| answer.label().replace(char::is_control, " ")).collect();
        let width = labels.iter().map(|label| label.chars().count()).max().unwrap_or(0);
        for (number, (label, answer)) in (1..).zip(labels.iter().zip(answers)) {
            writeln!(self.output, "  {number:>2}) {label:width$}  {}", as_argument(answer))?;
        }
        loop {
            let choice = self.line(&format!("Choose 1 to {}, b to go back or q to quit:", answers.len()))?;
            if choice.eq_ignore_ascii_case("q") {
                bail!("nothing has changed");
            }
            if choice.eq_ignore_ascii_case("b") {
                return Ok(None);
            }
            let chosen = choice.parse::<usize>().ok().and_then(|number| answers.get(number.checked_sub(1)?));
            let Some(ImportOption { option, value, input }) = chosen else { continue };
            let Some(input) = input else { return Ok(Some((option.clone(), value.clone()))) };
            let is_field = input.ends_with("FIELD");
            if is_field {
                writeln!(self.output, "The fields are {}.", fields.join(", "))?;
            }
            let typed = self.line(&format!("{input}:"))?;
            // The node checks the conditions after a field, as in `rate:band=peak`.
            let field = typed.split(':').next().and_then(|start| start.rsplit('=').next()).unwrap_or_default();
            if !typed.is_empty() && (!is_field || fields.iter().any(|known| known == field)) {
                return Ok(Some((option.clone(), format!("{value}{typed}"))));
            }
            writeln!(self.output, "That is not a valid {input}.")?;
        }
    }

    /// Lists the answers so far, so that they need not be given again once the file is corrected.
    fn show_options(&mut self, options: &[ImportOption]) -> io::Result<()> {
        if options.is_empty() {
            return Ok(());
        }
        writeln!(self.output, "\noptions so far: {}", options.iter().map(as_argument).collect::<Vec<_>>().join(" "))
    }

    fn line(&mut self, prompt: &str) -> anyhow::Result<String> {
        write!(self.output, "{prompt} ")?;
        self.output.flush()?;
        let mut line = String::new();
        if self.input.read_line(&mut line).context("failed to read the answer")? == 0 {
            bail!("nothing has changed");
        }
        Ok(line.trim().to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_repeated_until_it_has_a_valid_answer() {
        let answer = |value: &str, input: Option<&str>| ImportOption {
            option: "column".into(),
            value: value.into(),
            input: input.map(str::to_owned),
        };
        let answers = vec![answer("Fee=rate", None), answer("Fee=", Some("FIELD"))];
        let question = ImportQuestion { answers, ..ImportQuestion::default() };
        let ask = |typed: &str| {
            let mut terminal = Terminal { input: typed.as_bytes(), output: Vec::new() };
            terminal.ask(&question, &["connect_fee".to_owned()]).ok().flatten().map(|(_, value)| value)
        };
        assert_eq!(ask("\n0\n3\n1\n").as_deref(), Some("Fee=rate"));
        assert_eq!(ask("2\nfee\n2\nconnect_fee\n").as_deref(), Some("Fee=connect_fee"));
        assert_eq!([ask("q\n1\n"), ask("b\n1\n"), ask("")], [None, None, None]);
    }
}
