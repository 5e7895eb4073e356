// The tree of keys. A folder is read when it is opened, a page at a time.

import { call } from "./api.js";
import { fill, h, icon } from "./dom.js";
import { card } from "./frame.js";
import { keyAddress } from "./ledger-parts.js";
import { counted } from "./words.js";

/** Typing must pause for this long before the keys are read again. */
const TYPING_MS = 200;

/** `onOpenAgain` is called when the selected key is clicked, which changes no address. */
export function keyTree(onOpenAgain) {
  const opened = new Set();
  let [selected, typing] = [null, 0];
  const input = h("input", { type: "search", placeholder: "Key starts with…", "aria-label": "Key starts with", autocomplete: "off", spellcheck: "false", maxlength: 4096 });
  const tree = h(".tree.scroll");
  const note = h("p.soft.small", { hidden: true }, "Deleted keys are not indexed yet.");
  const frame = card("keys", h("label.search.row", icon("search"), input), tree, note);
  const typed = () => encodeURIComponent(input.value.toWellFormed?.() ?? input.value);
  input.addEventListener("input", () => {
    clearTimeout(typing);
    typing = setTimeout(reload, TYPING_MS);
  });
  input.addEventListener("keydown", event => {
    if (event.key === "Enter" && input.value) location.hash = keyAddress(typed().replaceAll("%2F", "/"));
  });
  frame.head("Keys");

  function reload() {
    fill(tree, folder(typed(), input.value ? "No key starts like this." : "The ledger has no keys yet."));
  }

  function folder(prefix, ifEmpty) {
    const list = h("ul");
    const load = async (from, place) => {
      try {
        const page = await call("ledger/keys", { prefix, from });
        if (!list.isConnected) return;
        const more = h("li", h("button.link.item", { onclick: () => load(page.next, more) }, "Show more"));
        const rows = page.children.map(child => (child.folder ? folderRow(child) : keyRow(child)));
        const hadFocus = place.contains(document.activeElement);
        if (!place.isConnected) return;
        place.replaceWith(...rows, ...(page.next == null ? [] : [more]));
        if (hadFocus) rows[0]?.firstChild.focus();
        if (list.childElementCount === 0) list.append(h("li.note", ifEmpty));
        frame.head("Keys", null, page.mark);
        note.hidden = page.has_deleted;
      } catch (error) {
        fill(place, h("p.note", error.message, " ", h("button.link", { onclick: () => load(from, place) }, "Try again")));
      }
    };
    load("", list.appendChild(h("li", h("p.note", "Reading…"))));
    return list;
  }

  function folderRow({ id, text }) {
    const button = h("button.item", { "data-folder": id, title: text, onclick: () => set(!opened.has(id)) });
    const row = h("li", button);
    const set = isOpen => {
      opened[isOpen ? "add" : "delete"](id);
      button.ariaExpanded = String(isOpen);
      fill(button, icon(isOpen ? "open" : "right"), h("bdi.cut", text));
      row.querySelector("ul")?.remove();
      if (isOpen) row.append(folder(id, "This folder is empty."));
    };
    set(opened.has(id));
    return row;
  }

  function keyRow({ id, text, version }) {
    const onclick = () => location.hash === keyAddress(id) && onOpenAgain();
    const link = h("a.item", { href: keyAddress(id), "data-key": id, title: text, onclick }, h("bdi.cut", text), h("small"));
    describe(link, version);
    link.ariaCurrent = id === selected ? "true" : null;
    return h("li", link);
  }

  /** Marks a key, whose version was just read, and opens the folders that lead to it. */
  function select(id, version) {
    selected = id;
    for (const link of tree.querySelectorAll("a")) {
      link.ariaCurrent = link.dataset.key === id ? "true" : null;
      if (link.ariaCurrent) describe(link, version);
    }
    if (id === null || tree.querySelector("[aria-current]")) return;
    for (const slash of id.matchAll(/\//g)) opened.add(id.slice(0, slash.index + 1));
    reload();
  }

  return { element: frame.element, reload, select };
}

function describe(link, version) {
  link.classList.toggle("deleted", version === 0);
  link.lastChild.textContent = version === 0 ? "deleted" : counted(version, "version");
}
