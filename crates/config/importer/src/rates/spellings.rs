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

/// The fields of a rate sheet, in the order of the index constants above. Header spellings are normalised as by
/// `columns::plain`.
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
            "kod",
        ],
    ),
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
    ),
    Column::optional(
        "connect_fee",
        &["connectionfee", "connectcharge", "connectioncharge", "setupfee", "setupcharge", "setup", "callsetup"],
    ),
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
    ),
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
    ),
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
    ),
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
    ),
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
    ),
    Column::optional("country_code", &["cc", "countryprefix", "landervorwahl", "landesvorwahl"]),
    Column::optional("area_code", &["areacodes", "ndc", "citycode", "citycodes"]),
    Column::optional("area", &[]),
    Column::repeated(
        "status",
        &["state", "change", "comment", "comments", "remark", "remarks", "note", "notes", "bemerkung"],
    ),
    Column::repeated("closed", &[]),
    Column::repeated("open", &[]),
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
    Column::optional("origin_prefixes", &[]),
    Column::optional("jurisdiction", &[]),
    Column::optional("band", &["timeband"]),
    Column::optional("surcharge", &[]),
    Column::optional("band_hours", &[]),
];
