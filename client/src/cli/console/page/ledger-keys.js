// The tree of keys. A folder is read when it is opened, a page at a time, and a watch keeps it current.

import { call } from "./api.js";
import { fill, h, icon } from "./dom.js";
import { card } from "./frame.js";
import { keyAddress } from "./ledger-parts.js";
import { counted, number } from "./words.js";

/** Typing must pause for this long before the keys are read again. */
const TYPING_MS = 200;

/** In a folder with this many rows, a new row pushes the last one behind "Show more". */
const ROWS_MAX = 200;

/** The latest changes are applied to each page again, since it may have been read before them. */
const RECENT_MAX = 500;

/** The characters at the end of a name that are never cut, since keys of one folder mostly differ there. */
const END_LENGTH = 7;

/** `onOpenAgain` is called when the selected key is clicked, which changes no address. */
export function keyTree(onOpenAgain) {
  const opened = new Set();
  let [selected, typing, recent] = [null, 0, []];
  const folders = new WeakMap();
  const input = h("input", { type: "search", placeholder: "Key starts with…", "aria-label": "Key starts with", autocomplete: "off", spellcheck: "false", maxlength: 4096 });
  const tree = h(".tree.scroll");
  const note = h("p.soft.small", { hidden: true }, "Deleted keys are not indexed yet.");
  const following = h("p.soft.small.following", { hidden: true });
  const frame = card("keys", h("label.search.row", icon("search"), input), tree, note, following);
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

  /** Reads the tree again, after changes were missed. */
  function reset() {
    [recent, following.hidden] = [[], true];
    reload();
  }

  function folder(prefix, ifEmpty) {
    const list = h("ul");
    const moreRow = from => {
      const row = h("li", h("button.link.item", { onclick: () => load(from, row) }, "Show more"));
      return row;
    };
    folders.set(list, { prefix: bytes(prefix), moreRow });
    const load = async (from, place) => {
      try {
        const page = await call("ledger/keys", { prefix, from });
        if (!list.isConnected) return;
        const rows = page.children.map(child => (child.folder ? folderRow(child) : keyRow(child)));
        const hadFocus = place.contains(document.activeElement);
        if (!place.isConnected) return;
        place.replaceWith(...rows, ...(page.next == null ? [] : [moreRow(page.next)]));
        if (hadFocus) rows[0]?.firstChild.focus();
        if (list.childElementCount === 0) list.append(h("li.note", ifEmpty));
        frame.head("Keys", null, page.mark);
        note.hidden = page.has_deleted;
        recent.forEach(update);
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
      fill(button, icon(isOpen ? "open" : "right"), label(text));
      row.querySelector("ul")?.remove();
      if (isOpen) row.append(folder(id, "This folder is empty."));
    };
    set(opened.has(id));
    return row;
  }

  function keyRow({ id, text, version }) {
    const onclick = () => location.hash === keyAddress(id) && onOpenAgain();
    const link = h("a.item", { href: keyAddress(id), "data-key": id, title: text, onclick }, label(text), h("small"));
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

  /** Shows the keys that changed up to a revision. */
  function apply(revision, keys) {
    keys.forEach(update);
    recent = [...recent, ...keys].slice(-RECENT_MAX);
    if (revision === null) return;
    following.textContent = `Live, at revision ${number(revision)}.`;
    following.hidden = false;
  }

  /** Updates or adds the row that stands for a key in the innermost open folder. */
  function update({ id, text, version }) {
    const key = bytes(id);
    const list = [...tree.querySelectorAll("ul")].filter(it => key.startsWith(folders.get(it).prefix)).at(-1);
    if (!list) return;
    const { prefix, moreRow } = folders.get(list);
    const depth = prefix.split("/").length;
    const isFolder = id.split("/").length > depth;
    const child = path => (isFolder ? `${path.split("/", depth).join("/")}/` : path);
    const [name, rows] = [child(key), [...list.children].filter(rowId)];
    const next = rows.find(row => bytes(rowId(row)) >= name);
    if (next && bytes(rowId(next)) === name) {
      if (!isFolder) describe(next.firstChild, version);
      return;
    }
    list.querySelector(":scope > .note")?.remove();
    // A last row without a key stands for pages that are not read yet.
    const unread = list.childElementCount > rows.length ? list.lastElementChild : null;
    if (!next && unread) return;
    const row = list.insertBefore(isFolder ? folderRow({ id: child(id), text: child(text) }) : keyRow({ id, text, version }), next ?? null);
    if (rows.length < ROWS_MAX) return;
    const last = next ? rows.at(-1) : row;
    unread?.remove();
    last.replaceWith(moreRow(rowId(last)));
  }

  return { element: frame.element, reset, select, apply };
}

/** The last part of a path. If it does not fit, it loses its middle. */
function label(path) {
  const name = [...path.slice(path.slice(0, -1).lastIndexOf("/") + 1)];
  if (name.length <= END_LENGTH + 3) return h("bdi.cut", name.join(""));
  return h("bdi.name", h("span.cut", name.slice(0, -END_LENGTH).join("")), h("span", name.slice(-END_LENGTH).join("")));
}

function rowId(row) {
  return row.firstElementChild?.dataset.key ?? row.firstElementChild?.dataset.folder;
}

/** The bytes of an id as a string, which sorts as keys do. */
function bytes(id) {
  return id.replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
}

function describe(link, version) {
  link.classList.toggle("deleted", version === 0);
  link.lastChild.textContent = version === 0 ? "deleted" : counted(version, "version");
}
