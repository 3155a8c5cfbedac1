//! Finds amounts, billing increments and dates in free text.

use super::vocabulary::PricingAspect;
use crate::DateOrder;
use crate::dates::{DateParser, midnight, month};
use crate::spelling::words;
use primitives::clock::Wall;

/// The numbers of seconds that commonly occur in billing increments.
pub(super) const COMMON_INCREMENT_SECONDS: [u32; 15] = [0, 1, 5, 6, 10, 12, 15, 18, 20, 30, 45, 60, 90, 120, 180];

/// Month names. `dates::month` matches only three letters, so it would accept `market` and `decrease`.
const MONTH_NAMES: &str = "\
     jan january feb february mar march apr april may jun june jul july aug august sep sept september oct october \
     nov november dec december januar februar marz mai juni juli oktober dezember janvier fevrier mars avril juin \
     juillet aout septembre octobre novembre decembre enero febrero marzo abril mayo junio julio agosto septiembre \
     octubre noviembre diciembre";

/// The amounts, billing increments and dates found in a text.
#[derive(Debug, Default)]
pub(super) struct TextFigures {
    has_amount: bool,
    has_increment: bool,
    /// Each date in both readings of day and month; `None` if it has no year.
    pub(super) dates: Vec<Option<[Wall; 2]>>,
}

impl TextFigures {
    /// Finds the amounts, billing increments and dates in a text that are written without words.
    pub(super) fn numeric(text: &str) -> Self {
        let mut figures = Self::default();
        if !text.contains(|sign: char| sign.is_ascii_digit()) {
            return figures;
        }
        let text = text.replace(" / ", "/").replace(" + ", "+").replace(" %", "%");
        for run in text.split(|sign: char| !sign.is_ascii_digit() && !".,/-+:%".contains(sign)) {
            figures.has_amount |= run.contains('%') && run.len() > 1;
            let run = run.trim_matches(|sign: char| !sign.is_ascii_digit());
            // Next to other separators a comma ends a cell rather than marking decimals.
            if run.contains(['.', '/', '-', '+', ':']) {
                run.split(',').for_each(|run| figures.add_run(run));
            } else {
                figures.add_run(run);
            }
        }
        figures.has_increment |= words(&text).any(|word| {
            let unit = word.trim_start_matches(|sign: char| sign.is_ascii_digit());
            unit.len() < word.len() && matches!(unit, "s" | "sec" | "secs")
        });
        figures
    }

    /// Like `numeric`, but also finds dates with a month name, and bare years.
    pub(super) fn of_note(text: &str, words: &[String]) -> Self {
        let mut figures = Self::numeric(text);
        let words: Vec<&str> = words.iter().map(|word| &**word).filter(|word| !["of", "de"].contains(word)).collect();
        let number =
            |at: Option<usize>| words.get(at?)?.trim_end_matches(['s', 't', 'n', 'd', 'r', 'h']).parse::<u32>().ok();
        let is_year = |year: &u32| (2000..2100).contains(year);
        for (at, name) in words.iter().enumerate().filter(|(_, word)| is_month(word)) {
            let [before, after, last] = [at.checked_sub(1), Some(at + 1), Some(at + 2)].map(number);
            let day = [before, after].into_iter().flatten().find(|day| (1..=31).contains(day));
            let short_year = after.filter(|year| *year < 100 && before.is_some()).map(|year| 2000 + year);
            let year = [after, last, before].into_iter().flatten().find(is_year).or(short_year);
            if day.is_some() || year.is_some() || name.len() > 3 {
                let date = year.zip(month(name)).and_then(|(year, month)| midnight(year, month, day.unwrap_or(1)));
                figures.dates.push(date.map(|date| [date; 2]));
            }
        }
        if figures.dates.is_empty() {
            let years = words.iter().filter_map(|word| word.parse().ok()).filter(is_year);
            figures.dates.extend(years.map(|year| midnight(year, 1, 1).map(|date| [date; 2])));
        }
        figures
    }

    /// Classifies a run of digits and separators as an amount, a billing increment or a date, and records it.
    fn add_run(&mut self, run: &str) {
        let groups: Vec<&str> = run.split(|sign: char| !sign.is_ascii_digit()).collect();
        let is_usual = |group: &&str| group.parse().is_ok_and(|seconds| COMMON_INCREMENT_SECONDS.contains(&seconds));
        let is_year = |group: &str| group.len() == 4 && group.starts_with("20");
        let is_date = match groups[..] {
            [one] => one.len() == 8 && one.starts_with("20"),
            [first, _, last] => !run.contains([':', '+', ',']) && (first.len() == 4 || matches!(last.len(), 2 | 4)),
            _ => false,
        };
        if is_date && let Ok(date) = DateParser::default().read(0, run) {
            let [first, second] = [DateOrder::DayFirst, DateOrder::MonthFirst].map(|order| date.begin(order, None));
            return self.dates.push(first.zip(second).map(<[Wall; 2]>::from));
        }
        match groups[..] {
            // `Feb 1,2027` has lost the space between two cells.
            [day, year] if run.contains(',') && is_year(year) && day != "0" => {}
            [_, _] if run.contains(['.', ',']) => self.has_amount = true,
            [first, _] | [first, _, _] if groups.iter().all(is_usual) => {
                self.has_increment |= run.contains(['/', '+']) || matches!(first, "30" | "60");
            }
            [first, _, _] if is_date && first.len() <= 2 && run.len() == 8 => self.dates.push(None),
            _ => {}
        }
    }

    /// The pricing terms that the amounts and increments found may affect.
    pub(super) fn concerns(&self) -> impl Iterator<Item = PricingAspect> {
        [self.has_increment.then_some(PricingAspect::Increment), self.has_amount.then_some(PricingAspect::Price)]
            .into_iter()
            .flatten()
    }
}

pub(super) fn is_month(word: &str) -> bool {
    MONTH_NAMES.split(' ').any(|month| month == word)
}
