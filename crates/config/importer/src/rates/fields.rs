//! The fields of a rate sheet, and the headers that are recognized without `--column`.

use crate::columns::Column;

pub(super) const PREFIX: usize = 0;
pub(super) const RATE: usize = 1;
pub(super) const CONNECT_FEE: usize = 2;
pub(super) const INITIAL: usize = 3;
pub(super) const NEXT: usize = 4;
pub(super) const INCREMENT: usize = 5;
pub(super) const FROM: usize = 6;
pub(super) const TO: usize = 7;
pub(super) const COUNTRY_CODE: usize = 8;
pub(super) const AREA_CODE: usize = 9;
pub(super) const AREA: usize = 10;
pub(super) const STATUS: usize = 11;
pub(super) const CLOSED: usize = 12;
pub(super) const OPEN: usize = 13;
pub(super) const DELETED: usize = 14;
pub(super) const NPANXX: usize = 15;
pub(super) const FROM_TIME: usize = 16;
pub(super) const CURRENCY: usize = 17;
pub(super) const DESTINATION: usize = 18;
pub(super) const FIRST_RATE: usize = 19;
pub(super) const ORIGIN: usize = 20;
pub(super) const ORIGIN_PREFIXES: usize = 21;
pub(super) const JURISDICTION: usize = 22;
pub(super) const BAND: usize = 23;
pub(super) const SURCHARGE: usize = 24;
pub(super) const BAND_HOURS: usize = 25;
pub(super) const GRACE: usize = 26;
pub(super) const SHORT_CALL_SECONDS: usize = 27;
pub(super) const SHORT_CALL_FEE: usize = 28;
pub(super) const UNUSED: usize = 29;

/// The fields of a rate sheet, in the order of the index constants above. Header spellings are normalised as by
/// `spelling::plain`. A header belongs here only if it has one meaning; `proposal` handles the likely ones.
pub(super) const COLUMNS: &[Column] = &[
    Column::needed(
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
    Column::several(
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
    Column::optional(
        "connect_fee",
        &["connectionfee", "connectcharge", "connectioncharge", "setupfee", "setupcharge", "setup", "callsetup"],
    )
    .or(&[
        "connect|connection|conn|setup fee|cost|charge|price ?call|percall ?rate",
        "fee|cost|charge|price|rate percall",
        "flagfall",
    ]),
    Column::optional(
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
    Column::optional(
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
    Column::optional(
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
    Column::optional(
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
    Column::optional(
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
    Column::optional("country_code", &["cc", "countryprefix", "landervorwahl", "landesvorwahl"]),
    Column::optional("area_code", &["areacodes", "ndc", "citycode", "citycodes"]),
    Column::optional("area", &[]),
    Column::repeated(
        "status",
        &["state", "change", "comment", "comments", "remark", "remarks", "note", "notes", "bemerkung"],
    ),
    Column::repeated("closed", &[]).or(&["blocked|barred|closed|disabled ?is"]),
    Column::repeated("open", &[]).or(&["enabled|active ?is|rate"]),
    Column::repeated("deleted", &[]),
    Column::optional("npanxx", &["npanxxx"]),
    Column::optional("from_time", &[]),
    Column::optional(
        "currency",
        &["currencycode", "curr", "ccy", "wahrung", "waehrung", "devise", "moneda", "moeda", "valuta"],
    ),
    Column::optional("destination", &[]),
    Column::optional("first_rate", &[]),
    Column::optional("origin", &["originzone", "origingroup", "originset"]),
    Column::optional("origin_prefixes", &[]).or(&["origin|origination|originating|caller prefix|prefixes"]),
    Column::optional("jurisdiction", &[]),
    Column::optional("band", &["timeband"]),
    Column::optional("surcharge", &[]),
    Column::optional("band_hours", &[]),
    Column::optional("grace_seconds", &[]).or(&["grace ?time|period|duration ?seconds"]),
    Column::optional("short_call_seconds", &[]).or(&["short call|duration seconds|threshold|duration ?seconds"]),
    Column::optional("short_call_fee", &[]).or(&["short call|duration fee|surcharge|charge|penalty ?call|percall"]),
    Column::repeated("unused", &[]),
];
