//! The API's JSON types, shared by the server and the command-line client.
//!
//! Times are RFC 3339 in UTC with milliseconds. An absent field is unknown or does not apply. The OpenAPI document is
//! derived from these types, so a doc comment here is also the description that API users read.

mod accounts;
mod actors;
mod backups;
mod bans;
mod billing;
mod call_control;
mod cdr;
mod cluster;
mod code;
mod decks;
mod doctor;
mod enrolment;
mod events;
mod fraud;
mod history;
mod imports;
mod ladder;
mod ledger;
mod live;
mod logins;
mod mail;
mod messaging;
mod migration;
mod numbers;
mod operations;
pub mod pcap;
mod principal;
mod problem;
mod provisioning;
mod queues;
mod reconciliation;
mod recordings;
mod rejections;
mod reports;
mod resolution;
mod route_health;
mod rows;
mod tables;
mod test_call;
mod time;
mod tokens;
mod voicemail;
mod wire;

pub use self::billing::{
    AmendedInvoice, CancelInvoice, Charged, ClosePeriod, ClosedAccount, ClosedPeriod, CreditInvoice, CustomerRevenue,
    Invoices, Margin, MarginTotal, Rerate, Rerated, ReratedAccount,
};
pub use self::tables::{
    Applied, Apply, Attempt, Candidate, Charge, File, History, ProfileCatalogue, ProfileEntry, Revision,
    RevisionDetail, Rollback, Route, RouteQuery,
};
pub use accounts::{Account, Accounts, Paid, Pay, Payment, Payments, VendorBalance};
pub use actors::{Actor, Actors};
pub use backups::{Backup, BackupAction, BackupJob, BackupJobs, Backups, NewBackupJob, NextInvoices, ResumeInvoices};
pub use bans::{Ban, Bans};
pub use call_control::{CallAction, CallActionKind, CallActionState, CallActions, CallParty, NewCall, NewCallAction};
pub use cluster::{Cluster, DataCount, Drain, Member, Rescue, ScrapeTarget, SipAddress, SipAddresses, StorageWarning};
pub use code::Code;
pub use decks::{
    CompareQuery, ComparedDeck, DeckComparison, DeriveDeck, DerivedDeck, ExportQuery, ExportedDeck, ExportedRate,
    NoticeQuery, RateChange, RateNotice, RateQualifiers, RateTerms, SheetFormat,
};
pub use doctor::{DiagnosticBundle, Finding, Findings, Severity};
pub use enrolment::{CreatedJoinToken, Enrolment, EnrolmentRequest, NewJoinToken};
pub use events::{Deliveries, Delivery, DeliveryFilter, EventFilter};
pub use fraud::{Incident, IncidentAction, IncidentChange, IncidentFilter, Incidents};
pub use history::{CdrErasure, CdrPage, CdrSearch, CdrsErased, SinkReplay, SinkReplayed};
pub use imports::{
    ImportColumn, ImportOption, ImportPreview, ImportQuestion, ImportState, Imported, Imports, ProposedMapping,
    add_import_answer,
};
pub use ladder::{CallQuery, MediaSide, Move, TraceStep};
pub use ledger::{BundleUsage, LedgerEntries, LedgerEntry};
pub use live::{
    Call, CallFilter, Calls, Cdr, CdrFilter, Cdrs, Gateway, GatewaySite, Listing, Missing, Node, Nodes, Number,
    Numbers, Registration, RegistrationTrace, Registrations, Share, Traffic, Trunk, Trunks,
};
pub use resolution::{
    ReplacedBalance, ReplacedCallCharges, ReplacedHistory, ReplacedInvoice, ReplacedPayment, ReplacedRevision,
    Resolution, ResolveRequest,
};

pub use logins::{Invitation, Login, LoginPolicy, Logins, NewLogin};
pub use mail::{Mail, MailCancel, MailFilter, MailInvoice, MailNotice, MailRetry, MailTest, Mails};
pub use messaging::{AccountPresence, NewTextMessage, TextMessage, TextMessages, UserPresence};
pub use migration::{MigrationCheck, MigrationDifference, MigrationFinding, MigrationQuery};
pub use numbers::{NumberAction, NumberChange, NumberMatch, NumberSearch, NumberStock};
pub use operations::{
    AddressDecision, CustomerAddress, CustomerAddresses, Disabling, Diversion, Hangup, HungUp, Intervention, Operation,
    Suspension,
};
pub use principal::{Author, Principal, Role, Scope, UNNAMED_TOKEN_PREFIX};
pub use problem::Problem;
pub use provisioning::{Resynced, SetupLink, SetupLinks, SetupQuery};
pub use queues::{
    Participant, ParticipantChange, QueueAgent, QueueCaller, QueueStatistics, QueueStatus, QueueWaits, RoomStatus,
};
pub use reconciliation::{ReconcileQuery, Reconciliation, ReconciliationDifference, ReconciliationFinding};
pub use recordings::{Recording, RecordingChange, RecordingGap};
pub use rejections::{RejectedSource, Rejections};
pub use reports::{Report, ReportQuery, ReportRow};
pub use route_health::{
    FalseAnswer, FalseAnswerDestination, FalseAnswers, FalseAnswersQuery, RouteHealth, RouteHealthList,
    RouteHealthQuery,
};
pub use rows::{Changed, ChangedRow, Changes, Entries, MAX_ROW_CHANGES_PER_REQUEST, RowAction, RowChange};
pub use test_call::{EchoTest, EchoTests, GatewayTest, TestCheck, TestVerdict};
pub use test_call::{IncomingAudio, OutgoingAudio, TestAudio, TestCall, TestCallReport};
pub use time::{now, parse_future, parse_time, show_time, span_ms};
pub use tokens::{CreatedToken, NewToken, Token, Tokens};
pub use voicemail::{Mailbox, VoiceMessage, VoiceMessageChange};

/// The most rows in a listing.
pub const MAX_LISTING_ROWS: usize = 10_000;

/// The default number of rows in a listing.
pub const DEFAULT_LISTING_ROWS: usize = 1000;

/// The User-Agent of the command-line client, for which errors advise options instead of parameters.
pub const CLI_USER_AGENT: &str = "tandem-cli";
