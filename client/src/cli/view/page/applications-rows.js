// A dialog with the rows of an application's tables, and their export for a spreadsheet.

import { call } from "./api.js";
import { download, fill, foreign, h } from "./dom.js";
import { openDialog } from "./frame.js";
import { newestOnly } from "./ledger-parts.js";
import { number } from "./words.js";

export function openRows({ application, prefix }) {
  /** The first key and the number of earlier rows, for each page up to the shown one and for the next. */
  let [pages, following] = [[], null];
  const restart = () => show([{ from: null, before: 0 }]);
  const table = h("select", { "aria-label": "Table", onchange: restart });
  const decrypts = h("input", { type: "checkbox", onchange: restart });
  const back = h("button.end", { onclick: () => pages.length > 1 && show(pages.slice(0, -1)) }, "Previous");
  const next = h("button.following", { onclick: () => following && show([...pages, following]) }, "Next");
  const [grid, status] = [h(".sheet", { tabindex: 0, role: "region", "aria-label": "Rows" }), h("span.soft", { role: "status" }, "Reading…")];
  const tools = h(".row.sheet-tools", { hidden: true }, table, h("label", decrypts, "Decrypt sealed inputs"), h("button.main.end", { onclick: save }, "Download as CSV"));
  const [newest, say] = [newestOnly(), text => fill(status, foreign(text))];
  const asked = () => ({ prefix: table.value, decrypts: decrypts.checked });
  openDialog(`The rows of ${application}`, tools, grid, h(".row.sheet-tools", status, back, next));

  newest(call("tables", { prefix }), ({ tables }) => {
    fill(table, tables.map(it => h("option", { value: it }, it)), h("option", { value: prefix }, "All its keys"));
    tools.hidden = false;
    restart();
  }, say);

  function show(wanted) {
    const { from, before } = wanted.at(-1);
    newest(call("tables/rows", { ...asked(), from }), read => {
      const [names, end] = [["key", ...read.columns], before + read.rows.length];
      [pages, following] = [wanted, read.next && { from: read.next, before: end }];
      [back.ariaDisabled, next.ariaDisabled] = [pages.length === 1, !following];
      fill(grid, h("table", h("thead", h("tr", names.map(it => h("th", { scope: "col" }, foreign(it))))),
        h("tbody", read.rows.map(row => h("tr", names.map((_, at) => h("td", { title: row[at] }, foreign(row[at] ?? ""))))))));
      grid.scrollTop = 0;
      say(end === before ? "There are no rows." : `Rows ${number(before + 1)} to ${number(end)}, at revision ${number(read.revision)}`);
    }, sentence => {
      fill(grid);
      say(sentence);
    });
  }

  async function save() {
    const name = `${table.value.replace(/\W+/g, "-").replace(/^-|-$/g, "") || "rows"}.csv`;
    say("Exporting…");
    try {
      const response = await call("tables/export", asked());
      const remarks = decodeURIComponent(response.headers.get("conclave-remarks") ?? "");
      download(name, await response.blob());
      say(`Saved ${name}${remarks && `; ${remarks}`}.`);
    } catch (error) {
      say(error.message);
    }
  }
}
