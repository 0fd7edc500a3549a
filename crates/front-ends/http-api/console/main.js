// Shows the page for the address, and keeps it current.
// If the node stops answering, the last state stays, with a warning.

import * as api from "./api.js";
import { byId, div, h, span, svg, update } from "./dom.js";
import { clock } from "./format.js";
import { go, here, href } from "./location.js";
import { accessPage } from "./pages/access.js";
import { connectionsPage } from "./pages/connections.js";
import { exchangePage, exchangesPage } from "./pages/exchanges.js";
import { groupPage, groupsPage } from "./pages/groups.js";
import { hostPage, hostsPage } from "./pages/hosts.js";
import { loginPage } from "./pages/login.js";
import { overviewPage } from "./pages/overview.js";
import { queuePage, queuesPage } from "./pages/queues.js";
import { schemasPage } from "./pages/schemas.js";
import { subjectPage } from "./pages/subject.js";
import { topicPage } from "./pages/topic.js";
import { topicsPage } from "./pages/topics.js";
import { transactionPage, transactionsPage } from "./pages/transactions.js";
import { button, callout, heading, toast } from "./widgets.js";
import { isLocal, switchZone, zoneName } from "./zone.js";

/** @import { Child } from "./dom.js" */
/** @import { Place } from "./location.js" */
/**
 * @typedef {object} Context
 * @property {api.Login} login
 * @property {Set<string>} may - The actions that some rule allows.
 * @property {AbortSignal} left - Aborted when the user leaves the page.
 */
/** @typedef {(visit: Place & Context) => Promise<Child>} Page */
/**
 * @typedef {object} Section
 * @property {string} path
 * @property {string} title
 * @property {Page} list
 * @property {Page} [one] - The page of one item of the list.
 * @property {string} [needs] - The sidebar leaves the section out unless this action is allowed.
 * @property {string} icon - A path in a square of 16 units.
 */

/** The nodes take their samples this often. */
const REFRESH_MS = 5000;
/** Their content must not move while the user reads it. */
const STILL_TABS = ["records", "messages"];

/** @type {Section[]} */
const SECTIONS = [
  { path: "", title: "Overview", list: overviewPage, icon: "M1 8h3l2-5l4 10l2-5h3" },
  { path: "topics", title: "Topics", list: topicsPage, one: topicPage, icon: "M2 4h12M2 8h8M2 12h10" },
  { path: "groups", title: "Groups", list: groupsPage, one: groupPage, icon: "M2 8h12M14 3H7v10h7" },
  { path: "queues", title: "Queues", list: queuesPage, one: queuePage, icon: "M2 4v8M6 4v8M10 4l4 4l-4 4" },
  { path: "exchanges", title: "Exchanges", list: exchangesPage, one: exchangePage, icon: "M2 8h12M13 3L6 8l7 5" },
  { path: "hosts", title: "Virtual hosts", list: hostsPage, one: hostPage, icon: "M2 2h12v5H2zM2 9h12v5H2z" },
  { path: "schemas", title: "Schemas", list: schemasPage, one: subjectPage, icon: "M2 3h12v10H2zM2 6.5h12M6.5 3v10" },
  {
    path: "transactions", title: "Transactions", list: transactionsPage, one: transactionPage,
    needs: "DescribeTransaction", icon: "M4 2H2v12h2M12 2h2v12h-2M5.5 8l2 2l3-4",
  },
  {
    path: "connections", title: "Connections", list: connectionsPage,
    needs: "DescribeCluster", icon: "M2 5h12l-3-3M14 11H2l3 3",
  },
  {
    path: "access", title: "Users and rules", list: accessPage,
    needs: "DescribeCluster", icon: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2",
  },
];

let visit = new AbortController();
/** The fields that the user has changed while their page was loading again. @type {Set<HTMLInputElement>} */
const editedMeanwhile = new Set();

/** Shows the current address until the user leaves it. */
async function open() {
  visit.abort();
  visit = new AbortController();
  const left = visit.signal;
  const place = here();
  const section = SECTIONS.find(({ path }) => path === place.section);
  const page = (place.name ? section?.one : section?.list) ?? (async () => heading("There is no such page"));
  document.title = [section && place.name, section?.title, "Highwater"].filter(Boolean).join(" · ");
  byId("page").ariaBusy = "true";
  /** When the page last got its data. 0 while it shows none. */
  let shownAt = 0;
  for (; !left.aborted; await nextRefresh()) {
    try {
      const login = await api.login();
      if (left.aborted) return;
      if (place.section === "login") return await redeem(place.name, login);
      if (login.is_required && !login.user) return showLogin(login);
      const may = await api.rights();
      if (left.aborted) return;
      update(byId("sidebar"), sidebar(login, may));
      const staysStill = shownAt > 0 && STILL_TABS.includes(place.tab);
      const content = !staysStill && (await page({ ...place, login, may, left }));
      if (left.aborted) return;
      if (!shownAt) replacePage(content);
      else if (content) update(byId("page"), content);
      update(byId("outage"));
      shownAt = Date.now();
    } catch (error) {
      const { status, message, isTransient } = api.asFailure(error);
      if (left.aborted) return;
      if (isTransient && shownAt) {
        showOutage(message, shownAt);
        continue;
      }
      shownAt = 0;
      const title = section ? place.name || section.title : "Highwater";
      replacePage([heading(title), callout("bad", message, isTransient && "This page keeps trying.")]);
      // Each denial is an entry in the audit log. A missing topic may well come back.
      if (status === 403) return;
    }
  }
}

/** A tab in the background asks the node for nothing. */
async function nextRefresh() {
  await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
  if (!document.hidden) return;
  await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
}

/** @param {string} message @param {number} shownAt */
function showOutage(message, shownAt) {
  const when = `${clock(shownAt)} (${zoneName()})`;
  const advice = `This page shows the state of ${when}, and keeps trying. Each node serves this console.`;
  update(byId("outage"), callout("bad", message, advice));
}

/**
 * If only the query has changed, the focus and the scroll position stay, and so does what the user has typed meanwhile.
 * @param {Child} content
 */
function replacePage(content) {
  const page = byId("page");
  const [path] = location.hash.split("?");
  const isSamePath = page.dataset.path === path;
  const focused = isSamePath ? document.activeElement?.getAttribute("name") : null;
  const top = isSamePath ? scrollY : 0;
  const edited = new Map(isSamePath ? [...editedMeanwhile].map((old) => [old.name, old]) : []);
  editedMeanwhile.clear();
  page.replaceChildren();
  update(page, content);
  update(byId("outage"));
  page.ariaBusy = "false";
  page.dataset.path = path;
  for (const [name, { value }] of edited) {
    Object.assign(page.querySelector(`[name="${name}"]`) ?? {}, { value });
  }
  const field = [...page.querySelectorAll("input")].find(({ name, autofocus }) => autofocus || name === focused);
  (field ?? page).focus({ preventScroll: true });
  if (field && !edited.has(field.name)) field.select();
  scrollTo(0, top);
}

/** @param {api.Login} login @param {string} [problem] */
function showLogin(login, problem) {
  visit.abort();
  document.querySelector("dialog")?.close();
  update(byId("sidebar"));
  replacePage(loginPage(login, problem));
}

/** @param {string} secret - From `highwater console`. @param {api.Login} login */
function redeem(secret, login) {
  history.replaceState(null, "", href([]));
  return api.logIn(`Link ${encodeURIComponent(secret)}`).then(
    () => go(),
    (error) => showLogin(login, api.asFailure(error).message),
  );
}

/** @param {api.Login} login @param {Set<string>} may */
function sidebar({ user }, may) {
  const links = SECTIONS.filter(({ needs }) => !needs || may.has(needs)).map(sectionLink);
  const logOut = () => api.logOut().then(() => go(), (error) => toast(api.asFailure(error).message));
  return [
    h("a", { class: "brand", href: href([]) }, h("img", { src: "console/icon.svg", alt: "" }), "Highwater"),
    h("nav", { "aria-label": "Sections" }, links),
    div("account",
      user && div("user", span("", user), button("Log out", logOut, "small")),
      button(isLocal() ? "Show times in UTC" : "Show local times", showOtherZone, "small"),
      button("Light or dark", switchScheme, "small")),
  ];
}

/** @param {Section} section */
function sectionLink({ path, title, icon }) {
  const picture = svg("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: icon }));
  return h("a", { href: href([path]), "aria-current": path === here().section && "page" }, picture, title);
}

function showOtherZone() {
  switchZone();
  go();
}

/** Switches between the scheme of the system and the other one. */
function switchScheme() {
  const { style } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const other = (style.colorScheme || system) === "dark" ? "light" : "dark";
  const chosen = other === system ? "" : other;
  style.colorScheme = chosen;
  localStorage.setItem("scheme", chosen);
}

document.documentElement.style.colorScheme = localStorage.getItem("scheme") ?? "";
addEventListener("hashchange", open);
byId("page").addEventListener("input", ({ target }) => {
  if (byId("page").ariaBusy === "true") editedMeanwhile.add(/** @type {HTMLInputElement} */ (target));
});
open();
