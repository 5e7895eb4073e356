// The card that sends a call or a query to an application, and shows the reply or the refusal with its receipt.

import { call } from "./api.js";
import { secretsPart } from "./applications-secrets.js";
import { download, fill, foreign, h, icon } from "./dom.js";
import { card, mark } from "./frame.js";
import { blockAddress, newestOnly } from "./ledger-parts.js";
import { capital, cut, indented, number } from "./words.js";

const NO_FORMS = { calls: { samples: [], secrets: [] }, queries: { samples: [], secrets: [] }, signer: undefined, seals: [] };

/** The card. `show` takes an entry of the list of applications, and whether the cluster's replicas sign. */
export function formCard() {
  let [name, version, state, isCall, proves] = [undefined, undefined, undefined, true, false];
  let forms = NO_FORMS;
  const secrets = secretsPart();
  /** The text of the kind that is not chosen. */
  let draft = "";
  const input = h("textarea", { "aria-label": "Input as JSON", placeholder: "The input, as JSON", spellcheck: "false", autocapitalize: "off", required: true,
    oninput: () => secrets.follow(input.value),
    onkeydown: event => event.key === "Enter" && !event.repeat && (event.ctrlKey || event.metaKey) && form.requestSubmit() });
  const kinds = ["Call", "Query"].map((kind, i) => h("button", { type: "button", "data-kind": kind, onclick: () => choose(i === 0) }, kind));
  const [samples, note] = [h(".row.samples"), h("span.soft.small")];
  // A call can be over before the second half of a double click.
  const send = h("button.main.end", { id: "send", onclick: event => { if (event.detail > 1) event.preventDefault(); } });
  const result = h(".outcome", { role: "status" });
  const form = h("form", { onsubmit }, h(".switch", kinds), samples, input, secrets.element, h(".row", note, send), result);
  const absent = h("p.empty", "No version is in force, so there is nothing to call.");
  const { element, head } = card("invoke", form, absent);
  const newestForms = newestOnly();
  head("Use it");

  function show(chosen, hasReceipts) {
    proves = hasReceipts;
    const isDeployed = chosen?.version != null;
    [form.hidden, absent.hidden] = [!isDeployed, isDeployed];
    if (!isDeployed || (chosen.application === name && chosen.version === version && chosen.state === state)) return;
    if (chosen.application !== name) {
      [input.value, draft] = ["", ""];
      say("", h("p.empty", proves ? "The reply or the refusal appears here, with its receipt." : "The reply or the refusal appears here."));
    }
    [name, version, state] = [chosen.application, chosen.version, chosen.state];
    offer(NO_FORMS);
    // The form works without samples.
    newestForms(call("applications/forms", { name }), offer, () => null);
  }

  function offer(found) {
    forms = found;
    choose(isCall);
  }

  function choose(wantsCall) {
    if (wantsCall !== isCall) [input.value, draft, isCall] = [draft, input.value, wantsCall];
    const { samples: texts, secrets: paths } = isCall ? forms.calls : forms.queries;
    input.value ||= texts[0] ?? "";
    secrets.offer(paths, forms.seals);
    secrets.follow(input.value);
    kinds.forEach((button, i) => { button.ariaPressed = String(isCall === (i === 0)); });
    fill(samples, texts.length > 1 && [h("span.soft.small", "Start from"), texts.map(sample)]);
    const signer = forms.signer ? h("strong.caller", foreign(forms.signer)) : "This client";
    fill(note, isCall ? [signer, " signs the call, and every organization keeps it for good."] : "A query changes no key.");
    send.textContent = isCall ? "Send the call" : "Send the query";
  }

  /** A sample's first string is the name of its variant. */
  function sample(text) {
    const onclick = () => {
      input.value = text;
      secrets.follow(text);
      input.focus();
    };
    return h("button", { type: "button", onclick }, foreign(cut(text.match(/"([^"]+)"/)?.[1] ?? text, 20)));
  }

  async function onsubmit(event) {
    event.preventDefault();
    // A second press would make a second payment.
    if (send.ariaDisabled === "true") return;
    const asked = { name, is_call: isCall, input: input.value, wrap: secrets.chosen() };
    send.ariaDisabled = "true";
    say("", h("p.empty.running", "Waiting for the replicas…"));
    try {
      const replied = await call("applications/invoke", asked);
      say(replied.is_refused ? "fails" : "genuine", described(asked, replied, proves));
    } catch (error) {
      const isOpen = asked.is_call && error.isUnknown;
      say("fails", h("strong", isOpen ? "The call may have taken effect. Check before you send it again." : "There is no result."), h("p", foreign(error.message)));
    }
    send.ariaDisabled = "false";
  }

  function say(look, ...content) {
    result.dataset.look = look;
    fill(result, content);
  }

  return { element, show };
}

function described({ name, is_call }, { is_refused, is_withheld, text, height, is_ordered, receipt }, proves) {
  if (is_withheld) return [h("strong", "Withheld, to keep a secret."), h("p.scroll", { tabindex: 0 }, foreign(`${capital(text)}.`))];
  const headline = is_refused ? (is_ordered ? "Refused; the ledger keeps the input." : "Refused, and nothing changed.") : is_call ? "The call took effect." : "The query has a reply.";
  const save = () => download(`${name}-receipt-${height}.json`, receipt);
  return [
    h(".row", h("strong", headline), h("span.end", mark(receipt ? "proven" : proves ? "agreed" : "reported"))),
    h(is_refused ? "p.scroll" : "code.scroll", { tabindex: 0 }, foreign(is_refused ? `${capital(text)}.` : indented(text))),
    h(".row", h("span.soft", foreign(name), is_ordered ? ", in " : ", as of ", h("a", { href: blockAddress(height) }, `block ${number(height)}`)),
      receipt ? h("button.end.receipt", { type: "button", onclick: save }, icon("down"), "Get the receipt") : h("span.soft.end", "There is no receipt.")),
  ];
}
