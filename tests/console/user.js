// What a user does on a page, as an expression whose functions browser.rs calls. Things are found by their visible text.
({
  // The visible element with this text or, failing that, one that contains it. The page comes before the menu.
  find(selector, text, within) {
    const name = (element) => (element.ariaLabel || element.innerText || "").replace(/\s+/g, " ").trim();
    const scopes = [...document.querySelectorAll("tr, li, fieldset, form, .card")].filter((e) => within && e.innerText.includes(within));
    scopes.sort((one, other) => one.innerText.length - other.innerText.length);
    for (const scope of within ? scopes : [document]) {
      const shown = [...scope.querySelectorAll(selector)].filter((element) => element.checkVisibility());
      shown.sort((one, other) => !one.closest("main") - !other.closest("main"));
      const found = shown.find((e) => name(e) === text) ?? shown.find((e) => name(e).includes(text));
      if (found) return found;
    }
    throw new Error(`the page has no ${selector} "${text}" ${within ?? ""}`);
  },

  control(label) {
    const found = this.find("label, input[aria-label], select[aria-label]", label);
    return found.control ?? found;
  },

  // Returns whether another page will load.
  click(text, within) {
    const target = this.find("a, button, summary", text, within);
    const submits = target.form && target.type === "submit";
    if (submits && !target.form.checkValidity()) throw new Error(`${target.form.querySelector(":invalid").name} is invalid`);
    const leaves = Boolean(submits || (target.href && !target.getAttribute("href").startsWith("#")));
    window.isLeaving = leaves;
    target.click();
    return leaves;
  },

  // Returns whether it takes a click.
  fill(label, value) {
    const control = this.control(label);
    if (control.type === "checkbox" || control.type === "radio") {
      control.checked = value === "true";
    } else if (control.options) {
      const options = [...control.options];
      (options.find((option) => option.value === value) ?? options.find((option) => option.text.includes(value))).selected = true;
    } else {
      control.value = value;
    }
    for (const type of ["input", "change"]) control.dispatchEvent(new Event(type, { bubbles: true }));
    return control.matches("select, [type=checkbox], [type=radio]");
  },

  upload(label, name, content) {
    const files = new DataTransfer();
    files.items.add(new File([Array.isArray(content) ? Uint8Array.from(content) : content], name));
    this.control(label).files = files.files;
  },

  href(text) {
    return this.find("a", text).getAttribute("href");
  },

  async fetch(url, form) {
    const response = await fetch(url, form ? { method: "POST", body: new URLSearchParams(form) } : {});
    return [response.status, await response.text()];
  },

  // Serious violations of accessibility rules, and content that is wider than the screen.
  async faults(rules) {
    const { violations } = await axe.run(document, { resultTypes: ["violations"], ...(rules && { runOnly: rules }) });
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    const faults = serious.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
    return document.documentElement.scrollWidth > visualViewport.width + 1 ? [...faults, "wider than the screen"] : faults;
  },
})
