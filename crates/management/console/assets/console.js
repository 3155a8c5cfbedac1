// Improves pages that also work without it: theme, time zone, live regions, instant filters, pickers and keyboard shortcuts.
"use strict";

const root = document.documentElement;
const all = (selector) => [...document.querySelectorAll(selector)];

if (localStorage.theme) root.dataset.theme = localStorage.theme;

function switchTheme() {
  const current = root.dataset.theme ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
  localStorage.theme = root.dataset.theme = current === "dark" ? "light" : "dark";
}

// The node formats times and draws charts, so it must know the zone.
function reportZone() {
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  if (!zone || root.dataset.zone === zone) return;
  const cookie = `tandem_zone=${encodeURIComponent(zone)}`;
  const wasSet = document.cookie.includes(cookie);
  document.cookie = `${cookie}; Path=/; Max-Age=31536000; SameSite=Lax`;
  if (!wasSet && document.cookie.includes(cookie) && !root.dataset.posted && zone !== "UTC") location.reload();
}
reportZone();

// Back and Reload must lead to the form, and not offer to post it again.
if (root.dataset.posted) history.replaceState(null, "", root.dataset.posted === "form" ? location.href : document.referrer);

// Changes only what differs, so that scroll positions, tooltips and open sections survive a refresh.
function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.nodeType !== Node.ELEMENT_NODE) return old.replaceWith(fresh);
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    if (name === "open") continue;
    const value = fresh.getAttribute(name);
    if (value === null) old.removeAttribute(name);
    else if (value !== old.getAttribute(name)) old.setAttribute(name, value);
  }
  const [olds, freshes] = [[...old.childNodes], [...fresh.childNodes]];
  olds.forEach((child, at) => (freshes[at] ? morph(child, freshes[at]) : child.remove()));
  old.append(...freshes.slice(olds.length));
}

// Fetches a page, by default this one; null if that fails or the user has meanwhile asked for another one.
async function fetchPage(url = location.href) {
  const [shown, offline] = [location.href, document.getElementById("offline")];
  try {
    const response = await fetch(url, { headers: { "X-Refresh": "true" }, signal: AbortSignal.timeout(20000) });
    // The session has ended.
    if (response.redirected) location.reload();
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    offline.hidden = response.ok;
    return response.ok && shown === location.href ? page : null;
  } catch {
    offline.hidden = false;
    return null;
  }
}

function replace(region, page) {
  const fresh = page?.getElementById(region.id);
  if (fresh) morph(region, fresh);
}

// A row must not move under a button that the user is about to press, or under text that is being copied.
function isInUse(region) {
  const selection = getSelection();
  const isSelected = !selection.isCollapsed && region.contains(selection.anchorNode);
  return isSelected || region.querySelector(":focus-visible, button:hover, .button:hover") !== null;
}

async function refreshForever() {
  const refreshed = new Map();
  const began = Date.now();
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 250));
    const isDue = (region) => Date.now() - (refreshed.get(region.id) ?? began) >= region.dataset.live * 1000;
    const due = document.hidden ? [] : all("[data-live]").filter(isDue);
    if (due.length === 0) continue;
    const page = await fetchPage();
    for (const region of due) {
      refreshed.set(region.id, Date.now());
      if (!isInUse(region)) replace(region, page);
    }
  }
}

let typing;
function filterSoon(form) {
  clearTimeout(typing);
  typing = setTimeout(async () => {
    history.replaceState(null, "", `?${new URLSearchParams(new FormData(form))}`);
    const page = await fetchPage();
    replace(document.getElementById(form.dataset.filter), page);
  }, 200);
}

async function copy(button) {
  const text = button.previousElementSibling;
  getSelection().selectAllChildren(text);
  // The clipboard is only available over HTTPS and on loopback. Otherwise the text is at least selected.
  await navigator.clipboard?.writeText(text.textContent);
  button.textContent = navigator.clipboard ? "Copied" : "Selected";
}

function clearEntry(entry) {
  for (const control of entry.querySelectorAll("[name]")) {
    control.value = "";
    control.ariaInvalid = null;
  }
}

// The node drops an entry whose fields are empty.
function removeEntry(entry) {
  clearEntry(entry);
  entry.hidden = true;
  entry.parentElement.lastElementChild.focus();
}

// Copies the last entry of a list. The names and IDs of its fields begin with its path, such as `options[2]`.
function addEntry(button) {
  const entry = button.previousElementSibling.cloneNode(true);
  const next = (text) => text.replace(/\d+(?=]?$)/, (index) => Number(index) + 1);
  const path = entry.dataset.entry;
  for (const element of [entry, ...entry.querySelectorAll("*")]) {
    for (const attribute of element.attributes) attribute.value = attribute.value.replace(path, next(path));
  }
  entry.ariaLabel = next(entry.ariaLabel);
  entry.hidden = false;
  clearEntry(entry);
  button.before(entry);
  entry.querySelector("[name]").focus();
}

function suggestSoon(input) {
  clearTimeout(typing);
  typing = setTimeout(async () => {
    const typed = input.value;
    const request = fetch(`${input.dataset.source}&q=${encodeURIComponent(typed)}`);
    const values = await request.then((response) => response.json()).catch(() => []);
    if (typed === input.value) input.list.replaceChildren(...values.map((value) => new Option("", value)));
  }, 150);
}

// A proposed time zone must not outlast its country. Where clocks differ, the user has to choose.
function followCountry(select) {
  const zone = select.form.querySelector("[data-role=zone][required]");
  if (!zone || !select.value) return;
  const locale = new Intl.Locale("en", { region: select.value });
  const zones = locale.getTimeZones?.() ?? locale.timeZones;
  if (!zones || zones.includes(zone.value)) return;
  const seasons = [0, 6].map((month) => new Date(new Date().getFullYear(), month));
  const clocks = zones.map((timeZone) => seasons.map((day) => day.toLocaleString("en", { timeZone })).join());
  zone.value = new Set(clocks).size === 1 ? zones[0] : "";
}

// ISO 4217 codes, which begin with their country, each followed by its further countries. A country with two
// currencies is left out. The data is from the Unicode CLDR.
const CURRENCIES = `
  AED AFN ALL AMD AOA ARS AUD-CC-CX-HM-KI-NF-NR-TV AWG AZN BAM BBD BDT BHD BIF BMD BND BOB BRL BSD BWP BYN BZD CAD CDF
  CHF-LI CLP CNY COP CRC CUP CVE CZK DJF DKK-FO-GL DOP DZD EGP ERN ETB
  EUR-AD-AT-AX-BE-BG-BL-CY-DE-EA-EE-ES-FI-FR-GF-GP-GR-HR-IC-IE-IT-LT-LU-LV
  EUR-MC-ME-MF-MQ-MT-NL-PM-PT-RE-SI-SK-SM-TF-VA-XK-YT
  FJD FKP GBP-GG-GS-IM-JE-TA GEL GHS GIP GMD GNF GTQ GYD HKD HNL HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS KHR KMF
  KPW KRW KWD KYD KZT LAK LBP LKR LRD LYD MAD-EH MDL MGA MKD MMK MNT MOP MRU MUR MVR MWK MXN MYR MZN NGN NIO NOK-BV-SJ
  NPR NZD-CK-NU-PN-TK OMR PEN PGK PHP PKR PLN PYG QAR RON RSD RUB RWF SAR SBD SCR SDG SEK SGD SHP-AC SLE SOS SRD SSP STN
  SYP SZL THB TJS TMT TND TOP TRY TTD TWD TZS UAH UGX USD-AS-BQ-DG-EC-FM-GU-IO-MH-MP-PR-PW-SV-TC-TL-UM-VG-VI UYU UZS VES
  VND VUV WST XAF-CF-CG-CM-GA-GQ-TD XCD-AG-AI-DM-GD-KN-LC-MS-VC XCG-CW-SX XOF-BF-BJ-CI-GW-ML-NE-SN-TG XPF-NC-PF-WF YER
  ZAR ZMW`.trim().split(/\s+/);

// A currency that the user has typed stays.
function proposeCurrency({ form, name, value: country }) {
  const input = form.querySelector("[name=currency][required]");
  if (name !== "invoice.country" || !country || !input) return;
  if (input.value && input.value !== input.dataset.proposed) return;
  const entry = CURRENCIES.find((it) => it.startsWith(country) || it.includes(`-${country}`));
  input.value = input.dataset.proposed = entry?.slice(0, 3) ?? "";
}

// Offers the destinations of the chosen customer. One that is already selected stays, and the preview checks it.
async function followCustomer(control) {
  const selects = [...control.form.querySelectorAll("select:has(+ .typed)")];
  if (selects.length === 0) return;
  const [url, account] = [new URL(location.href), control.value];
  url.searchParams.set("account", account);
  const page = await fetchPage(url);
  if (!page || account !== control.value) return;
  for (const select of selects) {
    const [fresh, chosen] = [page.getElementsByName(select.name)[0], select.selectedOptions[0]];
    if (!fresh) continue;
    select.replaceChildren(...fresh.options);
    if (![...select.options].some(({ value }) => value === chosen.value)) select.append(chosen);
    select.value = chosen.value;
  }
}

function showProfileNotes(select) {
  for (const notes of all("[data-profile]")) notes.hidden = notes.dataset.profile !== select.value;
}

function showMenu(isShown) {
  document.body.classList.toggle("menu-open", isShown);
  document.querySelector("[data-menu]")?.setAttribute("aria-expanded", isShown);
  if (isShown) document.querySelector("#menu li a").focus();
}

addEventListener("DOMContentLoaded", () => {
  document.querySelector("[aria-invalid], .bare input:not([hidden], [type=hidden])")?.focus();
  refreshForever();
});

addEventListener("click", (event) => {
  const pressed = (attribute) => event.target.closest(`[${attribute}]`);
  if (pressed("data-theme-switch")) switchTheme();
  if (pressed("data-copy")) copy(pressed("data-copy"));
  if (pressed("data-add")) addEntry(pressed("data-add"));
  if (pressed("data-remove")) removeEntry(pressed("data-entry"));
  if (pressed("data-back")) {
    event.preventDefault();
    history.back();
  }
  if (!event.target.closest("#menu")) showMenu(pressed("data-menu") !== null);
});

addEventListener("input", ({ target }) => {
  if (target.form?.dataset.filter) filterSoon(target.form);
  else if (target.dataset.source) suggestSoon(target);
  if (target.dataset.role === "country") {
    followCountry(target);
    proposeCurrency(target);
  }
  if (target.name === "profile") showProfileNotes(target);
});

addEventListener("change", ({ target }) => {
  if (target.dataset.role === "customer") followCustomer(target);
});

// A browser cannot point at a field in a closed section.
addEventListener("invalid", ({ target }) => target.closest("details")?.setAttribute("open", ""), true);

// A double click must not post twice. A form that downloads a file leaves the page open, so the lock expires.
addEventListener("submit", (event) => {
  const form = event.target;
  if (form.getAttribute("method") !== "post") return;
  if (form.ariaBusy) return event.preventDefault();
  form.ariaBusy = "true";
  setTimeout(() => (form.ariaBusy = null), 3000);
});

addEventListener("keydown", (event) => {
  if (event.key === "Escape") showMenu(false);
  if (event.key === "/" && !event.target.closest("input, textarea, select")) {
    event.preventDefault();
    document.getElementById("search")?.select();
  }
});
