// An open proposal with its votes, and the reading of the members that it comes from.

import { call } from "./api.js";
import { foreign, h, icon } from "./dom.js";
import { capital, counted, spelled } from "./words.js";

/** The least time between two readings. Each makes every replica read its registry. */
const PAUSE_MS = 1000;

/**
 * Returns a function that reads the members unless it has just done so, and then calls `onRead` with `{ members }` or
 * `{ error }`. With `now` it does not pause.
 */
export function reader(onRead) {
  let [isReading, last] = [false, -Infinity];
  return async (now = false) => {
    if (isReading || (!now && performance.now() - last < PAUSE_MS)) return;
    isReading = true;
    const read = await call("members").then(members => ({ members }), error => ({ error: error.message }));
    [isReading, last] = [false, performance.now()];
    onRead(read);
  };
}

/** A proposal as a heading. */
export function title({ replacement, deploy, motion, voted, not_voted }) {
  if (deploy) return [`Deploy version ${deploy.version} of `, foreign(deploy.application)];
  const leaver = [...voted, ...not_voted].find(it => it.replica === replacement?.leaver);
  return leaver ? ["Replace ", foreign(leaver.organization), " by ", foreign(replacement.joiner)] : foreign(capital(motion));
}

/** The id of a proposal, as commands print it. */
export const shortId = ({ id }) => id.slice(0, 16);

/** A proposal's id, and the organization of the replica that its motion names by number. */
export function identity({ id, concerns }) {
  return h("span.identity.soft", "Proposal ", h("code", { title: id }, shortId({ id })),
    concerns && [`, about replica ${concerns.replica} of `, h("b", foreign(concerns.organization))]);
}

/**
 * The count of a proposal's votes and a tile for each of `voters`. `approve(voter)` returns the function that casts
 * that voter's vote, if this page can.
 */
export function votes({ voted, proposed_by, quorum }, voters, approve) {
  const has = (list, voter) => list.some(it => it.replica === voter.replica);
  const tile = voter => {
    const [hasVoted, cast] = [has(voted, voter), approve(voter)];
    const state = has(proposed_by, voter) ? "proposed it" : hasVoted ? "approved it" : "has not voted";
    const label = `Approve as ${voter.organization}`;
    return h(hasVoted ? "li.cast" : "li", hasVoted && icon("check"),
      h("div", h("b.cut", { title: voter.organization }, foreign(voter.organization)), h("span.soft", state)),
      !hasVoted && cast && h("button.end", { onclick: cast, "aria-label": label, "data-approve": voter.replica }, "Approve"));
  };
  const missing = quorum - voted.length;
  const rest = missing > 0 ? `${capital(spelled(missing))} more ${missing === 1 ? "passes" : "pass"} it.` : "Any approval passes it.";
  return h(".ballot",
    h(".tally", { "aria-label": counted(voted.length, "vote") }, h("b", `${voted.length} of ${quorum}`), h("span.soft", rest)),
    h("ul", [...voters].sort((a, b) => a.replica - b.replica).map(tile)));
}
