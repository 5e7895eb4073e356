// The parts that every screen has: the verdict, cards, the marks of certainty with their legend, and the dialog.

import { fill, h, icon, redraw } from "./dom.js";
import { capital, spelled } from "./words.js";

const MEANINGS = {
  proven: "This console checked the signatures.",
  agreed: "So many replicas say the same that one of them is correct.",
  reported: "It is one replica’s word.",
};

/** Says how sure a fact is: `kind` is "proven", "agreed" or "reported". */
export const mark = (kind, text = capital(kind)) => h(`span.mark.${kind}`, { title: MEANINGS[kind] }, icon(kind), text);

/** The head of a screen. `show` takes the headline and the text below it, each as `h` takes children. */
export function verdict(...buttons) {
  const [headline, text] = [h("h1"), h("p")];
  const element = h(".verdict", h("div", h("div", { role: "status" }, headline), text), h(".row.actions", buttons));
  const set = (part, content) => {
    const made = h("span", content);
    redraw(part, made.textContent, () => made);
  };
  const show = (first, second) => {
    set(headline, first);
    set(text, second);
  };
  return { element, show };
}

/** A card with a title. `head` replaces the title, the note beside it and the mark. */
export function card(classes, ...content) {
  const top = h(".row.head");
  const element = h(`section.card.${classes}`, top, content);
  const head = (title, note, kind, words) => {
    element.setAttribute("aria-label", title);
    redraw(top, [title, note, kind, words], () => [
      h("h2", title),
      note && h("bdi.soft.cut", { title: note }, note),
      kind && mark(kind, words),
    ]);
  };
  return { element, head };
}

/** The foot of a screen. `show` takes the picture, and the command that prints the same facts. */
export function legend() {
  const element = h("footer.legend.row");
  const show = ({ proves, enough }, command) => redraw(element, [proves, enough, command], () => {
    const agreed = `At least ${spelled(enough)} replicas say the same.`;
    const kinds = proves ? { ...MEANINGS, agreed } : { reported: "These replicas are trusted not to lie, so a lie would go unnoticed." };
    const entries = Object.entries(kinds).map(([kind, meaning]) => h("span.row", mark(kind), meaning));
    return [entries, h("code.end.cut", `$ ${command}`)];
  });
  return { element, show };
}

/** Opens the page's dialog, and returns it. */
export function openDialog(title, ...content) {
  const dialog = /** @type {HTMLDialogElement} */ (document.getElementById("dialog"));
  const close = h("button.icon.quiet.end", { "aria-label": "Close", onclick: () => dialog.close() }, icon("cross"));
  fill(dialog, h(".row.head", h("h2", { id: "dialog-title" }, title), close), content);
  if (!dialog.open) dialog.showModal();
  return dialog;
}
