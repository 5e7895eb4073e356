// The deployments of one application: its code, who approved it, and why it failed if it did.

import { foreign, h, icon } from "./dom.js";
import { blockAddress } from "./ledger-parts.js";
import { capital, number } from "./words.js";

/** The items of the list, from the reply of the route `applications`. */
export function versions({ runs, proposed, failed_without_run, is_recorded }) {
  const inForce = runs.find(run => run.succeeded);
  const state = run => (run === inForce ? h("b.accent", "In force") : run.succeeded ? h("span.soft", "Replaced") : failed());
  return [
    proposed.map(version => item(version, h("span.soft", "Proposed"), h("a", { href: "#members" }, "See who has voted"))),
    runs.map(run => item(run.version, state(run), details(run))),
    failed_without_run.map(version => item(version, failed(), is_recorded && why("its prefix had keys at the last vote, so its code did not run"))),
    !is_recorded && h("li.soft", "The ledger records a deployment’s votes and result from cluster version 3 on."),
  ];
}

function details({ digest, height, succeeded, is_module, approved_by, reason }) {
  const block = h("a", { href: blockAddress(height) }, `block ${number(height)}`);
  const code = is_module ? "A WebAssembly module with the SHA-256" : `Native code of the replicas’ programs${digest ? ", from the source" : "."}`;
  return [
    !succeeded && why(reason),
    h("p.soft", code),
    digest && h("code.digest", digest),
    h("p.soft", approved_by.length > 0 ? ["Approved in ", block, " by"] : ["It was in force before ", block, ", where the record of votes begins."]),
    h("ul.approvers", [...new Set(approved_by)].map(name => h("li.signer", icon("check"), h("bdi.cut", { title: name }, name)))),
  ];
}

const item = (version, state, content) => h("li", h(".row", h("h3", `Version ${version}`), h("span.end", state)), content);

const failed = () => h("b.alarm", "Failed");

const why = reason => h("p.caught", icon("warn"), foreign(`${capital(reason)}.`));
