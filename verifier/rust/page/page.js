// Passes the chosen files to the verifier in src/, and draws its report. A string always becomes a text node.

/** In the order in which the module numbers them. */
const FILES = ["receipt", "genesis", "pin", "document"];
const PART_BYTES = 4 << 20;
const WELCOME = [[], ["Check a receipt yourself."], ["See what a shared ledger recorded, and whose word that rests on. You need two files and one phone call."]];

/** @returns {any} */
const find = selector => document.querySelector(selector);
/** @returns {any[]} */
const all = selector => [...document.querySelectorAll(selector)];

const form = find("form");
/** @type {Map<string, File>} */
const files = new Map();
/** @type {Promise<WebAssembly.Module>} */
let compiled;
let checks = 0;

/** Checks everything again. The old verdict goes first, and only the newest check draws its own. */
async function update(saves = false) {
  const own = ++checks;
  const isNewest = () => own === checks;
  // Typing would otherwise make the page jump, since the record is emptied for each character.
  const record = find("#record");
  record.style.minHeight = `${record.offsetHeight}px`;
  draw({ state: record.hidden ? "empty" : "checking", headline: [[], ["Checking…"], []] });
  form.setAttribute("aria-busy", "true");
  const report = await verify(isNewest, saves).catch(unchecked);
  if (!isNewest()) return;
  draw(report.state === "empty" ? { ...report, headline: WELCOME } : report);
  record.style.minHeight = "";
  form.setAttribute("aria-busy", "false");
}

async function verify(isNewest, saves) {
  compiled ??= compile();
  /** @type {any} */
  const { memory, buffer, append, check, sheet } = (await WebAssembly.instantiate(await compiled)).exports;
  const view = length => {
    // The call may grow the memory, so it comes first.
    const address = buffer(length) >>> 0;
    return new Uint8Array(memory.buffer, address, length);
  };
  const pass = bytes => view(bytes.length).set(bytes);
  const fields = { ...Object.fromEntries(new FormData(form)), saves, now_ms: Date.now() };
  for (const [kind, file] of [...files]) {
    fields[kind] = file.name || kind;
    for (let at = 0; at < file.size; at += PART_BYTES) {
      pass(new Uint8Array(await file.slice(at, at + PART_BYTES).arrayBuffer()));
      if (!isNewest()) return null;
      if (!append(FILES.indexOf(kind))) break;
    }
  }
  pass(new TextEncoder().encode(JSON.stringify(fields)));
  const report = JSON.parse(new TextDecoder().decode(view(check())));
  const csv = view(sheet());
  if (csv.length > 0) download(`${fields["receipt"].replace(/\.extract$/i, "")}.csv`, new Blob([csv], { type: "text/csv" }));
  return report;
}

function download(name, content) {
  const link = Object.assign(element("a", ""), { href: URL.createObjectURL(content), download: name });
  link.click();
  // The browser may read the content a little later.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

async function compile() {
  const packed = new Blob([Uint8Array.from(atob(find("#module").textContent), it => it.charCodeAt(0))]);
  // Older releases of TypeScript do not know this class.
  const unpacked = packed.stream().pipeThrough(new window["DecompressionStream"]("gzip"));
  return WebAssembly.compile(await new Response(unpacked).arrayBuffer());
}

function unchecked(error) {
  const [why, advice] = error instanceof DOMException
    ? ["a file cannot be read", "Choose it again. It may be a folder, or may have changed since you chose it."]
    : ["the verifier could not run", "Try a current browser that allows WebAssembly, or the command conclave receipt verify."];
  return {
    state: "not-proven",
    headline: [[], [{ alarm: "Nothing was checked" }, ","], [`because ${why}.`]],
    sections: [{ title: "What to do", lines: [[advice]] }],
  };
}

function draw({ state, headline, fingerprint = null, is_compared = false, sections = [], account = "", signers = [], limits = [], has_rows = false }) {
  const lines = list => list.map(line => element("div", "", ...line.map(span)));
  document.body.dataset.state = state;
  document.body.classList.toggle("compared", is_compared);
  find("h1").replaceChildren(...headline.map(line => element("span", "", ...line.map(span), " ")));
  find("#sections").replaceChildren(...sections.map(it => element("div", "fact", element("h3", "", it.title), element("div", "", ...lines(it.lines)))));
  find("#account").textContent = account;
  find("#signers").replaceChildren(...lines(signers));
  find("#limits").replaceChildren(...limits.map(it => element("li", "", it)));
  find("#compare h2").textContent = is_compared ? "The fingerprint equals what you typed" : "Left for you: compare the fingerprint";
  if (state === "checking") return;
  // An auditor who saw the fingerprint would copy it, and not ask a member.
  if (find("#fingerprint").textContent !== fingerprint) find("#telling").open = false;
  find("#fingerprint").textContent = fingerprint;
  find("#telling").hidden = !fingerprint;
  find("#rows").hidden = !has_rows;
  find("#record summary").textContent = has_rows ? "The signers and the file’s hash" : "The whole record, with nothing left out";
  find("#record").hidden = state === "empty";
  for (const part of all("[data-proven]")) part.hidden = state !== "proven" && state !== "refusal";
}

function span(part) {
  if (typeof part === "string") return part;
  const [[voice, content]] = Object.entries(part);
  if (voice !== "fields") return element(voice === "name" || voice === "quoted" ? "bdi" : "b", voice, content);
  return element("dl", "quoted fields", ...content.flatMap(([name, value]) => [element("dt", "", name), element("dd", "", value)]));
}

/** @returns {any} */
function element(tag, className, ...children) {
  const made = Object.assign(document.createElement(tag), { className });
  made.append(...children);
  return made;
}

/** Sets one of the files, or removes it. */
function choose(kind, file) {
  if (file) files.set(kind, file);
  else files.delete(kind);
  const chosen = find(`[data-file=${kind}] .chosen`);
  chosen.hidden = !file;
  chosen.firstChild.textContent = file?.name.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, "\ufffd");
  update();
  if (files.has("receipt") && files.has("genesis")) scrollTo(0, 0);
}

for (const zone of all(".file")) {
  const [kind, button] = [zone.dataset.file, zone.querySelector("button")];
  const input = Object.assign(element("input", ""), { type: "file", hidden: true });
  const remove = Object.assign(element("button", "", "Remove"), { type: "button" });
  button.before(input, Object.assign(element("p", "row chosen", element("bdi", "quoted"), remove), { hidden: true }));
  button.onclick = () => input.click();
  input.onchange = () => {
    if (input.files[0]) choose(kind, input.files[0]);
    input.value = "";
  };
  remove.onclick = () => {
    button.focus();
    choose(kind, null);
  };
}

// A file that misses its place would replace the page. So the whole page takes files, and tells them apart by their names.
addEventListener("dragover", event => event.preventDefault());
addEventListener("drop", event => {
  event.preventDefault();
  const dropped = [...event.dataTransfer.files];
  const aimed = dropped.length === 1 && all(".file").find(zone => event.composedPath().includes(zone))?.dataset.file;
  for (const file of dropped) choose(aimed || (/\.toml\b/i.test(file.name) ? "genesis" : /\.(json|extract)\b/i.test(file.name) ? "receipt" : "document"), file);
});

// Paper has nothing to click on.
addEventListener("beforeprint", () => { find("#record details").open = true; });
form.addEventListener("input", () => update());
form.addEventListener("submit", event => event.preventDefault());
find("#save").onclick = () => update(true);
find("#print").onclick = () => print();
find("#again").onclick = () => {
  form.reset();
  for (const kind of FILES) choose(kind, null);
  find(".drop").focus();
};
update();
