// The story's step in which the audience votes the liar out.

import { call } from "./api.js";
import { reader, shortId, title, votes } from "./ballot.js";
import { foreign, h, redraw } from "./dom.js";
import { card } from "./frame.js";
import { ring } from "./ring.js";

/** The scene. `proof` stands above the proposal. */
export function expulsion(proof) {
  let state = null, step = null, proposal = null, isOpen = false;
  const members = ring();
  const body = h(".motion");
  const vote = card("voting", body);
  const element = h(".cards.scene", members.element, h(".cards.panel", proof.element, vote.element));
  const read = reader(({ members: all }) => {
    if (!all) return;
    const open = all.proposals.find(it => it.replacement);
    [proposal, isOpen] = [open ?? proposal, Boolean(open)];
    draw();
  });

  function draw() {
    const { undecided } = state.board;
    vote.head("The proposal", proposal && shortId(proposal), proposal && "agreed");
    redraw(body, [proposal, isOpen, undecided, Boolean(step.outcome)], () => {
      if (step.outcome) return h("ul.figures", step.outcome.figures.map(it => h("li", h("b", it.value), h("span.soft", it.label))));
      if (!proposal) return h("p.soft.running", "The newcomer makes its keys, and a member proposes it.");
      if (!isOpen) return h("p.soft.running", "It has passed. ", foreign(proposal.replacement.joiner), " fetches the ledger, and then takes the seat.");
      const others = [...proposal.voted, ...proposal.not_voted].filter(it => it.replica !== proposal.replacement.leaver);
      // A refusal means that another button came first, and the board will show that.
      const approve = ({ replica }) => undecided.includes(replica) && (() => call("ask", { approve: { id: replica } }).catch(() => null));
      return [h("p.soft", title(proposal), ". The proof is attached, and each of them verifies it."), votes(proposal, others, approve)];
    });
  }

  function show(newState, newStep) {
    const hasMoved = state?.board !== newState.board;
    [state, step] = [{ ...newState }, newStep];
    members.show(state.picture, "right now");
    proof.show(state, step);
    draw();
    if (!step.outcome) read(hasMoved);
  }

  return { element, show };
}
