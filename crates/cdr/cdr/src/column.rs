//! The columns of a CDR; new ones are only appended. Their comments go into the manual and the OpenAPI document.
//!
//! The crate `cdr-log` writes each column's value, in a `match` that does not compile without it.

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

/// Who sees a column in the export of their own calls. The provider sees every column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ColumnAudience {
    /// Only the provider.
    Provider,
    /// The account that pays for the call.
    Customer,
    /// The carrier that was sent the call.
    Carrier,
    /// Both of those.
    CustomerAndCarrier,
    /// Every party, even one that pays nothing. The column reveals nothing about the others.
    AnyParty,
}

/// The part of a call that a column describes. An export empties the parts that belong to another account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ColumnTopic {
    /// It is never emptied for that reason.
    General,
    /// Where the call came from. For a forwarded call that is another party, whose number may be withheld.
    Ingress,
    /// What the payer is charged.
    SellPrice,
    /// What the carrier charges.
    BuyPrice,
    /// It reveals both prices.
    Margin,
}

/// The personal data in a column, which decides what masking and erasure do to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ColumnPrivacy {
    /// None. The value is kept.
    Impersonal,
    /// A number that identifies the caller. It is masked or replaced.
    CallerNumber,
    /// A number that identifies the called party. It is masked or replaced.
    CalledNumber,
    /// An LRN. It is hidden with the called party, but identifies none of the subscribers who share it.
    RoutingNumber,
    /// A name or address of the caller. It is emptied with the caller's number.
    CallerDetail,
    /// The same for the called party.
    CalledDetail,
    /// Text that may contain either party's number, name or address. It is emptied with either number.
    EitherParty,
    /// The terms of one charge, whose rated numbers are hidden.
    ChargeTerms,
    /// A list of charges, whose numbers are hidden.
    ChargeList,
}

/// Where a correction gets a column's value from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ColumnCorrection {
    /// The row that it corrects.
    Copied,
    /// Nowhere, because a value would make the correction count as an attempt or a call.
    Emptied,
    /// The observation that has the true end of the leg.
    Observed,
    /// [`merge`](crate::merge) computes it, such as the difference between two amounts.
    Computed,
}

macro_rules! columns {
    ($(
        $(#[doc = $doc:literal])+
        $variant:ident $name:literal: $kind:ident, $audience:ident, $topic:ident, $privacy:ident, $correction:ident;
    )*) => {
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

            /// Who sees the column in an export.
            #[must_use]
            pub const fn audience(self) -> ColumnAudience {
                match self {
                    $(Self::$variant => ColumnAudience::$audience,)*
                }
            }

            /// The part of a call that the column describes.
            #[must_use]
            pub const fn topic(self) -> ColumnTopic {
                match self {
                    $(Self::$variant => ColumnTopic::$topic,)*
                }
            }

            /// What masking and erasure do to the column.
            #[must_use]
            pub const fn privacy(self) -> ColumnPrivacy {
                match self {
                    $(Self::$variant => ColumnPrivacy::$privacy,)*
                }
            }

            /// What a correction has in the column.
            #[must_use]
            pub const fn correction(self) -> ColumnCorrection {
                match self {
                    $(Self::$variant => ColumnCorrection::$correction,)*
                }
            }

            /// The column with this [`Column::name`].
            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

columns! {
    /// Unique key of the row: `call_id` and `attempt`, joined by `-`.
    Id "id": Text, AnyParty, General, Impersonal, Computed;
    /// Tandem's cluster-wide call ID, as used by `tandem calls show`.
    CallId "call_id": Text, AnyParty, General, Impersonal, Copied;
    /// Number of the routing attempt, starting at 1.
    Attempt "attempt": Integer, Provider, General, Impersonal, Computed;
    /// `true` in the call's last row; each call has exactly one.
    Final "final": Boolean, Provider, General, Impersonal, Computed;
    /// The node that wrote the CDR.
    Node "node": Text, Provider, General, Impersonal, Observed;
    /// The site of the node that wrote the CDR.
    Site "site": Text, Provider, General, Impersonal, Observed;
    /// The second part of `call_id`: the ownership generation (epoch) of the call's shard when the call was created.
    Epoch "epoch": Integer, Provider, General, Impersonal, Copied;
    /// Time when the caller's INVITE arrived. For later attempts, the time when the attempt was sent.
    Started "started": Time, AnyParty, General, Impersonal, Copied;
    /// Time of the first 180 or 183.
    Ringing "ringing": Time, AnyParty, General, Impersonal, Emptied;
    /// Time of the 2xx response.
    Answered "answered": Time, AnyParty, General, Impersonal, Emptied;
    /// Time of the BYE, CANCEL or final response. For answered calls it is `answered` plus `duration_ms`, so clock
    /// differences do not affect billing.
    Ended "ended": Time, AnyParty, General, Impersonal, Observed;
    /// Time from answer to end in milliseconds, measured with a monotonic clock.
    DurationMs "duration_ms": Integer, AnyParty, General, Impersonal, Computed;
    /// Duration billed to the customer, rounded up to the [billing increments](tables.md#rating). After a [menu or
    /// stream](../routing/menus-and-groups.md#charges-and-limits), only what this leg adds to the call, which may be 0.
    /// Without a rate, the duration rounded up to whole seconds.
    BilledSeconds "billed_seconds": Integer, Customer, General, Impersonal, Computed;
    /// The trunk that the call came from. Empty for calls from a SIP user.
    IngressTrunk "ingress_trunk": Text, Customer, Ingress, Impersonal, Copied;
    /// The trunk that the call was sent to. Empty for calls to a SIP user, and `announcement:NAME`, `menu:NAME` or
    /// `stream:NAME` for those destinations. `bridge:join` for a [joined call](../media/joining.md).
    EgressTrunk "egress_trunk": Text, Carrier, General, Impersonal, Copied;
    /// The account of the calling trunk or SIP user.
    IngressAccount "ingress_account": Text, Customer, Ingress, Impersonal, Copied;
    /// The account of the called trunk or SIP user.
    EgressAccount "egress_account": Text, Provider, General, Impersonal, Copied;
    /// Calling number as received. On the new leg of a transfer, the remaining party's number, or `anonymous` if it is
    /// withheld.
    CallerIn "caller_in": Text, Customer, Ingress, CallerNumber, Copied;
    /// Called number as received.
    CalledIn "called_in": Text, Customer, General, CalledNumber, Copied;
    /// Calling number as sent.
    CallerOut "caller_out": Text, Carrier, General, CallerNumber, Copied;
    /// Called number as sent, without a porting prefix.
    CalledOut "called_out": Text, CustomerAndCarrier, General, CalledNumber, Copied;
    /// The [LRN or network code](../routing/numbers.md#routing-numbers), if the called number is ported according to
    /// `[[ported]]`, a lookup or a trusted peer.
    Lrn "lrn": Text, Provider, General, RoutingNumber, Copied;
    /// The route prefix that matched in the routing plan.
    Prefix "prefix": Text, Provider, General, Impersonal, Copied;
    /// Per-minute rate charged to the customer, from the `sell_deck` of `payer` at the start of the call.
    SellRate "sell_rate": Decimal, Customer, SellPrice, Impersonal, Copied;
    /// Amount charged to the customer, with six decimal places.
    SellAmount "sell_amount": Decimal, Customer, SellPrice, Impersonal, Computed;
    /// Per-minute rate charged by the carrier, from the `buy_deck` of the egress trunk.
    BuyRate "buy_rate": Decimal, Carrier, BuyPrice, Impersonal, Copied;
    /// Amount charged by the carrier, in `buy_currency`.
    BuyAmount "buy_amount": Decimal, Carrier, BuyPrice, Impersonal, Computed;
    /// Currency of `sell_rate`, `sell_amount` and `profit`.
    Currency "currency": Text, Customer, SellPrice, Impersonal, Copied;
    /// Post-dial delay (PDD) in milliseconds: from the caller's INVITE to this attempt's first 180 or 183, or to its
    /// answer if it did not ring. Includes the time spent on earlier attempts.
    PddMs "pdd_ms": Integer, Provider, General, Impersonal, Emptied;
    /// Final SIP status code of the attempt; 200 for an answered call.
    SipCode "sip_code": Integer, AnyParty, General, Impersonal, Emptied;
    /// Q.850 release cause; see [Causes](#causes).
    Q850 "q850": Integer, AnyParty, General, Impersonal, Emptied;
    /// The side that ended the call: `caller`, `callee` or `switch`. After a transfer, `callee` is the party that this
    /// row called, and `caller` is the party that it was last connected to.
    EndedBy "ended_by": Text, AnyParty, General, Impersonal, Observed;
    /// Why the call ended; see [Reasons](#reasons).
    Reason "reason": Text, Provider, General, Impersonal, Observed;
    /// Audio codec as named in SDP, such as `PCMA`, or those of both legs if the call was transcoded, such as
    /// `PCMA/opus`. `t38` if the call ended as a T.38 fax.
    Codec "codec": Text, Provider, General, Impersonal, Copied;
    /// Mean opinion score (MOS) estimated with the E-model, for the worse of the two legs. Packets delayed by more than
    /// 200 ms count as lost, because most phones discard them. [Gaps](#audio-faults) lower it by their share of the
    /// call: a tenth gives 3.5, and half 1.4.
    Mos "mos": Decimal, Provider, General, Impersonal, Emptied;
    /// Jitter in milliseconds, for the worse of the two legs.
    JitterMs "jitter_ms": Decimal, Provider, General, Impersonal, Emptied;
    /// Packet loss in percent, for the worse of the two legs.
    LossPercent "loss_percent": Decimal, Provider, General, Impersonal, Emptied;
    /// Number of times that another node took over the call.
    Takeovers "takeovers": Integer, Provider, General, Impersonal, Observed;
    /// SIP Call-ID of the caller's leg.
    IngressCallId "ingress_call_id": Text, Customer, Ingress, EitherParty, Copied;
    /// SIP Call-ID of the callee's leg.
    EgressCallId "egress_call_id": Text, Carrier, General, EitherParty, Copied;
    /// Duration billed by the carrier, rounded up to its billing increments.
    BuyBilledSeconds "buy_billed_seconds": Integer, Carrier, BuyPrice, Impersonal, Computed;
    /// Currency of `buy_rate` and `buy_amount`.
    BuyCurrency "buy_currency": Text, Carrier, BuyPrice, Impersonal, Copied;
    /// Value of one unit of `buy_currency` in `currency` at the start of the call.
    ExchangeRate "exchange_rate": Decimal, Provider, Margin, Impersonal, Copied;
    /// `sell_amount` minus `buy_amount` × `exchange_rate`, rounded to six decimal places. Equals `sell_amount` for
    /// on-net calls between customers.
    Profit "profit": Decimal, Provider, Margin, Impersonal, Computed;
    /// Destination name from the sell rate deck or, failing that, from the buy rate deck. A customer's export has only
    /// the name from the sell rate deck.
    Destination "destination": Text, Customer, General, Impersonal, Copied;
    /// The prefix that matched in the sell rate deck.
    SellPrefix "sell_prefix": Text, Customer, SellPrice, Impersonal, Copied;
    /// The prefix that matched in the buy rate deck.
    BuyPrefix "buy_prefix": Text, Carrier, BuyPrice, Impersonal, Copied;
    /// The [STIR/SHAKEN](../routing/stir-shaken.md) attestation, `A`, `B` or `C`: the one that Tandem or a signing
    /// service signed, or else the one that the incoming call claimed.
    Attestation "attestation": Text, Provider, General, Impersonal, Copied;
    /// The account that is billed: `ingress_account`, or the account that [forwarded or
    /// redirected](tables.md#forwarded-redirected-and-transferred-calls) the call last.
    Payer "payer": Text, Customer, General, Impersonal, Copied;
    /// The [further charges](#several-charges-for-one-call) of a forwarded or inbound call, as a JSON array. Empty for
    /// most calls.
    OtherCharges "other_charges": Json, Customer, General, ChargeList, Computed;
    /// Destination name from the sell rate deck only.
    SellDestination "sell_destination": Text, Provider, SellPrice, Impersonal, Copied;
    /// Destination name from the buy rate deck only.
    BuyDestination "buy_destination": Text, Carrier, BuyPrice, Impersonal, Copied;
    /// The number that this attempt called, as +E.164 and without a tech prefix. Empty for extensions, short codes and
    /// service codes.
    CalledE164 "called_e164": Text, Carrier, General, CalledNumber, Copied;
    /// `outbound` to an outside number, `inbound` to a DID, `forwarded` through a DID to an outside number, or
    /// `internal` within one account.
    Direction "direction": Text, Provider, General, Impersonal, Copied;
    /// The origin zone, `invalid`, or the jurisdiction by which the call was [rated](tables.md#rate-qualifiers): that
    /// of the sell rate, else of the buy rate, else of another charge. Empty if no rate depended on the caller.
    OriginClass "origin_class": Text, Provider, General, Impersonal, Copied;
    /// `caller` if `payer` placed this leg, `forwarder` if it forwarded or redirected another party's call.
    PayerRole "payer_role": Text, Customer, General, Impersonal, Copied;
    /// The billing increments of the sell rate as `initial/next`, such as `60/1`.
    SellIncrements "sell_increments": Text, Customer, SellPrice, Impersonal, Copied;
    /// The billing increments of the buy rate.
    BuyIncrements "buy_increments": Text, Carrier, BuyPrice, Impersonal, Copied;
    /// The connection fee of the sell rate.
    SellConnectFee "sell_connect_fee": Decimal, Customer, SellPrice, Impersonal, Copied;
    /// The connection fee of the buy rate.
    BuyConnectFee "buy_connect_fee": Decimal, Carrier, BuyPrice, Impersonal, Copied;
    /// The calling SIP user. Empty for a trunk, and for a leg that a transfer created.
    IngressUser "ingress_user": Text, Provider, General, CallerDetail, Copied;
    /// The called SIP user. Empty for a trunk.
    EgressUser "egress_user": Text, Provider, General, CalledDetail, Copied;
    /// The SIP headers that [`record` rules](../partners/rules.md#copy-headers-into-the-cdr) copied, as a JSON object
    /// with lowercase names. Empty if there are none.
    Headers "headers": Json, Provider, General, EitherParty, Copied;
    /// The origination identifier of the same signature, for tracebacks.
    Origid "origid": Text, Provider, General, Impersonal, Copied;
    /// The result of verifying the incoming call: `TN-Validation-Passed`, `TN-Validation-Failed` or `No-TN-Validation`.
    /// Empty if neither Tandem nor a trusted peer verified it.
    Verstat "verstat": Text, Provider, General, Impersonal, Copied;
    /// The URL of the signer's certificate.
    X5u "x5u": Text, Provider, General, Impersonal, Copied;
    /// The [lookups](../routing/lookups.md#failures) of the call with their outcomes, such as
    /// `cnam=cached lrn=timeout`.
    Lookups "lookups": Text, Provider, General, Impersonal, Copied;
    /// The caller's name, if a lookup provided it.
    CallerName "caller_name": Text, Provider, General, CallerDetail, Copied;
    /// `call` for an [emergency call](../routing/emergency.md), `test` for a call to a test number, `callback` for a
    /// call that may be its callback; otherwise empty.
    Emergency "emergency": Text, Provider, General, Impersonal, Copied;
    /// The address of an emergency caller in one line, or `caller-supplied`.
    EmergencyLocation "emergency_location": Text, Provider, General, CallerDetail, Copied;
    /// The API path of the call's [recording](../media/recording.md), if it was to be recorded.
    Recording "recording": Text, Provider, General, Impersonal, Emptied;
    /// The rate deck of the sell rate.
    SellDeck "sell_deck": Text, Provider, SellPrice, Impersonal, Copied;
    /// The rate deck of the buy rate.
    BuyDeck "buy_deck": Text, Provider, BuyPrice, Impersonal, Copied;
    /// Further [terms of the sell charge](#terms-of-a-charge), as a JSON object. Empty for a plain call.
    SellTerms "sell_terms": Json, Provider, SellPrice, ChargeTerms, Computed;
    /// The same for the buy charge.
    BuyTerms "buy_terms": Json, Provider, BuyPrice, ChargeTerms, Computed;
    /// The IDs of the calls that an attended transfer or a Join has linked directly to this one, separated by spaces.
    /// The final row has all.
    LinkedCalls "linked_calls": Text, Provider, General, Impersonal, Copied;
    /// The Identity header that `attestation` and `origid` are from, and those of its diversions, separated by a comma
    /// and a space.
    Identity "identity": Text, Provider, General, EitherParty, Copied;
    /// `caller`, `callee` or `both`: the party whose audio had [gaps](#audio-faults).
    SilentSide "silent_side": Text, Provider, General, Impersonal, Emptied;
    /// The total of those gaps; for `both`, the longer total.
    SilentMs "silent_ms": Integer, Provider, General, Impersonal, Emptied;
    /// Where bad audio went wrong: `customer`, `carrier`, `tandem`, `unknown` or `unconfirmed`. Otherwise empty.
    AudioFault "audio_fault": Text, Provider, General, Impersonal, Emptied;
    /// What went wrong and where, in one sentence that names no trunk.
    AudioDiagnosis "audio_diagnosis": Text, Provider, General, Impersonal, Emptied;
    /// JSON, for a call with a fault or one that Tandem answered itself. `caller` and `callee` each have `packets`,
    /// `lost`, `jitter_ms`, `mos`, `silent_ms` and `digits` (a count). RTCP adds `downstream_loss_percent`,
    /// `downstream_jitter_ms` and `round_trip_ms`, and the media engine the received `dscp`.
    AudioLegs "audio_legs": Json, Provider, General, Impersonal, Emptied;
    /// The DID that was called.
    Did "did": Text, Provider, General, CalledNumber, Copied;
    /// The account of that DID.
    DidAccount "did_account": Text, Provider, General, Impersonal, Copied;
    /// In rows with `did`, the caller ID that its account may see, or `anonymous`.
    CallerShown "caller_shown": Text, Provider, General, CallerNumber, Copied;
    /// Only in a [correction](#corrections), which is not a call: the `id` of the row that it corrects.
    Corrects "corrects": Text, AnyParty, General, Impersonal, Computed;
    /// In a correction, the true duration of that row's leg in milliseconds.
    CorrectedDurationMs "corrected_duration_ms": Integer, AnyParty, General, Impersonal, Computed;
    /// The IP address and port from which the INVITE came. Empty for the leg of a transfer.
    IngressAddress "ingress_address": Text, Provider, General, EitherParty, Copied;
    /// The IP address and port of the gateway or phone to which the attempt was last sent.
    EgressAddress "egress_address": Text, Provider, General, EitherParty, Copied;
}

impl Column {
    /// The name in CSV headers, JSON and SQL.
    #[must_use]
    pub const fn name(self) -> &'static str {
        COLUMNS[self as usize]
    }
}
