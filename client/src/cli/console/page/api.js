// Talks to the console's server, which checks all signatures.

/**
 * Calls a route: GET without a body, POST with one. A file is sent as it is, and a download is returned as its response.
 * Throws an Error whose message is a sentence for the user, and which has `isUnknown` if the request may have taken effect.
 */
export async function call(path, body) {
  const json = { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const post = { method: "POST", ...(body instanceof Blob ? { body } : json) };
  const response = await fetch(path, body === undefined ? {} : post).catch(() => null);
  if (!response) throw Object.assign(new Error("The console does not reply."), { isUnknown: true });
  if (!response.ok) throw new Error(sentence(await response.text() || response.statusText));
  if (["text/csv", "application/octet-stream"].includes(response.headers.get("content-type"))) return response;
  const reply = await response.json();
  if (reply?.error) throw Object.assign(new Error(sentence(reply.error)), { isUnknown: reply.is_unknown });
  return reply;
}

/**
 * Calls the function of `on` that has the name of each event of a route, and `onLink` with whether the server replies.
 * Returns a function that stops it.
 */
export function listen(path, on, onLink) {
  let source = null, retry = 0;
  // Browsers allow six connections to one address, and replicas take notes while a page listens. So a page in the
  // background closes its connection.
  const connect = () => {
    clearTimeout(retry);
    source?.close();
    if (document.hidden) return;
    source = new EventSource(path);
    for (const name of Object.keys(on)) source.addEventListener(name, event => on[name](JSON.parse(event.data)));
    source.onopen = () => onLink(true);
    source.onerror = () => {
      onLink(false);
      // After an error status, such as a proxy's, the browser does not try again by itself.
      if (source.readyState === EventSource.CLOSED) retry = setTimeout(connect, 3000);
    };
  };
  document.addEventListener("visibilitychange", connect);
  connect();
  return () => {
    document.removeEventListener("visibilitychange", connect);
    clearTimeout(retry);
    source?.close();
  };
}

/**
 * Returns a function that awaits a reply and passes it to `done`, or its error's sentence to `failed`, unless the
 * function was called again in the meantime.
 */
export function newestOnly() {
  let calls = 0;
  return (reply, done, failed) => {
    const call = ++calls;
    return reply.then(it => call === calls && done(it), error => call === calls && failed(error.message));
  };
}

/** The first line of an error's text, as a sentence. */
function sentence(text) {
  const line = text.trim().split("\n")[0].replace(/[.:]$/, "");
  return `${line.charAt(0).toUpperCase()}${line.slice(1)}.`;
}
