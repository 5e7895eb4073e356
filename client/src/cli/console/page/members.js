// The screen "Members": the organizations with their replicas and clients, and the open proposals with their votes.

import { openApproval } from "./approval.js";
import { identity, reader, title, votes } from "./ballot.js";
import { foreign, h, redraw } from "./dom.js";
import { card, legend, verdict } from "./frame.js";
import { capital, counted, hash, number, spelled } from "./words.js";

export const members = { id: "members", title: "Members", create };

function create() {
  let picture = null;
  const head = verdict();
  const [listed, proposed] = [h("ul.scrolls", { tabindex: 0, "aria-label": "Organizations" }), h(".scrolls", { tabindex: 0, role: "group", "aria-label": "Proposals" })];
  const [organizations, proposals] = [card("organizations", listed), card("proposals", proposed)];
  const cards = h(".cards", organizations.element, proposals.element);
  const foot = legend();
  const read = reader(draw);
  head.show("Asking the replicas…", "");
  cards.hidden = true;

  function draw({ members: all, error }) {
    cards.hidden = !all;
    if (!all) return head.show("The members cannot be shown.", error);
    const certainty = picture.proves ? "agreed" : "reported";
    const voters = all.replicas.filter(it => it.standing === "voter").length;
    const open = all.proposals.length;
    head.show(
      [`${capital(spelled(all.organizations.length))} organization${all.organizations.length === 1 ? " shares" : "s share"} this ledger, and `,
        open > 0 ? h("em", `${spelled(open)} proposal${open === 1 ? " waits" : "s wait"} for votes`) : "no proposal is open", "."],
      `A change of the members needs the owners of ${number(all.quorum)} of the ${counted(voters, "voting replica")}. Each organization manages its own clients.`);
    organizations.head("Organizations", all.more_clients ? `with the first ${number(all.clients.length)} clients` : "", certainty);
    redraw(listed, [all.organizations, all.replicas, all.clients], () => all.organizations.map(it => organization(it, all)));
    proposals.head("Proposals", all.owner ? "" : "To vote here, start the console with --owner.", certainty);
    redraw(proposed, [all.proposals, all.waiting, all.closed], () => [
      open + all.waiting.length === 0 && h("p.none.soft", "Nothing waits for a vote. An owner opens a proposal with conclave propose."),
      all.proposals.map(it => proposal(it, voter => all.owner && voter.owner === all.owner && (() => openApproval(it, voter, () => read(true))))),
      all.waiting.map(it => h("article", h("h3", foreign(capital(it.change))), h("p.soft", foreign(`It waits for ${it.waits_for}.`)))),
      all.closed.length > 0 && h("ul.closed", { "aria-label": "Closed proposals" }, all.closed.map(closed)),
    ]);
  }

  function show(state) {
    picture = state.picture;
    foot.show(picture, "conclave proposals");
    read();
  }

  return { element: h(".screen.members", head.element, cards, foot.element), show };
}

function organization({ name, prefixes, quota }, { replicas, clients }) {
  const own = all => all.filter(it => it.organization === name);
  const row = (kind, detail, key) => h("li", h("span", kind), h("bdi.soft.cut", { title: detail }, detail), h("code.soft", { title: key }, hash(key)));
  const writes = prefix => (prefix === "" ? "any key" : `“${prefix}…”`);
  const calls = names => (!names ? "" : `calls ${names.length > 0 ? `only ${names.join(", ")}` : "nothing"}; `);
  const rights = prefixes.length > 0 ? `may write ${prefixes.map(writes).join(", ")}` : "may not write";
  return h("li",
    h(".row", h("h3.cut", { title: name }, foreign(name)), h("bdi.soft.small.cut.end", { title: `It ${rights}, with up to ${counted(quota, "client")}.` }, rights)),
    h("ul.keys",
      own(replicas).map(it => row(`Replica ${it.id}`, `${it.standing} at ${it.address}`, it.key)),
      own(clients).map(it => row(capital(it.role), it.role === "reader" ? "only reads" : `${calls(it.calls)}writes ${writes(it.prefix)}`, it.key))));
}

function proposal(it, approve) {
  const afterwards = `Afterwards ${counted(it.next_n, "replica")} vote, and ${spelled(it.next_f)} may fail.`;
  const attached = it.is_module ? " Each owner compares the module with their own build." : it.has_evidence ? " Its evidence is verified before each vote." : "";
  return h("article",
    h("h3", title(it)),
    h("p", identity(it)),
    h("p.soft", (it.replacement || it.deploy) && [foreign(capital(it.motion)), ". "], `${it.deploy ? "" : afterwards}${attached} It expires on ${day(it.expires)}.`),
    it.warnings.map(warning => h("p.alarm", foreign(`${capital(warning)}.`))),
    votes(it, [...it.voted, ...it.not_voted], approve));
}

function closed(it) {
  const { outcome, motion, deploy, at } = it;
  const why = outcome === "failed" && deploy && [h("a", { href: `#applications/${deploy.application}` }, "See why"), " · "];
  return h("li", h(why ? "b.alarm" : "b", capital(outcome)), h("div", h("bdi", capital(motion)), h(".small", identity(it))), h("span.soft", why, day(at)));
}

const day = time => new Date(time).toLocaleDateString("en-GB", { day: "numeric", month: "short", year: "numeric" });
