//! The columns of a CDR; new ones are only appended. Their comments go into the manual and the OpenAPI document.

/// The type of a column's values. Any value may also be empty, which means unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ColumnKind {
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
    ($($(#[doc = $doc:literal])+ $variant:ident $name:literal $kind:ident,)*) => {
        /// A column of a CDR.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Column {
            $($(#[doc = $doc])+ $variant,)*
        }

        /// The number of columns.
        pub const COLUMN_COUNT: usize = [$($name),*].len();
        /// The names of all columns, in the order of the CSV files.
        pub const COLUMNS: [&str; COLUMN_COUNT] = [$($name),*];

        impl Column {
            /// All columns, in the order of the CSV files.
            pub const ALL: [Self; COLUMN_COUNT] = [$(Self::$variant),*];

            /// The column's description in Markdown, with links relative to `docs/reference/records.md`.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                const COLUMN_DESCRIPTIONS: [&str; COLUMN_COUNT] = [$(concat!($($doc),+)),*];
                COLUMN_DESCRIPTIONS[self as usize].trim_matches([' ', '.'])
            }

            /// The type of the column's values.
            #[must_use]
            pub const fn kind(self) -> ColumnKind {
                match self {
                    $(Self::$variant => ColumnKind::$kind,)*
                }
            }
        }
    };
}

columns! {
    /// Unique key of the row: `call_id` and `attempt`, joined by `-`.
    Id "id" Text,
    /// Tandem's cluster-wide call ID, as used by `tandem calls show`.
    CallId "call_id" Text,
    /// Number of the routing attempt, starting at 1.
    Attempt "attempt" Integer,
    /// `true` in the call's last row; each call has exactly one.
    Final "final" Boolean,
    /// The node that wrote the CDR.
    Node "node" Text,
    /// The site of the node that wrote the CDR.
    Site "site" Text,
    /// The second part of `call_id`: the ownership generation (epoch) of the call's shard when the call was created.
    Epoch "epoch" Integer,
    /// Time when the caller's INVITE arrived. For later attempts, the time when the attempt was sent.
    Started "started" Time,
    /// Time of the first 180 or 183.
    Ringing "ringing" Time,
    /// Time of the 2xx response.
    Answered "answered" Time,
    /// Time of the BYE, CANCEL or final response. For answered calls it is `answered` plus `duration_ms`, so clock
    /// differences do not affect billing.
    Ended "ended" Time,
    /// Time from answer to end in milliseconds, measured with a monotonic clock.
    DurationMs "duration_ms" Integer,
    /// Duration billed to the customer, rounded up to the [billing increments](tables.md#rating). After a [menu or
    /// stream](../routing/menus-and-groups.md#charges-and-limits), only what this leg adds to the call, which may be 0.
    /// Without a rate, the duration rounded up to whole seconds.
    BilledSeconds "billed_seconds" Integer,
    /// The trunk that the call came from. Empty for calls from a SIP user.
    IngressTrunk "ingress_trunk" Text,
    /// The trunk that the call was sent to. Empty for calls to a SIP user, and `announcement:NAME`, `menu:NAME` or
    /// `stream:NAME` for those destinations. `bridge:join` for a [joined call](../media/joining.md).
    EgressTrunk "egress_trunk" Text,
    /// The account of the calling trunk or SIP user.
    IngressAccount "ingress_account" Text,
    /// The account of the called trunk or SIP user.
    EgressAccount "egress_account" Text,
    /// Calling number as received. On the new leg of a transfer, the remaining party's number, or `anonymous` if it is
    /// withheld.
    CallerIn "caller_in" Text,
    /// Called number as received.
    CalledIn "called_in" Text,
    /// Calling number as sent.
    CallerOut "caller_out" Text,
    /// Called number as sent, without a porting prefix.
    CalledOut "called_out" Text,
    /// The [LRN or network code](../routing/numbers.md#routing-numbers), if the called number is ported according to
    /// `[[ported]]`, a lookup or a trusted peer.
    Lrn "lrn" Text,
    /// The route prefix that matched in the routing plan.
    Prefix "prefix" Text,
    /// Per-minute rate charged to the customer, from the `sell_deck` of `payer` at the start of the call.
    SellRate "sell_rate" Decimal,
    /// Amount charged to the customer, with six decimal places.
    SellAmount "sell_amount" Decimal,
    /// Per-minute rate charged by the carrier, from the `buy_deck` of the egress trunk.
    BuyRate "buy_rate" Decimal,
    /// Amount charged by the carrier, in `buy_currency`.
    BuyAmount "buy_amount" Decimal,
    /// Currency of `sell_rate`, `sell_amount` and `profit`.
    Currency "currency" Text,
    /// Post-dial delay (PDD) in milliseconds: from the caller's INVITE to this attempt's first 180 or 183, or to its
    /// answer if it did not ring. Includes the time spent on earlier attempts.
    PddMs "pdd_ms" Integer,
    /// Final SIP status code of the attempt; 200 for an answered call.
    SipCode "sip_code" Integer,
    /// Q.850 release cause; see [Causes](#causes).
    Q850 "q850" Integer,
    /// The side that ended the call: `caller`, `callee` or `switch`. After a transfer, `callee` is the party that this
    /// row called, and `caller` is the party that it was last connected to.
    EndedBy "ended_by" Text,
    /// Why the call ended; see [Reasons](#reasons).
    Reason "reason" Text,
    /// Audio codec as named in SDP, such as `PCMA`, or those of both legs if the call was transcoded, such as
    /// `PCMA/opus`. `t38` if the call ended as a T.38 fax.
    Codec "codec" Text,
    /// Mean opinion score (MOS) estimated with the E-model, for the worse of the two legs. Packets delayed by more than
    /// 200 ms count as lost, because most phones discard them. [Gaps](#audio-faults) lower it by their share of the
    /// call: a tenth gives 3.5, and half 1.4.
    Mos "mos" Decimal,
    /// Jitter in milliseconds, for the worse of the two legs.
    JitterMs "jitter_ms" Decimal,
    /// Packet loss in percent, for the worse of the two legs.
    LossPercent "loss_percent" Decimal,
    /// Number of times that another node took over the call.
    Takeovers "takeovers" Integer,
    /// SIP Call-ID of the caller's leg.
    IngressCallId "ingress_call_id" Text,
    /// SIP Call-ID of the callee's leg.
    EgressCallId "egress_call_id" Text,
    /// Duration billed by the carrier, rounded up to its billing increments.
    BuyBilledSeconds "buy_billed_seconds" Integer,
    /// Currency of `buy_rate` and `buy_amount`.
    BuyCurrency "buy_currency" Text,
    /// Value of one unit of `buy_currency` in `currency` at the start of the call.
    ExchangeRate "exchange_rate" Decimal,
    /// `sell_amount` minus `buy_amount` × `exchange_rate`, rounded to six decimal places. Equals `sell_amount` for
    /// on-net calls between customers.
    Profit "profit" Decimal,
    /// Destination name from the sell rate deck or, failing that, from the buy rate deck. A customer's export has only
    /// the name from the sell rate deck.
    Destination "destination" Text,
    /// The prefix that matched in the sell rate deck.
    SellPrefix "sell_prefix" Text,
    /// The prefix that matched in the buy rate deck.
    BuyPrefix "buy_prefix" Text,
    /// The [STIR/SHAKEN](../routing/stir-shaken.md) attestation, `A`, `B` or `C`: the one that Tandem or a signing
    /// service signed, or else the one that the incoming call claimed.
    Attestation "attestation" Text,
    /// The account that is billed: `ingress_account`, or the account that [forwarded or
    /// redirected](tables.md#forwarded-redirected-and-transferred-calls) the call last.
    Payer "payer" Text,
    /// The [further charges](#several-charges-for-one-call) of a forwarded or inbound call, as a JSON array. Empty for
    /// most calls.
    OtherCharges "other_charges" Json,
    /// Destination name from the sell rate deck only.
    SellDestination "sell_destination" Text,
    /// Destination name from the buy rate deck only.
    BuyDestination "buy_destination" Text,
    /// The number that this attempt called, as +E.164 and without a tech prefix. Empty for extensions, short codes and
    /// service codes.
    CalledE164 "called_e164" Text,
    /// `outbound` to an outside number, `inbound` to a DID, `forwarded` through a DID to an outside number, or
    /// `internal` within one account.
    Direction "direction" Text,
    /// The origin zone, `invalid`, or the jurisdiction by which the call was [rated](tables.md#rate-qualifiers): that
    /// of the sell rate, else of the buy rate, else of another charge. Empty if no rate depended on the caller.
    OriginClass "origin_class" Text,
    /// `caller` if `payer` placed this leg, `forwarder` if it forwarded or redirected another party's call.
    PayerRole "payer_role" Text,
    /// The billing increments of the sell rate as `initial/next`, such as `60/1`.
    SellIncrements "sell_increments" Text,
    /// The billing increments of the buy rate.
    BuyIncrements "buy_increments" Text,
    /// The connection fee of the sell rate.
    SellConnectFee "sell_connect_fee" Decimal,
    /// The connection fee of the buy rate.
    BuyConnectFee "buy_connect_fee" Decimal,
    /// The calling SIP user. Empty for a trunk, and for a leg that a transfer created.
    IngressUser "ingress_user" Text,
    /// The called SIP user. Empty for a trunk.
    EgressUser "egress_user" Text,
    /// The SIP headers that [`record` rules](../partners/rules.md#copy-headers-into-the-cdr) copied, as a JSON object
    /// with lowercase names. Empty if there are none.
    Headers "headers" Json,
    /// The origination identifier of the same signature, for tracebacks.
    Origid "origid" Text,
    /// The result of verifying the incoming call: `TN-Validation-Passed`, `TN-Validation-Failed` or `No-TN-Validation`.
    /// Empty if neither Tandem nor a trusted peer verified it.
    Verstat "verstat" Text,
    /// The URL of the signer's certificate.
    X5u "x5u" Text,
    /// The [lookups](../routing/lookups.md#failures) of the call with their outcomes, such as
    /// `cnam=cached lrn=timeout`.
    Lookups "lookups" Text,
    /// The caller's name, if a lookup provided it.
    CallerName "caller_name" Text,
    /// `call` for an [emergency call](../routing/emergency.md), `test` for a call to a test number, `callback` for a
    /// call that may be its callback; otherwise empty.
    Emergency "emergency" Text,
    /// The address of an emergency caller in one line, or `caller-supplied`.
    EmergencyLocation "emergency_location" Text,
    /// The API path of the call's [recording](../media/recording.md), if it was to be recorded.
    Recording "recording" Text,
    /// The rate deck of the sell rate.
    SellDeck "sell_deck" Text,
    /// The rate deck of the buy rate.
    BuyDeck "buy_deck" Text,
    /// Further [terms of the sell charge](#terms-of-a-charge), as a JSON object. Empty for a plain call.
    SellTerms "sell_terms" Json,
    /// The same for the buy charge.
    BuyTerms "buy_terms" Json,
    /// The IDs of the calls that an attended transfer or a Join has linked directly to this one, separated by spaces.
    /// The final row has all.
    LinkedCalls "linked_calls" Text,
    /// The Identity header that `attestation` and `origid` are from, and those of its diversions, separated by a comma
    /// and a space.
    Identity "identity" Text,
    /// `caller`, `callee` or `both`: the party whose audio had [gaps](#audio-faults).
    SilentSide "silent_side" Text,
    /// The total of those gaps; for `both`, the longer total.
    SilentMs "silent_ms" Integer,
    /// Where bad audio went wrong: `customer`, `carrier`, `tandem`, `unknown` or `unconfirmed`. Otherwise empty.
    AudioFault "audio_fault" Text,
    /// What went wrong and where, in one sentence that names no trunk.
    AudioDiagnosis "audio_diagnosis" Text,
    /// JSON, for a call with a fault or one that Tandem answered itself. `caller` and `callee` each have `packets`,
    /// `lost`, `jitter_ms`, `mos`, `silent_ms` and `digits` (a count). RTCP adds `downstream_loss_percent`,
    /// `downstream_jitter_ms` and `round_trip_ms`, and the media engine the received `dscp`.
    AudioLegs "audio_legs" Json,
    /// The DID that was called.
    Did "did" Text,
    /// The account of that DID.
    DidAccount "did_account" Text,
    /// In rows with `did`, the caller ID that its account may see, or `anonymous`.
    CallerShown "caller_shown" Text,
    /// Only in a [correction](#corrections), which is not a call: the `id` of the row that it corrects.
    Corrects "corrects" Text,
    /// In a correction, the true duration of that row's leg in milliseconds.
    CorrectedDurationMs "corrected_duration_ms" Integer,
    /// The IP address and port from which the INVITE came. Empty for the leg of a transfer.
    IngressAddress "ingress_address" Text,
    /// The IP address and port of the gateway or phone to which the attempt was last sent.
    EgressAddress "egress_address" Text,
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
