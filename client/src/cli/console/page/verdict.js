// The state of the cluster in sentences for people who do not operate it. Advice for operators is in a dialog.

import { foreign, h } from "./dom.js";
import { openDialog } from "./frame.js";
import { protocol } from "./protocols.js";
import { cut, duration, number, spelled } from "./words.js";

/** Characters of a name in a sentence. */
const NAME_MAX = 32;

/** The headline and the sentences below it. */
export function sentences(picture) {
  const { voting, quorum, replicas, takes_writes } = picture;
  const votes = `${voting} of ${replicas.length} ${voting === 1 ? "votes" : "vote"}`;
  const needed = `, and ${quorum} ${quorum === 1 ? "is" : "are"} needed.`;
  if (replicas.every(replica => replica.state === "silent")) {
    return [[h("em.alarm", "No replica replies"), " to this console."], "Either the cluster is down, or this machine cannot reach it."];
  }
  const vacancy = takes_writes && leaderless(picture);
  if (vacancy) return [[h("em.alarm", vacancy.headline), `: ${votes}${needed}`], [troubles(picture)[0], vacancy.text]];
  const liars = replicas.filter(replica => replica.lied);
  if (takes_writes && liars.length > 0) {
    const who = liars.length === 1 ? foreign(cut(liars[0].short, 16)) : `${liars.length} replicas`;
    return [[h("em.alarm", who, " lied."), ` The ledger is writing: ${votes}.`], [troubles(picture)[0], margin(picture)]];
  }
  if (takes_writes) return [["The ledger is writing: ", h("em", votes), needed], [troubles(picture)[0], margin(picture)]];
  if (takes_writes === null) {
    return [[h("em.alarm", "Writes may be paused"), `: ${votes} from here${needed}`], [troubles(picture)[0], "This console cannot tell more."]];
  }
  const headline = [h("em.alarm", "Stopped to stay safe"), voting < quorum ? `: ${votes}${needed}` : "."];
  const journals = replicas.filter(replica => !replica.lost_journal).length;
  if (journals < quorum) return [headline, "Too many replicas have lost their journals. Writes resume only when an operator acts."];
  return [headline, [troubles(picture).slice(0, 2), "Nothing is lost, and writes wait for enough votes."]];
}

/** The verdict in a few words, for the page's header. */
export function summary(picture) {
  const { takes_writes, voting, replicas, view, height } = picture;
  const words = protocol(picture.protocol);
  const writes = takes_writes ? leaderless(picture)?.brief ?? "Writing" : takes_writes === null ? "Unknown" : "Stopped";
  const parts = [`${writes}: ${voting} of ${replicas.length} vote`, words.name, view !== null && `${words.view} ${view}`, height > 0 && `block ${number(height)}`];
  return parts.filter(Boolean).join(" · ");
}

/** Opens the findings of `conclave doctor`. */
export function openAdvice({ findings }) {
  const item = ({ problem, advice }) => h("li", h("b", foreign(problem)), advice && h("p.soft", advice));
  openDialog("What an operator should do", h("ul.advice", findings.map(item)), h("code.soft", "$ conclave doctor"));
}

/**
 * What to say if no replica is seen to lead. A quorum can still be ready then, since PBFT replaces its primary only when a
 * write waits. Where replicas propose in turn, the next one always follows.
 */
function leaderless({ replicas, primary, others_reach_primary, rotates, protocol: name }) {
  const { leader } = protocol(name);
  const state = replicas.find(it => it.id === primary)?.state;
  const brief = `No ${leader}`;
  if (rotates || state === "voting") return null;
  if (!state) return { brief, headline: `No ${leader} leads`, text: "Nothing is lost, and writes wait until the replicas have chosen one." };
  const headline = `The ${leader} ${{ silent: "does not reply", cut: "is cut off" }[state] ?? "does not vote"}`;
  // Replicas take some seconds to notice that a peer has died.
  return state === "silent" && others_reach_primary
    ? { brief: "Unknown", headline, text: "The others still report a link to it, so it may be out of reach only from here." }
    : { brief, headline, text: "Nothing is lost, but the next write may wait until the others have replaced it." };
}

/** A sentence for each thing that is wrong with replicas, the gravest first. */
function troubles(picture) {
  const { leader } = protocol(picture.protocol);
  const silence = ({ since_ms }) => (since_ms ? `has not replied for ${duration(picture.time_ms - since_ms)}` : "does not reply");
  const kinds = [
    { has: it => it.state === "silent", one: silence, many: "do not reply" },
    { has: it => it.state === "cut", one: () => "is cut off from the others", many: "are cut off" },
    { has: it => it.lied, one: () => "is proven to have lied", many: "are proven to have lied" },
    { has: it => it.has_proof && !it.lied, one: () => "has evidence to explain", many: "have evidence to explain" },
    { has: it => it.state === "catching_up", one: () => "is catching up", many: "are catching up" },
    { has: it => it.state === "waiting", one: () => "does not vote at the moment", many: picture.rotates ? "do not vote at the moment" : `are choosing a new ${leader}` },
  ];
  return kinds.map(({ has, one, many }) => {
    const found = picture.replicas.filter(has);
    const [first, second] = found.map(it => foreign(cut(found.length > 1 ? it.short : it.name, NAME_MAX)));
    if (found.length === 1) return [first, ` ${one(found[0])}. `];
    if (found.length === 2) return [first, " and ", second, ` ${many}. `];
    return found.length > 2 && `${found.length} replicas ${many}. `;
  }).filter(Boolean);
}

/** How many more replicas may fail. One with evidence against it counts as failed, whatever it does now. */
function margin({ voting, quorum, replicas, proves }) {
  const liars = replicas.filter(it => it.has_proof && it.state === "voting").length;
  const spare = voting - quorum - liars;
  if (liars > 0 && spare <= 0) return "The ledger is intact, but it has no margin left for another fault.";
  if (spare <= 0) return "Nothing is lost, but one more failure would pause all writes.";
  if (voting < replicas.length || liars > 0) return `Nothing is lost, and ${spelled(spare)} more may fail.`;
  return `Any ${spelled(spare)} of them may ${proves ? "fail or lie" : "fail"}, and no confirmed write would be lost.`;
}
