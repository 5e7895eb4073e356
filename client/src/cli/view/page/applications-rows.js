// The card with the rows of an application's tables, now or at a date, and their export for a spreadsheet.

import { call } from "./api.js";
import { download, fill, foreign, h, icon } from "./dom.js";
import { card } from "./frame.js";
import { author, keyAddress, moment, newestOnly } from "./ledger-parts.js";
import { capital, counted, hash, number } from "./words.js";

/** The pause in typing after which a filter takes effect. */
const TYPING_MS = 250;

export function rowsCard() {
  /** The first key and the number of earlier rows, for each page up to the shown one and for the next. */
  let [pages, following] = [[], null];
  /** The application's prefix, and the block at which the shown page was read, if it is of the past. */
  let [opened, height, typing] = [null, null, 0];
  const restart = () => show([{ from: null, before: 0 }], at.value);
  const soon = () => {
    clearTimeout(typing);
    typing = setTimeout(restart, TYPING_MS);
  };
  const table = h("select", { "aria-label": "Table", onchange: restart });
  const filter = h("input", { type: "search", name: "filter", spellcheck: "false", oninput: soon });
  const at = h("input", { type: "search", name: "at", placeholder: "now", spellcheck: "false", title: "A day in UTC such as 2026-12-31, a time such as 2026-12-31T17:00, or block:N", onchange: restart });
  const decrypts = h("input", { type: "checkbox", onchange: restart });
  const back = h("button.end", { onclick: () => pages.length > 1 && show(pages.slice(0, -1), pinned()) }, "Previous");
  const next = h("button.following", { onclick: () => following && show([...pages, following], pinned()) }, "Next");
  const [grid, status] = [h(".sheet", { tabindex: 0, role: "region", "aria-label": "Grid" }), h("span.soft", { role: "status" })];
  const tools = h(".row.sheet-tools", table, h("label", "Key begins with", filter), h("label", "As of (YYYY-MM-DD)", at),
    h("label", decrypts, "Decrypt sealed inputs"), h("button.main.end", { onclick: save }, "Download as CSV"));
  const frame = card("tabled", tools, grid, h(".row.sheet-tools", status, back, next));
  const [newest, say] = [newestOnly(), text => fill(status, foreign(text))];
  const asked = when => ({ prefix: table.value, filter: filter.value, at: when, decrypts: decrypts.checked });
  const pinned = () => (height ? `block:${height}` : "");

  /** Shows the rows under this prefix. They stay as they are if the user comes back from a row's history. */
  function open(prefix, certainty) {
    frame.head("Rows", "", certainty);
    if (prefix === opened) return;
    [opened, filter.value, at.value] = [prefix, "", ""];
    fill(grid);
    say("Reading…");
    newest(call("tables", { prefix }), ({ tables }) => {
      fill(table, tables.map(it => h("option", { value: it }, it)), h("option", { value: prefix }, "All its keys"));
      restart();
    }, sentence => {
      opened = null;
      say(sentence);
    });
  }

  function show(wanted, when) {
    const { from, before } = wanted.at(-1);
    newest(call("tables/rows", { ...asked(when), from }), read => {
      const { columns, rows } = read.grid;
      const end = before + rows.length;
      [pages, following, height] = [wanted, read.next && { from: read.next, before: end }, read.height];
      [back.ariaDisabled, next.ariaDisabled] = [pages.length === 1, !following];
      const names = columns.length === 0 && rows.length > 0 ? ["value"] : columns;
      const titles = ["key", ...names, ...height ? ["Written by", "Ledger time, UTC"] : []];
      fill(grid, h("table", h("thead", h("tr", titles.map(it => h("th", { scope: "col" }, foreign(it))))), h("tbody", rows.map(it => row(it, names)))));
      grid.scrollTop = 0;
      const count = end === before ? "There are no rows" : `Rows ${number(before + 1)} to ${number(end)}`;
      say([`${count}${height ? `, after block ${number(height)}` : ""}.`, ...(read.warnings ?? []).map(it => `${capital(it)}.`)].join(" "));
    }, sentence => {
      [pages, following, back.ariaDisabled, next.ariaDisabled] = [[], null, true, true];
      fill(grid);
      say(sentence);
    });
  }

  function row({ id, key, name, cells, binary, written }, names) {
    const history = h("a", { href: keyAddress(id), title: "Show its history" }, foreign(name));
    const values = binary
      ? h("td.binary", { colspan: names.length }, `${counted(binary.bytes, "byte")}, SHA-256 `, h("code", { title: binary.sha256 }, hash(binary.sha256)), " ",
        h("button.link", { onclick: () => saveValue(key, name, binary) }, icon("down"), "Download"))
      : names.map((_, column) => h("td", { title: cells[column] }, foreign(cells[column] ?? "")));
    const onclick = event => event.target.closest("a, button") || getSelection().toString() || location.assign(history.href);
    return h("tr", { onclick }, h("td", history), values, written && [h("td", author(written)), h("td.soft", moment(written.timestamp_ms))]);
  }

  const fileName = text => text.replace(/[^\p{L}\p{N}]+/gu, "-").replace(/^-|-$/g, "") || "rows";

  async function saveValue(key, name, { sha256 }) {
    try {
      download(`${fileName(name)}.bin`, await (await call("tables/value", { key, at: pinned(), sha256 })).blob());
    } catch (error) {
      say(error.message);
    }
  }

  async function save() {
    const name = `${fileName([table.value, filter.value, at.value].join(" "))}.csv`;
    say("Exporting…");
    try {
      const response = await call("tables/export", asked(at.value));
      const remarks = decodeURIComponent(response.headers.get("conclave-remarks") ?? "");
      download(name, await response.blob());
      say(`Saved ${name}${remarks && `; ${remarks}`}.`);
    } catch (error) {
      say(error.message);
    }
  }

  return { element: frame.element, open, forget: () => { opened = null; } };
}
