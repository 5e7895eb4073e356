// Starts the console: the tabs, the theme, and the events that keep the open screen up to date.
//
// A screen is an object in SCREENS, and opens at `#id` or `#id/anything`:
//   id, title         its address and its tab
//   exists(state)     whether it has a tab; optional
//   create()          called when it is first opened; returns `{ element, show(state, rest) }`
// `show` is called while the screen is open, for each event and each change of the address. `rest` is the address after
// `#id/`, still percent-encoded. `state.picture` is made by picture.rs, and `state.board` by a demonstration.

import { listen } from "./api.js";
import { applications } from "./applications.js";
import { record } from "./charts.js";
import { cluster } from "./cluster.js";
import { fill, h, redraw } from "./dom.js";
import { ledger } from "./ledger.js";
import { members } from "./members.js";
import { story } from "./story.js";
import { summary } from "./verdict.js";
import { named } from "./words.js";

const SCREENS = [cluster, ledger, applications, members, story];

/** The server sends a picture at least every few seconds. After this time without one, the page says that it is out of date. */
const SILENCE_MS = 10_000;

const state = { picture: null, board: null };
const created = new Map();
const byId = id => document.getElementById(id);

function show() {
  if (!state.picture) return;
  const screens = SCREENS.filter(screen => screen["exists"]?.(state) ?? true);
  const [, id, rest] = location.hash.match(/^#([^/]*)\/?(.*)/) ?? [];
  const open = screens.find(screen => screen.id === (id ?? "story")) ?? screens[0];
  if (!created.has(open)) created.set(open, open.create());
  const screen = created.get(open);
  if (!screen.element.isConnected) fill(byId("screens"), screen.element);
  screen.show(state, rest ?? "");

  const tab = it => h("a", { href: `#${it.id}`, "data-screen": it.id }, it.title);
  redraw(byId("tabs"), screens.map(it => it.id), () => screens.map(tab));
  for (const link of byId("tabs").querySelectorAll("a")) link.ariaCurrent = link.dataset.screen === open.id ? "page" : null;
  byId("name").textContent = state.picture.name;
  byId("state").textContent = summary(state.picture);
  document.title = `${open.title} – ${state.picture.name} – Conclave`;
}

let frame = 0;

/** Draws once for all events of a frame, so that a slow machine does not fall ever further behind. */
function showSoon() {
  if (frame) return;
  frame = requestAnimationFrame(() => {
    frame = 0;
    show();
  });
}

/** Adds what only a series of pictures shows: since when each replica is in its state, if the page saw it begin. */
function onPicture(picture) {
  const since = replica => {
    const before = state.picture?.replicas.find(it => it.id === replica.id);
    return before && (before.state === replica.state ? before.since_ms : picture.time_ms);
  };
  picture.replicas = named(picture.replicas).map(replica => ({ ...replica, since_ms: since(replica) }));
  record(state.picture, picture);
  state.picture = picture;
  onLink(true);
  showSoon();
}

let silence = 0;

/** A connection can stay open although nothing arrives, as when the tunnel to the server has died. */
function onLink(isUp) {
  byId("offline").hidden = isUp;
  clearTimeout(silence);
  // A page in the background does not listen.
  silence = setTimeout(() => document.hidden || onLink(false), SILENCE_MS);
}

function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
}

/** A held Enter would press a button or submit a form again and again, and each time could be a write. */
function ignoreHeldEnter(event) {
  if (event.key === "Enter" && event.repeat && event.target.localName !== "textarea") event.preventDefault();
}

addEventListener("keydown", ignoreHeldEnter);
byId("theme").addEventListener("click", switchTheme);
addEventListener("hashchange", show);
listen("events", {
  picture: onPicture,
  board: board => {
    state.board = board;
    document.body.classList.add("in-demo");
    showSoon();
  },
}, onLink);
