// What the form says about a call or a query: its reply or refusal with the receipt, or that its outcome is unknown.

import { call } from "./api.js";
import { download, fill, foreign, h, icon } from "./dom.js";
import { mark } from "./frame.js";
import { blockAddress, moment } from "./ledger-parts.js";
import { capital, cut, indented, number } from "./words.js";

export const waiting = () => h("p.empty.running", "Waiting for the replicas…");

export const failed = (headline, reason) => [h("strong", headline), why(reason)];

/** The line that tells a call from the others. */
export const subject = ({ name, sent_ms }, input) =>
  h("p.soft", "Sent to ", foreign(name), ` on ${moment(sent_ms)} UTC`, input ? [": ", foreign(cut(input.replace(/\s+/g, " "), 160))] : ".");

/** A call that may have run, or may still. */
export function unknown({ name, key }, { reason, is_repeatable, is_offline }, sendAgain, forget) {
  const advice = is_offline ? ["Start the console again, or run ", h("code", `conclave lookup ${name} --idempotency-key ${key}`), "."]
    : is_repeatable ? "Its outcome appears here as soon as it is known. If you send it again meanwhile, it still runs only once."
    : "The console can look it up, but no longer send it safely, so it holds back further calls of this application. If you forget it and send it again, it may run twice.";
  const button = is_repeatable ? h("button.again", { type: "button", onclick: sendAgain }, "Send it again") : h("button.forget", { type: "button", onclick: forget }, "Forget this call");
  return [h("strong", "The call may have taken effect, or may still."), h("p", advice), reason && why(reason), !is_offline && h(".row", button)];
}

/** A final result. `proves` says whether the cluster's replicas sign. */
export function described(name, isCall, { failure, is_refused, is_withheld, text, height, position, receipt }, proves) {
  if (failure) return failed("The call did not run.", failure);
  if (is_withheld) return [h("strong", "Withheld, to keep a secret."), h("p.scroll", { tabindex: 0 }, foreign(`${capital(text)}.`))];
  const headline = is_refused ? (position ? "Refused; the ledger keeps the input." : "Refused, and nothing changed.") : isCall ? "The call took effect." : "The query has a reply.";
  const problem = h("p", { hidden: true });
  // The result of a lookup comes without a receipt.
  const save = async () => {
    try {
      download(`${name}-receipt-${height}.json`, receipt ?? (await call("ledger/receipt", position)).text);
      problem.hidden = true;
    } catch (error) {
      fill(problem, "The receipt cannot be fetched. ", foreign(error.message)).hidden = false;
    }
  };
  return [
    h(".row", h("strong", headline), h("span.end", mark(receipt ? "proven" : proves ? "agreed" : "reported"))),
    h(is_refused ? "p.scroll" : "code.scroll", { tabindex: 0 }, foreign(is_refused ? `${capital(text)}.` : indented(text))),
    h(".row", h("span.soft", foreign(name), position ? ", in " : ", as of ", h("a", { href: blockAddress(height) }, `block ${number(height)}`)),
      proves && position ? h("button.end.receipt", { type: "button", onclick: save }, icon("down"), "Get the receipt") : h("span.soft.end", "There is no receipt.")),
    problem,
  ];
}

/** The further lines of a reason are advice for the command line. */
const why = reason => h("p", foreign(`${capital(reason.split("\n")[0].replace(/\.$/, ""))}.`));
