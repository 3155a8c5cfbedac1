//! Prints JSON rows as CSV in which no cell is a spreadsheet formula.

use cdr_log::csv_cell;
use serde_json::Value;
use std::io::Write;

/// Prints a header and the rows' fields, ignoring a closed pipe.
pub(super) fn print(columns: &[impl AsRef<str>], rows: &[impl serde::Serialize]) -> anyhow::Result<()> {
    match write(std::io::stdout().lock(), columns, &Vec::from_iter(rows.iter().map(|row| serde_json::json!(row)))) {
        Err(error) if !matches!(error.kind(), csv::ErrorKind::Io(io) if io.kind() == std::io::ErrorKind::BrokenPipe) => {
            Err(anyhow::Error::new(error).context("failed to write the CSV"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn write(to: impl Write, columns: &[impl AsRef<str>], rows: &[Value]) -> csv::Result<()> {
    let mut writer = csv::Writer::from_writer(to);
    writer.write_record(columns.iter().map(AsRef::as_ref))?;
    for row in rows {
        writer.write_record(columns.iter().map(|column| match row.get(column.as_ref()) {
            None => String::new(),
            Some(value) => value.as_str().map_or_else(|| value.to_string(), |text| csv_cell(text).into_owned()),
        }))?;
    }
    Ok(writer.flush()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreadsheet_formulas_are_escaped() {
        let (mut csv, row) = (Vec::new(), serde_json::json!({ "name": "=1+1,2", "profit": "-0.5", "asr": 66.7 }));
        write(&mut csv, &["name", "profit", "mos", "asr"], &[row]).unwrap();
        assert_eq!(String::from_utf8(csv).unwrap(), "name,profit,mos,asr\n\"%3D1+1,2\",-0.5,,66.7\n");
    }
}
