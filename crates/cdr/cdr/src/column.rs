//! The columns of a CDR. `docs/reference/records.md` describes each; new ones are only appended.

/// The type of a column's values. Any value may also be empty, which means unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Free text, escaped as in the CSV files.
    Text,
    /// A non-negative integer.
    Integer,
    /// A decimal number, possibly negative.
    Decimal,
    /// RFC 3339 in UTC with milliseconds.
    Time,
    /// `true` or `false`.
    Boolean,
    /// A JSON document.
    Json,
}

macro_rules! columns {
    ($($variant:ident $name:literal $kind:ident,)*) => {
        /// A column of a CDR.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Column {
            $(#[doc = concat!("The column `", $name, "`.")] $variant,)*
        }

        /// The number of columns.
        pub const COUNT: usize = [$($name),*].len();
        /// The names of all columns, in the order of the CSV files.
        pub const COLUMNS: [&str; COUNT] = [$($name),*];

        impl Column {
            /// All columns, in the order of the CSV files.
            pub const ALL: [Self; COUNT] = [$(Self::$variant),*];

            /// The type of the column's values.
            #[must_use]
            pub const fn kind(self) -> Kind {
                match self {
                    $(Self::$variant => Kind::$kind,)*
                }
            }
        }
    };
}

columns! {
    Id "id" Text,
    CallId "call_id" Text,
    Attempt "attempt" Integer,
    Final "final" Boolean,
    Node "node" Text,
    Site "site" Text,
    Epoch "epoch" Integer,
    Started "started" Time,
    Ringing "ringing" Time,
    Answered "answered" Time,
    Ended "ended" Time,
    DurationMs "duration_ms" Integer,
    BilledSeconds "billed_seconds" Integer,
    IngressTrunk "ingress_trunk" Text,
    EgressTrunk "egress_trunk" Text,
    IngressAccount "ingress_account" Text,
    EgressAccount "egress_account" Text,
    CallerIn "caller_in" Text,
    CalledIn "called_in" Text,
    CallerOut "caller_out" Text,
    CalledOut "called_out" Text,
    Lrn "lrn" Text,
    Prefix "prefix" Text,
    SellRate "sell_rate" Decimal,
    SellAmount "sell_amount" Decimal,
    BuyRate "buy_rate" Decimal,
    BuyAmount "buy_amount" Decimal,
    Currency "currency" Text,
    PddMs "pdd_ms" Integer,
    SipCode "sip_code" Integer,
    Q850 "q850" Integer,
    EndedBy "ended_by" Text,
    Reason "reason" Text,
    Codec "codec" Text,
    Mos "mos" Decimal,
    JitterMs "jitter_ms" Decimal,
    LossPercent "loss_percent" Decimal,
    Takeovers "takeovers" Integer,
    IngressCallId "ingress_call_id" Text,
    EgressCallId "egress_call_id" Text,
    BuyBilledSeconds "buy_billed_seconds" Integer,
    BuyCurrency "buy_currency" Text,
    ExchangeRate "exchange_rate" Decimal,
    Profit "profit" Decimal,
    Destination "destination" Text,
    SellPrefix "sell_prefix" Text,
    BuyPrefix "buy_prefix" Text,
    Attestation "attestation" Text,
    Payer "payer" Text,
    OtherCharges "other_charges" Json,
    SellDestination "sell_destination" Text,
    BuyDestination "buy_destination" Text,
    CalledE164 "called_e164" Text,
    Direction "direction" Text,
    OriginClass "origin_class" Text,
    PayerRole "payer_role" Text,
    SellIncrements "sell_increments" Text,
    BuyIncrements "buy_increments" Text,
    SellConnectFee "sell_connect_fee" Decimal,
    BuyConnectFee "buy_connect_fee" Decimal,
    IngressUser "ingress_user" Text,
    EgressUser "egress_user" Text,
    Headers "headers" Json,
    Origid "origid" Text,
    Verstat "verstat" Text,
    X5u "x5u" Text,
    Lookups "lookups" Text,
    CallerName "caller_name" Text,
    Emergency "emergency" Text,
    EmergencyLocation "emergency_location" Text,
    Recording "recording" Text,
    SellDeck "sell_deck" Text,
    BuyDeck "buy_deck" Text,
    SellTerms "sell_terms" Json,
    BuyTerms "buy_terms" Json,
    LinkedCalls "linked_calls" Text,
    Identity "identity" Text,
    SilentSide "silent_side" Text,
    SilentMs "silent_ms" Integer,
    AudioFault "audio_fault" Text,
    AudioDiagnosis "audio_diagnosis" Text,
    AudioLegs "audio_legs" Json,
    Did "did" Text,
    DidAccount "did_account" Text,
    CallerShown "caller_shown" Text,
}

impl Column {
    /// The name in CSV headers, JSON and SQL.
    #[must_use]
    pub const fn name(self) -> &'static str {
        COLUMNS[self as usize]
    }

    /// The column with this [`Column::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|column| column.name() == name)
    }
}
