// The operator's login.  The page asks for the token once, and keeps it until the tab is closed.
import { h } from "./dom.js";
import { request } from "./source.js";

const KEY = "token";

export const account = { name: null }; // null: not logged in

export const authorization = () => ({ Authorization: `Bearer ${sessionStorage.getItem(KEY)}` });

/** Returns an error message, or "" if the token is valid. */
export async function logIn(token) {
  if (/[^ -~]/.test(token)) return "The token is wrong: it has a curly quote, or another character that no token has";
  sessionStorage.setItem(KEY, token);
  const { ok, status, body } = await request("v1/whoami", { headers: authorization() });
  if (ok) account.name = body.name || "operator";
  else if (status) logOut();
  return ok ? "" : body.detail;
}

function logOut() {
  sessionStorage.removeItem(KEY);
  account.name = null;
}

export const tokenField = () => h("label", { key: KEY }, "Admin token",
  h("input", { type: "password", autocomplete: "current-password", required: true }),
  h("small", {}, "From -admin-token-file, or else the file admin-token@… in the scheduler's -state-dir.  The browser keeps it until you close this tab."));

export function login(_view, redraw) {
  if (account.name === null) return null;
  return [`${account.name} `, h("button", { type: "button", class: "plain", onclick: () => {
    logOut();
    redraw();
  } }, "Log out")];
}

if (sessionStorage.getItem(KEY)) logIn(sessionStorage.getItem(KEY));
