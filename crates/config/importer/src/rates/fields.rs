//! The fields of a rate sheet, and the headers that are recognized without `--column`.

use crate::columns::FieldSpec;

pub(super) const RATE_PREFIX_FIELD: usize = 0;
pub(super) const RATE_FIELD: usize = 1;
pub(super) const CONNECT_FEE_FIELD: usize = 2;
pub(super) const INITIAL_INCREMENT_FIELD: usize = 3;
pub(super) const NEXT_INCREMENT_FIELD: usize = 4;
pub(super) const INCREMENT_FIELD: usize = 5;
pub(super) const EFFECTIVE_FROM_FIELD: usize = 6;
pub(super) const EFFECTIVE_TO_FIELD: usize = 7;
pub(super) const COUNTRY_CODE_FIELD: usize = 8;
pub(super) const AREA_CODE_FIELD: usize = 9;
pub(super) const AREA_FIELD: usize = 10;
pub(super) const RATE_STATUS_FIELD: usize = 11;
pub(super) const PREFIX_CLOSED_FIELD: usize = 12;
pub(super) const PREFIX_OPEN_FIELD: usize = 13;
pub(super) const PREFIX_DELETED_FIELD: usize = 14;
pub(super) const NPANXX_FIELD: usize = 15;
pub(super) const EFFECTIVE_TIME_FIELD: usize = 16;
pub(super) const RATE_CURRENCY_FIELD: usize = 17;
pub(super) const DESTINATION_NAME_FIELD: usize = 18;
pub(super) const FIRST_RATE_FIELD: usize = 19;
pub(super) const ORIGIN_ZONE_FIELD: usize = 20;
pub(super) const ORIGIN_PREFIXES_FIELD: usize = 21;
pub(super) const JURISDICTION_FIELD: usize = 22;
pub(super) const TIME_BAND_FIELD: usize = 23;
pub(super) const SURCHARGE_FIELD: usize = 24;
pub(super) const BAND_HOURS_FIELD: usize = 25;
pub(super) const GRACE_PERIOD_FIELD: usize = 26;
pub(super) const SHORT_CALL_SECONDS_FIELD: usize = 27;
pub(super) const SHORT_CALL_FEE_FIELD: usize = 28;
pub(super) const UNUSED_COLUMN_FIELD: usize = 29;

/// The fields of a rate sheet, in the order of the index constants above. Header spellings are normalised as by
/// `spelling::plain`. A header belongs here only if it has one meaning; `proposal` handles the likely ones.
pub(super) const RATE_SHEET_FIELDS: &[FieldSpec] = &[
    FieldSpec::needed(
        "prefix",
        &[
            "code",
            "codes",
            "dialcode",
            "dialcodes",
            "dialingcode",
            "diallingcode",
            "dialprefix",
            "destinationcode",
            "fullcode",
            "destcode",
            "numberprefix",
            "destinationprefix",
            "destinationprefixes",
            "prefixes",
            "vorwahl",
            "vorwahlen",
            "indicatif",
            "prefijo",
            "prefijos",
            "codigo",
            "prefixo",
            "prefisso",
            "prefissi",
            "kengetal",
            "1npanxx",
            "prefixe",
            "префикс",
            "kod",
        ],
    )
    .or(&[
        "prefix|prefixes|code|codes|digits dial|dialing|dialling|dialed|dialled|destination|dest|dst|called|e164",
        "prefix|prefixes phone|telephone|rate|code|international",
    ]),
    FieldSpec::several(
        "rate",
        &[
            "interstate",
            "interstaterate",
            "rateinterstate",
            "inter",
            "interrate",
            "rateinter",
            "intrastate",
            "intrastaterate",
            "rateintrastate",
            "intra",
            "intrarate",
            "rateintra",
            "indeterminate",
            "indeterminaterate",
            "rateindeterminate",
            "indet",
            "ijrate",
            "pricen",
            "price",
            "rateperminute",
            "ratemin",
            "priceperminute",
            "pricemin",
            "newrate",
            "newprice",
            "termrate",
            "cost",
            "tariff",
            "preis",
            "neuerpreis",
            "tarif",
            "prix",
            "precio",
            "tarifa",
            "preco",
            "prezzo",
            "tariffa",
            "prijs",
            "cena",
        ],
    )
    .or(&[
        "rate|rates|price|prices|cost|charge|tariff ?new ?call|voice permin",
        "rate|price|cost voice|termination|outbound ?permin",
        "rate cost|value",
        "permin",
        "inter|intra|interstate|intrastate|indeterminate|indet|ind|ij rate|price|cost ?permin",
    ]),
    FieldSpec::optional(
        "connect_fee",
        &["connectionfee", "connectcharge", "connectioncharge", "setupfee", "setupcharge", "setup", "callsetup"],
    )
    .or(&[
        "connect|connection|conn|setup fee|cost|charge|price ?call|percall ?rate",
        "fee|cost|charge|price|rate percall",
        "flagfall",
    ]),
    FieldSpec::optional(
        "initial",
        &[
            "initialincrement",
            "initialinterval",
            "initialseconds",
            "firstincrement",
            "firstinterval",
            "interval1",
            "first",
            "firstperiod",
            "minimum",
            "minimumduration",
            "minduration",
        ],
    )
    .or(&[
        "initial|init|first|minimum|minimal|min duration|dur|time|seconds ?billing|billed|call ?seconds",
        "initial|init|first increment|inc|incr|interval|block|pulse|period ?billing ?seconds",
        "initblock",
    ]),
    FieldSpec::optional(
        "next",
        &[
            "nextincrement",
            "nextinterval",
            "nextseconds",
            "subsequentincrement",
            "subsequentinterval",
            "intervaln",
            "interval2",
            "subsequent",
        ],
    )
    .or(&[
        "next|subsequent|sub|succ|additional increment|inc|incr|interval|block|pulse|period|duration ?billing ?seconds",
    ]),
    FieldSpec::optional(
        "increment",
        &[
            "increments",
            "billingincrement",
            "billingincrements",
            "billinginterval",
            "interval",
            "intervals",
            "billing",
            "minint",
            "steps",
            "pulse",
            "taktung",
            "takt",
            "cadence",
            "cadencia",
            "scatti",
        ],
    )
    .or(&[
        "increment|inc|incr duration|dur|time|billing|bill ?seconds",
        "billing block|step|pulse ?seconds",
        "billingblock",
    ]),
    FieldSpec::optional(
        "from",
        &[
            "effectivedate",
            "effective",
            "effectivefrom",
            "validfrom",
            "startdate",
            "begindate",
            "dateeffective",
            "gultigab",
            "gueltigab",
            "datedeffet",
            "validodesde",
            "vigencia",
            "decorrenza",
            "ingangsdatum",
        ],
    )
    .or(&[
        "effective|eff date|from|on|at|since ?date ?utc|gmt",
        "start|from|activation date ?utc|gmt",
        "valid from|since ?date ?utc|gmt",
    ]),
    FieldSpec::optional(
        "to",
        &[
            "enddate",
            "effectiveto",
            "validto",
            "validuntil",
            "expirydate",
            "expirationdate",
            "effectivetill",
            "validtill",
            "gultigbis",
            "gueltigbis",
            "validohasta",
        ],
    )
    .or(&["end|expiry|expiration|expire date ?utc|gmt", "effective|valid until|till|to ?date ?utc|gmt"]),
    FieldSpec::optional("country_code", &["cc", "countryprefix", "landervorwahl", "landesvorwahl"]),
    FieldSpec::optional("area_code", &["areacodes", "ndc", "citycode", "citycodes"]),
    FieldSpec::optional("area", &[]),
    FieldSpec::repeated(
        "status",
        &["state", "change", "comment", "comments", "remark", "remarks", "note", "notes", "bemerkung"],
    ),
    FieldSpec::repeated("closed", &[]).or(&["blocked|barred|closed|disabled ?is"]),
    FieldSpec::repeated("open", &[]).or(&["enabled|active ?is|rate"]),
    FieldSpec::repeated("deleted", &[]),
    FieldSpec::optional("npanxx", &["npanxxx"]),
    FieldSpec::optional("from_time", &[]),
    FieldSpec::optional(
        "currency",
        &["currencycode", "curr", "ccy", "wahrung", "waehrung", "devise", "moneda", "moeda", "valuta"],
    ),
    FieldSpec::optional("destination", &[]),
    FieldSpec::optional("first_rate", &[]),
    FieldSpec::optional("origin", &["originzone", "origingroup", "originset"]),
    FieldSpec::optional("origin_prefixes", &[]).or(&["origin|origination|originating|caller prefix|prefixes"]),
    FieldSpec::optional("jurisdiction", &[]),
    FieldSpec::optional("band", &["timeband"]),
    FieldSpec::optional("surcharge", &[]),
    FieldSpec::optional("band_hours", &[]),
    FieldSpec::optional("grace_seconds", &[]).or(&["grace ?time|period|duration ?seconds"]),
    FieldSpec::optional("short_call_seconds", &[]).or(&["short call|duration seconds|threshold|duration ?seconds"]),
    FieldSpec::optional("short_call_fee", &[]).or(&["short call|duration fee|surcharge|charge|penalty ?call|percall"]),
    FieldSpec::repeated("unused", &[]),
];
