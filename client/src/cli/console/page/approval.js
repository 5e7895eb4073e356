// The dialog in which an owner votes for one proposal. A button in the list cannot vote by itself, because another
// proposal may slide under the pointer at any time.

import { call } from "./api.js";
import { identity, title } from "./ballot.js";
import { fill, foreign, h } from "./dom.js";
import { openDialog } from "./frame.js";

/** Opens it. For a module it asks for the SHA-256, so that nobody reviews one program and approves another. */
export function openApproval(proposal, { organization }, onVoted) {
  const digest = proposal.is_module && h("input", { name: "sha256", autocomplete: "off", spellcheck: "false", required: true });
  const label = digest ? "Compare and approve" : "Approve";
  const [button, problem] = [h("button.main", label), h("p.alarm", { role: "alert" })];
  const form = h("form", { onsubmit },
    h("p", h("b", title(proposal)), h("br"), identity(proposal)),
    h("p.soft", "This casts the vote of ", foreign(organization), "."),
    digest && [
      h("p.soft", "Every replica will run this code. Build it from the source that you reviewed, and paste what ", h("code", "sha256sum FILE"), " prints for your build."),
      h("label", "SHA-256 of your module", digest),
    ],
    problem, button);
  const open = () => openDialog("Approve a proposal", form);
  const dialog = open();
  if (digest) digest.focus();

  async function onsubmit(event) {
    event.preventDefault();
    [button.disabled, button.textContent, problem.textContent] = [true, "Checking…", ""];
    try {
      // sha256sum prints the file's name after the digest.
      await call("approve", { id: proposal.id, sha256: digest ? digest.value.trim().split(/\s/)[0] : "" });
      if (form.isConnected) dialog.close();
      onVoted();
    } catch (error) {
      [button.disabled, button.textContent] = [false, label];
      fill(problem, h("b", error.isUnknown ? "The vote may have been cast. " : "No vote was cast. "), foreign(error.message));
      // The owner may have closed the dialog meanwhile.
      if (!(form.isConnected && dialog.open)) open();
    }
  }
}
