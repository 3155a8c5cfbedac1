//! Word lists for the review of columns, remarks and notes.
//!
//! The importer rejects unknown text by default, so the lists of harmless words decide what is accepted. A missing word
//! costs the operator one option, whereas a wrong one can cost money. The lists of pricing terms only override an
//! acceptance and supply the reason.

use rustc_hash::FxHashSet;
use std::sync::OnceLock;

/// A word list, separated by spaces and normalised as by `spelling::words`. A final `*` matches any ending.
pub(super) struct WordList {
    text: &'static str,
    index: OnceLock<(FxHashSet<&'static str>, Vec<&'static str>)>,
}

impl WordList {
    pub(super) const fn new(text: &'static str) -> Self {
        Self { text, index: OnceLock::new() }
    }

    pub(super) fn has(&self, word: &str) -> bool {
        let (whole, stems) = self.index.get_or_init(|| {
            let words = || self.text.split_whitespace();
            (words().collect(), words().filter_map(|word| word.strip_suffix('*')).collect())
        });
        whole.contains(word) || stems.iter().any(|stem| word.starts_with(stem))
    }

    pub(super) fn has_any(&self, words: &[String]) -> bool {
        words.iter().any(|word| self.has(word))
    }
}

/// The aspect of pricing that a text may affect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PricingAspect {
    Blocking,
    Origin,
    Increment,
    Currency,
    Price,
    EndDate,
    StartDate,
    TimeZone,
    /// The text was not understood.
    Unknown,
}

impl PricingAspect {
    /// The phrase that completes the message "may affect …".
    pub(super) const fn subject(self) -> &'static str {
        match self {
            Self::Blocking => "which prefixes are blocked",
            Self::Origin => "which callers a rate applies to",
            Self::Increment => "the billing increment",
            Self::Currency => "the currency",
            Self::Price => "the price",
            Self::EndDate | Self::StartDate | Self::TimeZone => "when the rates apply",
            Self::Unknown => "price, increment, date, currency or blocking",
        }
    }

    /// The aspects of pricing that these words may affect, most serious first.
    pub(super) fn of(words: &[String]) -> impl Iterator<Item = Self> + '_ {
        let lists = [
            (Self::Blocking, &BLOCKING_WORDS),
            (Self::Origin, &ORIGIN_WORDS),
            (Self::Increment, &INCREMENT_WORDS),
            (Self::Currency, &CURRENCY_WORDS),
            (Self::Price, &PRICE_WORDS),
            (Self::EndDate, &END_DATE_WORDS),
            (Self::StartDate, &START_DATE_WORDS),
            (Self::TimeZone, &TIME_ZONE_WORDS),
        ];
        lists.into_iter().filter(|(_, list)| list.has_any(words)).map(|(concern, _)| concern)
    }
}

static BLOCKING_WORDS: WordList = WordList::new(
    "block* unblock* clos* barred barring bar ban banned blacklist* forbid* prohibit* restrict* suspend* suspension \
     disabl* deactiv* inactive discontinu* delet* remov* withdraw* terminated cancel* ceas* retired reject* denied \
     deny unavailable unsupported excluded dropped obsolete offline off down stop* shut* request enabled allowed \
     available availability gesperrt* sperr* geschlossen geloscht entfallt inaktiv bloq* ferme* supprim* interdit* \
     cerrad* elimin* baja blocc* chius* geblokkeerd gesloten zablok* заблок* закрыт* удал*",
);
static ORIGIN_WORDS: WordList = WordList::new(
    "origin* origen ursprung* herkunft* caller* calling ani anumber cli ncli noncli obr eea noneea ewr interstate \
     intrastate inter intra indeterminate jurisdiction* onnet offnet",
);
static INCREMENT_WORDS: WordList = WordList::new(
    "increment* interval* pulse* puls step* billed billing charged round* second seconds sec secs minutes minimum \
     minimo mindest* duration period initial grace whole started commenced takt* sekund* abrechn* angefangen* \
     seconde* segundo* secondi palier* cadenc* fraccion* scatt* tarificacion facturation",
);
static CURRENCY_WORDS: WordList = WordList::new(
    "currency currencies ccy exchange fx wahrung waehrung devise moneda moeda valuta cent cents ct pence peso* \
     rupee* rand franc francs kron* ruble* rouble* dirham* riyal* lira naira shilling* reais",
);
static PRICE_WORDS: WordList = WordList::new(
    "surcharg* fee fees charge charges setup connect connection flagfall discount* rebate* markup margin uplift \
     penalt* extra additional plus rental mrc nrc peak offpeak weekend* weekday* night* evening* daytime hour* incl \
     including inclusive inkl* gross brutto ttc percent promo* volume zuschlag* aufschlag* gebuhr* entgelt* rabatt* \
     nebenzeit hauptzeit frais recargo* establecimiento descuento* toeslag* starttarief",
);
static END_DATE_WORDS: WordList =
    WordList::new("until till thru through expir* ends end ending temporary bis ablauf* hasta jusqu* fino scadenza");
pub(super) static START_DATE_WORDS: WordList = WordList::new(
    "effect* valid validity start* begin* commenc* wef asof pending future tomorrow monday tuesday wednesday \
     thursday friday saturday sunday days gultig* gueltig* ab wirksam effet vigueur vigencia vigor valido* valable \
     desde partir decorrenza ingang* geldig",
);
/// Time zones other than UTC.
pub(super) static TIME_ZONE_WORDS: WordList = WordList::new(
    "cet cest eet eest bst mez mesz msk edt cst cdt mst mdt pst pdt ist sgt hkt jst aest aedt sast gst timezone",
);

/// Words that indicate a price in a header, but not in running text.
pub(super) static PRICE_HEADERS: WordList = WordList::new(
    "rate rates price* pricing cost* tarif* amount value tax vat ppm ppc preis* prix precio* prezzo min call band",
);
pub(super) static DATE_HEADERS: WordList = WordList::new("date* time day since from to datum fecha data");

/// Words that may occur in the unit of a price header, besides currencies and `min` or `call`.
pub(super) static PRICE_UNITS: WordList = WordList::new(
    "per pro par por je in en the us c ct cts cent cents p pence kr net netto ht excl vat new peak off offpeak \
     standard premium rate price cost fee charge inter intra interstate intrastate indeterminate indet ind ij",
);
/// Unsupported or ambiguous units, which are rejected anywhere in a price header.
pub(super) static UNSUPPORTED_UNITS: WordList = WordList::new(
    "ppm ppc pps cpm cpc cps mil mill mills millicent* tenths hundredths thousandths centime* centavo* centimo* \
     centesimi ore øre rappen rp grosz* paise sekunde* seconde* segundo*",
);
/// Local names and abbreviations of currencies and their subunits. Many are also words or initials, so they do not
/// identify a currency, but they make the unit of a price header doubtful.
pub(super) static LOCAL_CURRENCY_WORDS: WordList = WordList::new(
    "ft forint* filler lei leu bani lv lev leva stotink* kn kuna din dinar* denar* lek leke kc korun* zl zlot* gr \
     sfr dkr nkr skr tl kurus kuruş grn hrn hryvn* kop kopek* kopeck* lari tenge manat dram nis shekel* agorot rs \
     paisa tk taka rm ringgit sen rupiah baht satang dong won fen dh dhs fils halala* rial* baisa piast* cfa fcfa \
     ksh tsh ush kobo cedi* pesewa* birr kwacha kwanza soles quetzal* guarani* bolivar* руб* коп* грн лв тг",
);

/// Words that, next to a price word, denote the previous price.
pub(super) static OLD_PRICE_WORDS: WordList =
    WordList::new("old previous prev prior former current existing alter bisheriger ancien anterior");

/// Words in the headers of additions and deductions, which have no effect while they are zero.
pub(super) static PRICE_ADJUSTMENT_HEADERS: WordList =
    WordList::new("surcharge fee discount penalty included addition minimum min");

/// Words in the headers of identifier columns, whose cells may be numbers.
pub(super) static IDENTIFIER_HEADERS: WordList = WordList::new(
    "id uuid sku no nr ref reference index idx row line item pos seq serial sort order lfd iso* alpha* lata ocn \
     spid clli mcc* mnc plmn tadig zone",
);
/// Headers of place and operator names.
pub(super) static DESTINATION_NAME_HEADERS: WordList = WordList::new(
    "destin* dest country* countries nation territory continent* region* subregion province* county city* cities \
     town capital area* location* locality place breakout* name network* operator* carrier* provider* vendor \
     supplier company customer account manager contact language website center centre land lander* ziel* kontinent \
     ort stadt netz* anbieter bezeichnung bestimmung pays ville reseau operateur libelle pais ciudad operador* \
     nombre paese bestemming kraj страна направление",
);
/// Headers of classes of destinations or routes.
pub(super) static CATEGORY_HEADERS: WordList = WordList::new(
    "desc* label title type kind category class* group* product* service* route quality technology tier segment \
     market plan beschreibung typ art kategorie produkt tipo categori* omschrijving",
);

/// Words that suggest a pricing term even within a destination name. The list is short, because of places like Block
/// Island and Pikes Peak.
pub(super) static STRONG_PRICING_WORDS: WordList = WordList::new(
    "blocked closed barred banned forbidden prohibited suspended disabled inactive discontinued deleted removed \
     withdrawn terminated cancelled canceled ceased removal deletion unavailable not gesperrt bloque bloqueado \
     surcharge* offpeak weekend eea noneea origin originating interstate intrastate",
);

/// Words for types of network.
pub(super) static NETWORK_TYPE_WORDS: WordList = WordList::new(
    "mobil* movil* cell cellular fixed fix landline* festnetz fixe fijo fisso geographic* nongeographic proper \
     premium special satellite tollfree freephone",
);
/// Other words that describe a destination.
pub(super) static DESTINATION_WORDS: WordList = WordList::new(
    "network* operator* mvno wireless wireline voip national rural urban metro city cities capital major main other \
     others rest country region* area* island* mainland north* south* east* west* central middle europe* africa* \
     asia* america* oceania pacific caribbean emea apac latam standard wholesale retail includes covers formerly",
);

/// Words in remarks that only report a price change, which the price column already shows.
pub(super) static PRICE_CHANGE_REMARKS: WordList = WordList::new(
    "increase increased decrease decreased reduced reduction unchanged nochange same new added addition change \
     changed updated modified neu erhohung senkung unverandert hausse baisse inchange nouveau nuevo aumento",
);
/// Other remarks that do not block a prefix.
pub(super) static NON_BLOCKING_REMARKS: WordList = WordList::new(
    "open active current enabled available ok live existing add up checked verified confirmed aktiv offen actif \
     activo attivo",
);
pub(super) static CLOSED_REMARKS: WordList = WordList::new("closed blocked block suspend suspended barred gesperrt");
pub(super) static DELETED_REMARKS: WordList =
    WordList::new("delete deleted remove removed removal discontinue discontinued withdrawn");
/// Words that add nothing to a remark.
pub(super) static REMARK_FILLER_WORDS: WordList =
    WordList::new("code codes prefix destination breakout route rate price is has been the all and of a");

/// Words that begin the legend of coloured rows. Orange is left out, because it is also a carrier.
pub(super) static COLOUR_LEGEND_WORDS: WordList =
    WordList::new("legend* leyenda colour* color colored highlight* red yellow green blue grey gray");

/// Words that make a line a sentence rather than a title.
pub(super) static SENTENCE_WORDS: WordList = WordList::new(
    "is are was will be been has have shall may must can cannot do does not no only except unless if apply applies \
     cost costs ist sind wird werden nicht kein* nur ausser sont sera seront pas sauf son es sera salvo solo non \
     niet worden",
);
/// Words used in titles, addresses and greetings. A sentence is accepted if it has no others.
pub(super) static BOILERPLATE_WORDS: WordList = WordList::new(
    "a an the this these that all our your you we us of for to in on at by from with and or as is are be will have \
     has any per min minute rate rates price prices pricing tariff* list sheet deck card notice notification \
     amendment update* full az z voice termination international wholesale retail standard premium new following \
     below above attached enclosed find please see dear customer* client partner* sir madam thank* regards best \
     kind sincerely business contact questions question email mail e phone tel telephone fax web address attn \
     attention name company account manager sales support team carrier vendor supplier provider product service* \
     trunk route quality reference ref id number no nr version rev page document file report export* generated \
     created issued issue printed sent prepared date dated subject title confidential* copyright rights reserved \
     terms conditions general apply change quoted shown stated listed given expressed net without excl excluding \
     exclusive vat tax taxes times time dates utc gmt immediately immediate code codes prefix* destination* source \
     note notes ltd limited inc llc gmbh ag sa bv plc co corp telecom* alle preise preisliste pro ohne zzgl mwst \
     netto stand kunde datum c weekly monthly details street road avenue box sind tarifs prix ht en precios sin iva",
);
