// Follows each call by its idempotency key until the user has seen its outcome, also across a reload.
//
// The browser stores only the application's name, the key and the time. An input may have a secret, so the console keeps it.

import { call } from "./api.js";

/** The pause between two lookups of the open calls. */
const PAUSE_MS = 1000;

/**
 * The calls of the client with this key. `onState(id, state)` gets all news of a call, and returns whether the user can see it.
 * An id has `name`, `key` and `sent_ms`, and a state is made by calls.rs.
 */
export function callsOf(client, onState) {
  const prefix = `call/${client}/`;
  /** The open calls of this page. Another tab may take one out of the storage before this one has shown its outcome. */
  const known = new Map();
  const closed = new Set();

  function open() {
    for (const [item, text] of Object.entries(localStorage)) {
      const id = item.startsWith(prefix) && JSON.parse(text);
      if (id && !closed.has(id.key)) known.set(id.key, id);
    }
    return [...known.values()];
  }

  /** Sends an input, with the key of an open call if that has the same one. It throws only before `onSending`, and has then sent nothing. */
  async function submit(asked, onSending) {
    const { key } = await call("applications/prepare", { asked, open: open() });
    const id = known.get(key) ?? { name: asked.name, key, sent_ms: Date.now() };
    localStorage.setItem(prefix + key, JSON.stringify(id));
    known.set(key, id);
    closed.delete(key);
    onSending(key);
    await send(id, asked.input);
  }

  function send(id, input) {
    onState(id, { input, is_running: true });
    return ask("applications/send", id);
  }

  async function ask(route, id) {
    const state = await call(route, id).catch(error => ({ reason: error.message, is_offline: true }));
    // A slower reply must not reopen a call.
    if (known.has(id.key) && onState(id, state) && state.outcome) close(id);
  }

  function close({ key }) {
    localStorage.removeItem(prefix + key);
    known.delete(key);
    closed.add(key);
  }

  async function follow() {
    // A lookup can take the whole timeout, and browsers allow only six connections.
    for (const id of open()) await ask("applications/lookup", id);
    setTimeout(follow, PAUSE_MS);
  }

  // Until its lookup returns, the page has to say that a call is open.
  queueMicrotask(() => {
    open().forEach(id => onState(id, { is_running: true }));
    follow();
  });
  return { submit, send, close };
}
