// Talks to the console's server, which checks all signatures.

/** Calls a route: GET without a body, POST with one. A file is sent as it is. Throws an Error whose message is a sentence for the user. */
export async function call(path, body) {
  const json = { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const post = { method: "POST", ...(body instanceof Blob ? { body } : json) };
  const response = await fetch(path, body === undefined ? {} : post).catch(() => null);
  if (!response) throw new Error("The console does not reply.");
  if (!response.ok) throw new Error(sentence(await response.text() || response.statusText));
  const reply = await response.json();
  if (reply?.error) throw new Error(sentence(reply.error));
  return reply;
}

/** Calls `on.picture` and `on.board` with each event of that name, and `on.link` with whether the server replies. */
export function listen(on) {
  let source = null;
  // Browsers allow six connections to one address, and replicas take notes while a page listens. So a page in the
  // background closes its connection.
  const connect = () => {
    source?.close();
    if (document.hidden) return;
    source = new EventSource("events");
    for (const name of ["picture", "board"]) source.addEventListener(name, event => on[name](JSON.parse(event.data)));
    source.onopen = () => on.link(true);
    source.onerror = () => on.link(false);
  };
  document.addEventListener("visibilitychange", connect);
  connect();
}

/** The first line of an error's text, as a sentence. */
function sentence(text) {
  const line = text.trim().split("\n")[0].replace(/[.:]$/, "");
  return `${line.charAt(0).toUpperCase()}${line.slice(1)}.`;
}
