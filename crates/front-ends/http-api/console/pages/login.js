// Asks for a password or a token. The address stays, so a shared link opens after the login.

import * as api from "../api.js";
import { div, h, update } from "../dom.js";
import { go } from "../location.js";
import { callout, field, form, shell } from "../widgets.js";

/** @param {api.Login} login @param {string} [problem] */
export function loginPage({ accepts_tokens }, problem) {
  const outcome = h("div", { role: "alert" }, problem && callout("bad", problem));
  /** @param {string} authorization */
  const logIn = (authorization) => api.logIn(authorization).then(
    () => go(),
    (error) => update(outcome, callout("bad", api.asFailure(error).message)),
  );
  const byPassword = form("", ({ user, password }) => logIn(`Basic ${base64(`${user}:${password}`)}`),
    field("User", "user", { required: true, autofocus: true, autocomplete: "username" }),
    field("Password", "password", { required: true, type: "password", autocomplete: "current-password" }),
    h("button", { class: "primary" }, "Log in"));
  const byToken = form("", ({ token }) => logIn(`Bearer ${encodeURI(token.trim())}`),
    field("Token of your identity provider", "token", { required: true, type: "password" }),
    h("button", {}, "Use the token"));
  const byLink = div("",
    h("p", { class: "muted" }, "With a certificate, get a link that logs you in:"),
    shell("highwater console --profile admin.toml"));
  const title = h("h1", { class: "brand" }, h("img", { src: "console/icon.svg", alt: "" }), "Log in to Highwater");
  return div("card login", title, outcome, byPassword, accepts_tokens && byToken, byLink);
}

/** `btoa` alone refuses characters beyond Latin-1. @param {string} text */
const base64 = (text) => btoa(String.fromCharCode(...new TextEncoder().encode(text)));
