//! Proposes a mapping for a rate sheet at a terminal, and asks the operator the questions that it leaves open.
//!
//! The node finds the questions and their possible answers. Each answer is an option of the next request.

use super::profile::as_argument;
use super::{ImportRequest, sample_lines, summary_lines};
use crate::client::{confirm, text_table};
use anyhow::{Context as _, bail};
use api::{ImportOption, ImportPreview, ImportQuestion, Imported, ProposedMapping};
use std::io::{self, BufRead, Write};

/// The widest cell of the table of sample rows, in characters.
const MAX_SAMPLE_CELL_WIDTH: usize = 22;

/// Continues an import that the node rejected with `refusal`.
///
/// # Errors
/// Fails if no option can resolve an error, or the operator gives up. Nothing has changed then.
pub(super) fn run(request: &mut ImportRequest<'_>, refusal: anyhow::Error) -> anyhow::Result<Imported> {
    let mut terminal = ImportPromptTerminal { input: io::stdin().lock(), output: io::stderr() };
    // An older node has no preview.
    let Ok(first) = preview(request) else { return Err(refusal) };
    let (given, mut mapping) = (request.options.clone(), Some(ProposedMapping::default()));
    loop {
        let answer = settle(request, first.clone(), &mut mapping, &mut terminal)?;
        let proposed = mapping.take().filter(|mapping| !mapping.answers.is_empty());
        if let Some((mapping, preview)) = proposed.as_ref().zip(answer.preview.as_ref()) {
            writeln!(terminal.output, "\n{}", table(preview, text_table::terminal()).join("\n"))?;
            writeln!(terminal.output, "\nProposed mapping:\n{}", described(mapping))?;
        }
        if !questions(&answer).is_empty() {
            terminal.show_options(&answer.profile)?;
            return request.send("dry_run=true", request.source.expect);
        }
        if request.source.dry_run {
            return Ok(Imported { preview: None, ..answer });
        }
        let report = summary_lines(&answer);
        writeln!(terminal.output, "\n{}", report[..report.len() - 1].join("\n"))?;
        match terminal.line("Import these rates and store the options? (yes, no or edit)")?.to_lowercase().as_str() {
            // The report has shown the deletions that `--replace` would otherwise ask about.
            reply if confirm::is_yes(reply) => return request.send_confirmed(&answer),
            "e" | "edit" => request.options.clone_from(&given),
            _ => bail!("nothing has changed"),
        }
    }
}

/// Prints the proposed mapping, if it is complete, where nobody can be asked. Returns the `refusal`.
pub(super) fn suggest(request: &mut ImportRequest<'_>, refusal: anyhow::Error) -> anyhow::Error {
    let mut mapping = ProposedMapping::default();
    // A file that no option can help is not worth another upload.
    if format!("{refusal:#}").contains(" --")
        && let Ok(answer) = preview(request).and_then(|first| propose(request, first, &mut mapping))
        && questions(&answer).is_empty()
    {
        let options: Vec<String> = mapping.answers.iter().map(|(answer, _)| as_argument(answer)).collect();
        let (mapping, rates, options) = (described(&mapping), sample_lines(&answer).join("\n"), options.join(" "));
        let _ = writeln!(io::stderr(), "Proposed mapping:\n{mapping}\n\n{rates}\n\nTo accept it, add: {options}\n");
    }
    refusal
}

fn preview(request: &ImportRequest<'_>) -> anyhow::Result<Imported> {
    request.send("preview=true", request.source.expect)
}

fn questions(answer: &Imported) -> &[ImportQuestion] {
    answer.preview.as_ref().map_or(&[], |preview| &preview.questions)
}

/// Follows the node's proposals as far as they go, and returns the last preview.
fn propose(
    request: &mut ImportRequest<'_>,
    mut answer: Imported,
    mapping: &mut ProposedMapping,
) -> anyhow::Result<Imported> {
    while mapping.adopt(&answer, &mut request.options) {
        answer = preview(request)?;
    }
    Ok(answer)
}

fn described(mapping: &ProposedMapping) -> String {
    let lines = mapping.answers.iter().map(|(_, text)| format!("  {}", text.replace(char::is_control, " ")));
    lines.collect::<Vec<_>>().join("\n")
}

/// Adds options until no question with an answer is left. Without a `mapping`, the operator answers every one.
fn settle(
    request: &mut ImportRequest<'_>,
    mut answer: Imported,
    mapping: &mut Option<ProposedMapping>,
    terminal: &mut ImportPromptTerminal<impl BufRead, impl Write>,
) -> anyhow::Result<Imported> {
    let (mut shown, mut earlier) = (Vec::new(), Vec::new());
    loop {
        if let Some(mapping) = mapping {
            answer = propose(request, answer, mapping)?;
        }
        // An answer can change the meaning of everything below it, so only one question is asked per preview.
        let question = questions(&answer).iter().find(|question| !question.answers.is_empty());
        let Some((question, sheet)) = question.zip(answer.preview.as_ref()) else { return Ok(answer) };
        if shown != sheet.rows {
            writeln!(terminal.output, "{}", table(sheet, text_table::terminal()).join("\n"))?;
            shown.clone_from(&sheet.rows);
        }
        let Some(chosen) = terminal.ask(question, &sheet.fields)? else {
            if let Some(step) = earlier.pop() {
                (request.options, *mapping, answer) = step;
            }
            continue;
        };
        let before = request.options.clone();
        api::add_import_answer(&mut request.options, chosen);
        match preview(request) {
            Ok(next) => earlier.push((before, mapping.clone(), std::mem::replace(&mut answer, next))),
            Err(error) => {
                writeln!(terminal.output, "{error:#}")?;
                request.options = before;
            }
        }
    }
}

/// The headers, their fields and the first rows. Columns that do not fit into `width` continue in a further block.
fn table(preview: &ImportPreview, width: usize) -> Vec<String> {
    let (mut lines, mut block) = (Vec::new(), vec![String::new(); preview.rows.len() + 2]);
    for (place, column) in preview.columns.iter().enumerate() {
        let field = format!("[{}]", column.field.as_deref().unwrap_or("-"));
        let cells = preview.rows.iter().map(|row| row.get(place).map_or("", String::as_str));
        let cells: Vec<&str> = [column.header.as_str(), field.as_str()].into_iter().chain(cells).collect();
        let own = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or(0).min(MAX_SAMPLE_CELL_WIDTH);
        if place > 0 && block[0].chars().count() + own + 2 > width {
            lines.extend(block.iter_mut().map(std::mem::take).chain([String::new()]));
        }
        for (line, cell) in block.iter_mut().zip(cells) {
            line.push_str(&format!("  {cell:own$.own$}"));
        }
    }
    lines.into_iter().chain(block).map(|line| line.trim_end().to_owned()).collect()
}

struct ImportPromptTerminal<I, O> {
    input: I,
    output: O,
}

impl<I: BufRead, O: Write> ImportPromptTerminal<I, O> {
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
            let Some(ImportOption { option, value, input, .. }) = chosen else { continue };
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
            proposed: false,
        };
        let answers = vec![answer("Fee=rate", None), answer("Fee=", Some("FIELD"))];
        let question = ImportQuestion { answers, ..ImportQuestion::default() };
        let ask = |typed: &str| {
            let mut terminal = ImportPromptTerminal { input: typed.as_bytes(), output: Vec::new() };
            terminal.ask(&question, &["connect_fee".to_owned()]).ok().flatten().map(|(_, value)| value)
        };
        assert_eq!(ask("\n0\n3\n1\n").as_deref(), Some("Fee=rate"));
        assert_eq!(ask("2\nfee\n2\nconnect_fee\n").as_deref(), Some("Fee=connect_fee"));
        assert_eq!([ask("q\n1\n"), ask("b\n1\n"), ask("")], [None, None, None]);
    }
}
