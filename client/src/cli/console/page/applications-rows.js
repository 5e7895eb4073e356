// The card with the rows of an application's tables, now or at a date, and their export for a spreadsheet or an auditor.

import { call, newestOnly } from "./api.js";
import { download, fill, foreign, h, icon } from "./dom.js";
import { card } from "./frame.js";
import { author, binaryValue, keyAddress, moment } from "./ledger-parts.js";
import { capital, number } from "./words.js";

/** The pause in typing after which a filter takes effect. */
const TYPING_MS = 250;

export function rowsCard() {
  /** The first key and the number of earlier rows, for each page up to the shown one and for the next. */
  let [pages, following] = [[], null];
  /** The application's prefix, and the newest read. */
  let [opened, reading, typing] = [null, null, 0];
  /** What the grid has: the `choice` of the controls, the `height` of its block, and what is `asked` for more of that block. */
  let shown = null;
  const choice = () => ({ prefix: table.value, filter: filter.value, at: at.value, decrypts: decrypts.checked });
  const restart = () => {
    clearTimeout(typing);
    show([{ from: null, before: 0 }], { choice: choice(), asked: choice() });
  };
  const soon = () => {
    clearTimeout(typing);
    typing = setTimeout(restart, TYPING_MS);
  };
  const table = h("select", { "aria-label": "Table", onchange: restart });
  const filter = h("input", { type: "search", name: "filter", spellcheck: "false", oninput: soon });
  const at = h("input", { type: "search", name: "at", placeholder: "now", spellcheck: "false", title: "A month or day in UTC such as 2026-12 or 2026-12-31, a time such as 2026-12-31T17:00, or block:N", onchange: restart,
    // Escape clears the field without a `change`.
    oninput: () => at.value || restart() });
  const decrypts = h("input", { type: "checkbox", onchange: restart });
  const back = h("button.end", { onclick: () => pages.length > 1 && show(pages.slice(0, -1), shown) }, "Previous");
  const next = h("button.following", { onclick: () => following && show([...pages, following], shown) }, "Next");
  const [grid, status] = [h(".sheet", { tabindex: 0, role: "region", "aria-label": "Grid" }), h("span.soft", { role: "status" })];
  const saved = h("span.soft", { role: "status" });
  const tools = h(".row.sheet-tools", table, h("label", "Key begins with", filter), h("label", "As of (YYYY-MM-DD)", at),
    h("label", decrypts, "Decrypt sealed inputs"), h("button.end.refresh", { onclick: restart }, "Refresh"), h("button.main", { onclick: () => save(false) }, "Download as CSV"));
  const extract = h("button.extract", { onclick: () => save(true), title: "A signed file that proves these rows to an auditor. It opens no sealed value" }, "Download an extract");
  const frame = card("tabled", tools, grid, h(".row.sheet-tools", extract, status, saved, back, next));
  const [newest, say] = [newestOnly(), text => fill(status, foreign(text))];
  const report = text => fill(saved, foreign(text));

  /** Shows the rows under this prefix. They stay as they are if the user comes back from a row's history. */
  function open(prefix, certainty) {
    frame.head("Rows", "", certainty);
    if (prefix === opened) return;
    [opened, filter.value, at.value] = [prefix, "", ""];
    fill(table);
    clear("Reading…");
    newest(call("tables", { prefix }), ({ tables }) => {
      fill(table, tables.map(it => h("option", { value: it }, it)), h("option", { value: prefix }, "All its keys"));
      restart();
    }, sentence => {
      opened = null;
      say(sentence);
    });
  }

  function show(wanted, view) {
    const { from, before } = wanted.at(-1);
    reading = newest(call("tables/rows", { ...view.asked, from }), read => {
      const { columns, rows } = read.grid;
      const end = before + rows.length;
      const [height, isPast] = [view.height ?? read.height, !read.revision];
      shown = { choice: view.choice, height, asked: { ...view.asked, at: isPast ? `block:${height}` : "", revision: read.revision } };
      [pages, following] = [wanted, read.next && { from: read.next, before: end }];
      fill(saved);
      [back.ariaDisabled, next.ariaDisabled] = [pages.length === 1, !following];
      const names = columns.length === 0 && rows.length > 0 ? ["value"] : columns;
      const titles = ["key", ...names, ...isPast ? ["Written by", "Ledger time, UTC"] : []];
      fill(grid, h("table", h("thead", h("tr", titles.map(it => h("th", { scope: "col" }, foreign(it))))), h("tbody", rows.map(it => row(it, names)))));
      grid.scrollTop = 0;
      const count = end === before ? "There are no rows" : `Rows ${number(before + 1)} to ${number(end)}`;
      say([`${count}, after block ${number(height)}.`, ...(read.warnings ?? []).map(it => `${capital(it)}.`)].join(" "));
    }, clear);
  }

  function clear(sentence) {
    [shown, pages, following, back.ariaDisabled, next.ariaDisabled] = [null, [], null, true, true];
    fill(grid);
    fill(saved);
    say(sentence);
  }

  function row({ id, key, name, cells, binary, written }, names) {
    const history = h("a", { href: keyAddress(id), title: "Show its history" }, foreign(name));
    const values = binary
      ? h("td.binary", { colspan: names.length }, binaryValue(binary), " ",
        h("button.link", { onclick: () => saveValue(key, name, binary) }, icon("down"), "Download"))
      : names.map((_, column) => h("td", { title: cells[column] }, foreign(cells[column] ?? "")));
    const onclick = event => event.target.closest("a, button") || getSelection().toString() || location.assign(history.href);
    return h("tr", { onclick }, h("td", history), values, written && [h("td", author(written)), h("td.soft", moment(written.timestamp_ms))]);
  }

  const fileName = text => text.replace(/[^\p{L}\p{N}]+/gu, "-").replace(/^-|-$/g, "") || "rows";

  async function saveValue(key, name, { sha256 }) {
    try {
      download(`${fileName(name)}.bin`, await (await call("tables/value", { ...shown.asked, key, sha256 })).blob());
    } catch (error) {
      report(error.message);
    }
  }

  /** Saves all pages of what the grid shows, as a sheet or as an extract. */
  async function save(isExtract) {
    // The click may be what ends the typing, so the grid first catches up with the controls.
    await reading;
    if (table.value && JSON.stringify(choice()) !== JSON.stringify(shown?.choice)) restart();
    await reading;
    if (!shown) return;
    const { asked, height } = shown;
    const name = `${fileName(`${asked.prefix} ${asked.filter} block ${height}`)}.${isExtract ? "extract" : "csv"}`;
    report("Exporting…");
    try {
      // An extract proves a date only if it names one.
      const at = /^(now)?$/i.test(shown.choice.at.trim()) ? `block:${height}` : shown.choice.at;
      const response = await (isExtract ? call("tables/extract", { ...asked, at }) : call("tables/export", asked));
      const remarks = decodeURIComponent(response.headers.get("conclave-remarks") ?? "");
      download(name, await response.blob());
      report(isExtract ? `Saved ${name}. ${remarks}` : `Saved ${name}${remarks && `; ${remarks}`}.`);
    } catch (error) {
      report(error.message);
    }
  }

  return { element: frame.element, open, forget: () => { opened = null; } };
}
