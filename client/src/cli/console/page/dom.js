// Builds elements. A string always becomes a text node, so nothing that a user or a replica chose can become markup.

/**
 * An HTML element, such as `h("a.small.soft", { href }, "text")`. Attributes that begin with "on" are listeners.
 * Children may be nested in arrays; `null`, `undefined` and `false` are left out.
 * @returns {any}
 */
export function h(selector, ...content) {
  const [name, ...classes] = selector.split(".");
  return build(document.createElement(name || "div"), classes, content);
}

/**
 * An SVG element, as `h` makes an HTML element.
 * @returns {any}
 */
export function svg(selector, ...content) {
  const [name, ...classes] = selector.split(".");
  return build(document.createElementNS("http://www.w3.org/2000/svg", name), classes, content);
}

/** One of the symbols in index.html. */
export const icon = name => svg("svg.i", { "aria-hidden": "true" }, svg("use", { href: `#i-${name}` }));

/** A text that somebody else chose. It cannot change the direction of the text around it. */
export const foreign = text => h("bdi", text);

/** Replaces the children of an element. */
export function fill(element, ...children) {
  element.replaceChildren(...present(children));
  return element;
}

const drawn = new WeakMap();

/**
 * Replaces the children of an element by `make()` if `facts` have changed since the last call. An element that stays
 * keeps the keyboard's focus, and a screen reader does not announce it again.
 */
export function redraw(element, facts, make) {
  const key = JSON.stringify(facts);
  if (drawn.get(element) === key) return;
  drawn.set(element, key);
  fill(element, make());
}

/** Calls `draw` whenever the element gets another size. */
export function onResize(element, draw) {
  new ResizeObserver(() => draw()).observe(element);
}

/** Lets the browser save a file. */
export function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

const present = children => children.flat(Infinity).filter(child => child != null && child !== false);

function build(element, classes, content) {
  const attributes = content[0]?.constructor === Object ? content.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (value == null || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    // The page's security policy forbids the style attribute, but not the properties.
    else if (name === "style") for (const [key, part] of Object.entries(value)) element.style.setProperty(key, part);
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.classList.add(...classes.filter(Boolean));
  element.append(...present(content));
  return element;
}
