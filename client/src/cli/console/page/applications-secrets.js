// The part of the form that marks the secret fields of an input, and asks who may read them.

import { fill, foreign, h } from "./dom.js";

/** The part. `offer` takes the declared paths and the seals, `follow` the typed input, and `chosen` returns what to wrap. */
export function secretsPart() {
  let [declared, marked, seals] = [[], [], []];
  const names = h("span");
  const readers = h("select", { name: "readers", required: true });
  const about = h("input", { name: "about", required: true, placeholder: "Such as its id", spellcheck: "false", autocapitalize: "off" });
  const missing = h("p.soft.small", "Your organization has no sealed prefix yet. Its owner makes one with ", h("code", "conclave sealed create"), ".");
  const element = h("fieldset.secrets", { hidden: true, disabled: true }, h("p", names),
    h("label", "Who may read it?", readers), h("label", "About", about), missing);

  function offer(paths, offered) {
    const before = seals[Number.parseInt(readers.value)];
    [declared, seals] = [paths, offered];
    // Nobody is chosen in advance, because the partners may be rivals.
    fill(readers, h("option", { value: "" }, "Choose…"), seals.map((seal, i) =>
      h("option", { value: i, selected: JSON.stringify(seal) === JSON.stringify(before) }, `${["You", ...seal.readers].join(", ")} (${seal.prefix})`)));
    missing.hidden = seals.length > 0;
  }

  /** This only looks for names. The client decides what it sends. */
  function follow(input) {
    marked = declared.filter(path => path.split(".").every(step => /^(\*|\d*)$/.test(step) || input.includes(JSON.stringify(step))));
    element.hidden = element.disabled = marked.length === 0;
    fill(names, h("strong", "Secret: "), marked.map((path, i) => [i > 0 && ", ", h("code", foreign(path))]),
      ". Type the plain value; it is encrypted before it leaves this machine.");
  }

  const chosen = () => (marked.length === 0 ? null : { fields: marked, about: about.value.trim(), seal: seals[Number.parseInt(readers.value)] });

  return { element, offer, follow, chosen };
}
