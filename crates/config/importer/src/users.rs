//! Import of SIP users: one per row, with the keys of `[[user]]` as columns.

use super::cells::{AlreadyReportedError, RecordCells};
use super::columns::{ColumnLayout, FieldSpec};
use super::file_errors::FileErrors;
use super::keyed::RowsByKey;
use super::list::{ChangeSummary, ImportList, InterpretationReport, SampleRow, optional, spread};
use super::phones::PhoneParser;
use super::sheet::{ImportFormat, SheetReader, reader, reject_switches};
use super::values::{CellResult, name, problem, whole};
use primitives::secret::{DigestAlgorithm, Ha1};
use schema::DEFAULT_REALM;
use schema::change::Change;
use schema::country::Country;
use schema::error::{Error, SourceLine};
use schema::resource::ChangeKeeper;
use schema::row::Row;
use schema::tables::Tables;
use schema::{Extension, Name, Srtp, User, check_words, is_domain_user, split_user};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

reader! {
    /// Reads a file of SIP users.
    Users of UserFileFormat => UserList
}

/// Options for a SIP user import.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UserImportOptions {
    /// Whether the file replaces the whole table.
    pub replace: bool,
    /// The account for rows without one.
    pub account: Option<Name>,
    /// The country for caller IDs without a country code.
    pub country: Option<Country>,
}

impl Users {
    /// Creates a reader for a file of SIP users. `file` is the path shown in error messages.
    #[must_use]
    pub fn new(file: &Path, options: UserImportOptions) -> Self {
        let UserImportOptions { replace, account, country } = options;
        let (users, written, silent, report) =
            (RowsByKey::new(replace), BTreeMap::new(), Vec::new(), InterpretationReport::default());
        let list = UserList { users, file: file.into(), written, silent, report };
        Self { sheet: SheetReader::new(file, UserFileFormat { list, phones: PhoneParser::of(country), account }) }
    }
}

/// How a user appears in the file.
#[derive(Clone, Copy, Debug)]
struct UserSourceLine {
    line: u32,
    /// Whether the row has a password. If not, the user keeps its existing password.
    has_secret: bool,
}

/// Imported SIP users, unique by name.
#[derive(Debug)]
pub struct UserList {
    users: RowsByKey<User>,
    file: Arc<Path>,
    written: BTreeMap<Name, UserSourceLine>,
    /// Columns that the file does not have.
    silent: Vec<usize>,
    report: InterpretationReport,
}

impl ImportList for UserList {
    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.users.rows()
    }

    fn report(&self) -> &InterpretationReport {
        &self.report
    }

    fn samples(&self) -> Vec<SampleRow> {
        let sample = |user: &Arc<User>| {
            vec![
                ("name", user.name.to_string()),
                ("account", optional(user.account.as_ref())),
                ("extension", optional(user.extension.as_ref().map(Extension::as_str))),
                ("caller", optional(user.caller)),
            ]
        };
        spread(self.users.rows.values(), self.users.rows.len()).map(sample).collect()
    }

    /// Checks that every new user has a password.
    fn check(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        let is_new =
            |(name, written): &(&Name, &UserSourceLine)| !written.has_secret && !tables.users().contains_key(*name);
        let describe = |(name, written): (&Name, &UserSourceLine)| Error::Written {
            place: SourceLine { file: self.file.clone(), line: written.line },
            what: format!("{name} is new and has no password"),
            hint: "add one in a `password` column".into(),
        };
        let wrong: Vec<Error> = self.written.iter().filter(is_new).take(100).map(describe).collect();
        if wrong.is_empty() { Ok(()) } else { Err(wrong) }
    }

    fn keep_changes(&mut self, tables: &Tables, keeper: &mut ChangeKeeper<'_>) -> Result<(), Error> {
        self.users.keep_changes(tables, keeper)
    }

    fn complete(&mut self, tables: &Tables) {
        for (name, user) in &mut self.users.rows {
            let Some(was) = tables.users().get(name) else { continue };
            let user = Arc::make_mut(user);
            if self.written.get(name).is_some_and(|written| !written.has_secret) {
                user.ha1.clone_from(&was.ha1);
                user.realm.clone_from(&was.realm);
            }
            if user.ha1 == was.ha1 {
                user.devices.clone_from(&was.devices);
            }
            user.external_id.clone_from(&was.external_id);
            // Settings that have no column are kept.
            user.digest = was.digest;
            user.numbering.clone_from(&was.numbering);
            user.srtp = was.srtp;
            user.countries.clone_from(&was.countries);
            user.max_rate = was.max_rate;
            user.line_channels = was.line_channels;
            user.forwarding.clone_from(&was.forwarding);
            user.media.clone_from(&was.media);
            user.location.clone_from(&was.location);
            user.recording.clone_from(&was.recording);
            user.voicemail.clone_from(&was.voicemail);
            for column in &self.silent {
                match *column {
                    USER_ACCOUNT_FIELD => user.account.clone_from(&was.account),
                    USER_CALLER_ID_FIELD => user.caller = was.caller,
                    USER_PLAN_FIELD => user.plan.clone_from(&was.plan),
                    USER_EXTENSION_FIELD => user.extension.clone_from(&was.extension),
                    USER_CHANNELS_FIELD => user.channels = was.channels,
                    _ => {}
                }
            }
        }
    }

    fn summary(&self, tables: &Tables) -> ChangeSummary {
        let mut summary = ChangeSummary { rows: self.users.rows.len(), ..ChangeSummary::default() };
        self.users.count(tables, &mut summary);
        summary
    }

    fn put_into(&self, tables: &mut Tables) {
        self.users.put_into(tables);
    }

    fn fits(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        self.change(tables).map(drop)
    }

    fn change(&self, tables: &Tables) -> Result<Change, Vec<Error>> {
        self.users.change(tables, Some(&self.file), |name| self.written.get(name).map(|written| written.line))
    }
}

#[derive(Debug)]
struct UserFileFormat {
    list: UserList,
    phones: PhoneParser,
    account: Option<Name>,
}

const USER_NAME_FIELD: usize = 0;
const USER_PASSWORD_FIELD: usize = 1;
const USER_ACCOUNT_FIELD: usize = 2;
const USER_CALLER_ID_FIELD: usize = 3;
const USER_PLAN_FIELD: usize = 4;
const USER_EXTENSION_FIELD: usize = 5;
const USER_CHANNELS_FIELD: usize = 6;

/// Fields that keep their values if the file has no column for them.
const PRESERVED_USER_FIELDS: [usize; 5] =
    [USER_ACCOUNT_FIELD, USER_CALLER_ID_FIELD, USER_PLAN_FIELD, USER_EXTENSION_FIELD, USER_CHANNELS_FIELD];

impl ImportFormat for UserFileFormat {
    const COLUMNS: &'static [FieldSpec] = &[
        FieldSpec::needed(
            "name",
            &["user", "username", "login", "sipuser", "authuser", "benutzer", "benutzername", "utilisateur", "usuario"],
        ),
        FieldSpec::optional(
            "password",
            &["secret", "sippassword", "pass", "passwort", "kennwort", "motdepasse", "contrasena"],
        ),
        FieldSpec::optional("account", &["customer", "client", "konto", "kunde", "compte", "cuenta"]),
        FieldSpec::optional(
            "caller",
            &["callerid", "callernumber", "clid", "number", "phonenumber", "did", "ddi", "rufnummer"],
        ),
        FieldSpec::optional("plan", &[]),
        FieldSpec::optional("extension", &["ext", "shortnumber", "durchwahl", "nebenstelle"]),
        FieldSpec::optional("channels", &["maxcalls"]),
    ];

    const MAX_ROWS: usize = 1_000_000;

    const HAS_DIGITS: bool = false;

    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        reject_switches(layout, errors);
        self.list.silent = layout.lacks(&PRESERVED_USER_FIELDS);
        self.list.silent.retain(|column| *column != USER_ACCOUNT_FIELD || self.account.is_none());
    }

    fn stands_in(&mut self, file: &Arc<Path>) {
        self.list.file = file.clone();
    }

    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        let Ok((user, has_secret)) = self.read(cells, errors) else { return };
        if let Some(first) = self.list.written.get(&user.name) {
            return cells.twice(USER_NAME_FIELD, errors, &user.name, first.line);
        }
        self.list.written.insert(user.name.clone(), UserSourceLine { line: cells.line(), has_secret });
        self.list.users.rows.insert(user.name.clone(), user.into());
    }

    fn rows(&self) -> usize {
        self.list.written.len()
    }

    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors) {
        self.phones.finish(errors);
        self.list.report = report;
    }
}

impl UserFileFormat {
    fn into_list(self) -> UserList {
        self.list
    }

    /// Returns the user and whether the row has a password.
    fn read(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) -> Result<(User, bool), AlreadyReportedError> {
        let user =
            cells.need(USER_NAME_FIELD, errors, |text| if is_domain_user(text) { Ok(text.into()) } else { name(text) });
        let password = cells.get(USER_PASSWORD_FIELD, errors, password);
        let account =
            cells.get(USER_ACCOUNT_FIELD, errors, name).map(|account| account.or_else(|| self.account.clone()));
        let caller = cells.get(USER_CALLER_ID_FIELD, errors, |text| self.phones.read(text, cells.line()));
        let plan = cells.get(USER_PLAN_FIELD, errors, name);
        let extension = cells.get(USER_EXTENSION_FIELD, errors, extension);
        let channels = cells.get(USER_CHANNELS_FIELD, errors, channels);
        let (user, password) = (user?, password?);
        let (login, domain) = split_user(&user);
        let ha1 = Ha1::of_password(login, domain.unwrap_or(DEFAULT_REALM), password.as_deref().unwrap_or_default());
        let user = User {
            voicemail: None,
            location: None,
            recording: None,
            external_id: None,
            realm: domain.map(Name::from),
            name: user,
            account: account?,
            ha1,
            digest: DigestAlgorithm::default(),
            caller: caller?,
            plan: plan?,
            channels: channels?.unwrap_or(User::DEFAULT_CHANNELS),
            srtp: Srtp::default(),
            extension: extension?,
            numbering: None,
            countries: Vec::new(),
            max_rate: None,
            forwarding: None,
            media: None,
            devices: Vec::new(),
            line_channels: None,
            writers: None,
        };
        Ok((user, password.is_some()))
    }
}

/// Parses a password. Error messages never include it.
fn password(text: &str) -> CellResult<String> {
    match check_words(text) {
        // Some systems store `é` as two code points while phones send one, so authentication would always fail.
        Ok(()) if text.contains(|sign: char| matches!(sign, '\u{300}'..='\u{36f}')) => problem(
            "the password has combining accents, which phones send differently",
            "retype those letters, or use others",
        ),
        Ok(()) if !text.contains('\u{fffd}') => Ok(text.into()),
        Ok(()) => problem("the cell is not valid UTF-8", "save the file as UTF-8"),
        Err((what, hint)) => problem(what, hint),
    }
}

/// Parses an extension. A SIP user has a single one, never a range.
fn extension(text: &str) -> CellResult<Extension> {
    match whole(text).parse::<Extension>() {
        Ok(extension) if !extension.as_str().contains('x') => Ok(extension),
        Ok(_) | Err(_) => problem(format!("{text:?} is not a valid extension"), "write 2 to 8 digits, for example 101"),
    }
}

fn channels(text: &str) -> CellResult<u32> {
    whole(text).parse().or_else(|_| {
        problem(
            format!("{text:?} is not a valid number of channels"),
            "write the limit on concurrent calls, or 0 for none",
        )
    })
}
