//! Tells the places under +1 that are named like a country from rows with a wrong prefix.

use crate::spelling::words;
use schema::{Country, Prefix};

/// The postal codes and names of the US states and Canadian provinces.
const STATES_AND_PROVINCES: &str = "\
    AL alabama,AK alaska,AZ arizona,AR arkansas,CA california,CO colorado,CT connecticut,DE delaware,\
    DC district of columbia,FL florida,GA georgia,HI hawaii,ID idaho,IL illinois,IN indiana,IA iowa,KS kansas,\
    KY kentucky,LA louisiana,ME maine,MD maryland,MA massachusetts,MI michigan,MN minnesota,MS mississippi,\
    MO missouri,MT montana,NE nebraska,NV nevada,NH new hampshire,NJ new jersey,NM new mexico,NY new york,\
    NC north carolina,ND north dakota,OH ohio,OK oklahoma,OR oregon,PA pennsylvania,RI rhode island,\
    SC south carolina,SD south dakota,TN tennessee,TX texas,UT utah,VT vermont,VA virginia,WA washington,\
    WV west virginia,WI wisconsin,WY wyoming,AB alberta,BC british columbia,MB manitoba,NB new brunswick,\
    NL newfoundland,NS nova scotia,NT northwest territories,NU nunavut,ON ontario,PE prince edward island,QC quebec,\
    SK saskatchewan,YT yukon";

/// The area codes of the state of Georgia.
const GEORGIA_AREA_CODES: [&str; 10] = ["1229", "1404", "1470", "1478", "1678", "1706", "1762", "1770", "1912", "1943"];

/// The territories that decks may list as the United States.
const US_TERRITORIES: [&str; 5] = ["AS", "GU", "MP", "PR", "VI"];

/// Whether a prefix under +1 suits a destination whose name begins with the country `named`.
pub(super) fn is_place_under(prefix: Prefix, name: &str, named: Country) -> bool {
    // No area code begins with 0 or 1.
    if matches!(prefix.symbols().nth(1), Some(b'0' | b'1')) {
        return false;
    }
    if prefix.len() < 4 {
        return matches!(named.as_str(), "US" | "CA");
    }
    if named.has_number(prefix) {
        return true;
    }
    let owner = Country::of(prefix).map_or("", Country::as_str);
    if named.as_str() == "US" && US_TERRITORIES.contains(&owner) {
        return true;
    }
    if named.as_str() == "GE" && GEORGIA_AREA_CODES.iter().any(|area| Prefix::leading(area).begins(prefix)) {
        return true;
    }
    matches!(owner, "US" | "CA") && ends_with_state(name, named)
}

/// Whether a name is that of a town with its state: `Mexico MO`, `Lebanon, New Hampshire`.
fn ends_with_state(name: &str, named: Country) -> bool {
    let last_word = name.split(|sign: char| !sign.is_alphanumeric()).rfind(|word| !word.is_empty());
    let after_first_word: String = words(name).skip(1).map(|word| [" ", &word].concat()).collect();
    STATES_AND_PROVINCES.split(',').any(|state| {
        let (letters, state_name) = state.split_at(2);
        // `Morocco MA` has the country's own letters, and `GEORGIA, Georgia` repeats its name.
        let has_letters = last_word == Some(letters) && letters != named.as_str();
        let has_name = after_first_word.ends_with(state_name) && !state_name.trim().eq_ignore_ascii_case(named.name());
        has_letters || has_name
    })
}
