// The card that sends a call or a query to an application, and shows the reply or the refusal with its receipt.

import { call, newestOnly } from "./api.js";
import { callsOf } from "./applications-calls.js";
import { openingsPart } from "./applications-openings.js";
import { described, failed, subject, unknown, waiting } from "./applications-outcomes.js";
import { secretsPart } from "./applications-secrets.js";
import { fill, foreign, h, redraw } from "./dom.js";
import { card } from "./frame.js";
import { cut } from "./words.js";

const NO_FORMS = { calls: { samples: [], secrets: [] }, queries: { samples: [], secrets: [] }, signer: undefined, seals: [] };

/** The card. `show` takes an entry of the list of applications, whether the cluster's replicas sign, and the client's key. */
export function formCard() {
  let [name, version, state, isCall, proves] = [undefined, undefined, undefined, true, false];
  let [forms, calls, prefix] = [NO_FORMS, null, ""];
  const secrets = secretsPart();
  /** The text of the kind that is not chosen. */
  let draft = "";
  const input = h("textarea", { "aria-label": "Input as JSON", placeholder: "The input, as JSON", spellcheck: "false", autocapitalize: "off", required: true,
    oninput: () => follow(),
    onkeydown: event => event.key === "Enter" && !event.repeat && (event.ctrlKey || event.metaKey) && form.requestSubmit() });
  const openings = openingsPart(input);
  const kinds = ["Call", "Query"].map((kind, i) => h("button", { type: "button", "data-kind": kind, onclick: () => choose(i === 0) }, kind));
  const [samples, note] = [h(".row.samples"), h("span.soft.small")];
  // A call can be over before the second half of a double click.
  const send = h("button.main.end", { id: "send", onclick: event => { if (event.detail > 1) event.preventDefault(); } });
  const result = h(".outcome", { role: "status", tabindex: -1 });
  /** Each call has a section by its key, and all other news goes into `latest`. */
  const [sections, latest] = [new Map(), h("section")];
  const form = h("form", { onsubmit }, h(".switch", kinds), samples, input, secrets.element, openings.element, h(".row", note, send), result);
  const absent = h("p.empty", "No version is in force, so there is nothing to call.");
  const { element, head } = card("invoke", form, absent);
  const newestForms = newestOnly();
  head("Use it");

  function show(chosen, hasReceipts, client) {
    proves = hasReceipts;
    calls ??= callsOf(client, onState);
    const isDeployed = chosen?.version != null;
    [form.hidden, absent.hidden] = [!isDeployed, isDeployed];
    if (!isDeployed || (chosen.application === name && chosen.version === version && chosen.state === state)) return;
    if (chosen.application !== name) {
      [input.value, draft] = ["", ""];
      say("", h("p.empty.hint", proves ? "The reply or the refusal appears here, with its receipt." : "The reply or the refusal appears here."));
    }
    [name, version, state, prefix] = [chosen.application, chosen.version, chosen.state, chosen.prefix];
    offer(NO_FORMS);
    // The form works without samples.
    newestForms(call("applications/forms", { name }), offer, () => null);
  }

  function follow() {
    secrets.follow(input.value);
    openings.follow(prefix);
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
    follow();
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
      follow();
      input.focus();
    };
    return h("button", { type: "button", onclick }, foreign(cut(text.match(/"([^"]+)"/)?.[1] ?? text, 20)));
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (send.ariaDisabled === "true") return;
    const [asked, wasCall] = [{ name, input: input.value, wrap: secrets.chosen() }, isCall];
    send.ariaDisabled = "true";
    // Some remote desktops send a held key as separate presses, which must not find the button again.
    if (form.contains(document.activeElement) && document.activeElement !== input) result.focus({ preventScroll: true });
    say("", waiting());
    try {
      if (wasCall) {
        await calls.submit(asked, key => (sections.has(key) ? latest.replaceWith(sections.get(key).element) : latest.remove()));
      } else {
        const replied = await call("applications/query", asked);
        say(lookOf(replied), described(asked.name, false, replied, proves));
      }
    } catch (error) {
      say("fails", failed(wasCall ? "Nothing was sent this time." : "There is no result.", error.message));
    }
    send.ariaDisabled = "false";
  }

  /** Shows the news of a call, and returns whether the user can see it. */
  function onState(id, state) {
    if (!sections.has(id.key)) {
      sections.set(id.key, { element: h("section"), spellings: new Set(), isLate: send.ariaDisabled !== "true" });
      result.prepend(sections.get(id.key).element);
      latest.querySelector(".hint")?.parentElement.remove();
    }
    const section = sections.get(id.key);
    const isSeen = !document.hidden && section.element.checkVisibility();
    if (section.outcome && !state.outcome) return isSeen;
    section.isLate ||= !state.outcome && !state.is_running;
    section.spellings.add(state.input);
    // The user may be about to send it again, and that would now be a second call.
    const tookEffect = state.outcome && !section.outcome && lookOf(state.outcome) === "genuine";
    if (tookEffect && section.isLate && section.spellings.has(input.value)) {
      input.value = "";
      follow();
    }
    Object.assign(section, { outcome: state.outcome, isDone: Boolean(state.outcome) && isSeen });
    section.element.dataset.look = state.outcome ? lookOf(state.outcome) : state.is_running ? "" : "fails";
    const forget = () => {
      calls.close(id);
      section.isDone = true;
      say("", h("p.empty", "The call is forgotten. It may still have taken effect."));
    };
    redraw(section.element, state, () => [
      state.outcome ? described(id.name, true, state.outcome, proves) : state.is_running ? waiting() : unknown(id, state, () => calls.send(id, state.input), forget),
      section.isLate && subject(id, state.input),
    ]);
    return isSeen;
  }

  /** Replaces all that the user has seen the end of. */
  function say(look, ...content) {
    for (const [key, section] of sections) {
      if (section.isDone && sections.delete(key)) section.element.remove();
    }
    latest.dataset.look = look;
    result.prepend(fill(latest, content));
    result.scrollTop = 0;
  }

  return { element, show };
}

const lookOf = outcome => (outcome.is_refused || outcome.failure ? "fails" : "genuine");
