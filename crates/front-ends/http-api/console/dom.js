// Builds and updates elements. A string only ever becomes a text node or the value of an attribute.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | (Leaf | Leaf[])[]} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: any) => unknown)>} Attributes */

/** These are set as properties, and `update` copies them, because they cannot be read from the attributes. */
const HANDLERS = [
  "onclick", "onsubmit", "oninput", "onchange", "onclose", "ontoggle", "onkeydown",
  "onpointermove", "onpointerleave",
];
/** These are invisible, or reverse the text after them, so one name could pose as another. */
const DECEPTIVE = /(?![\t\n\r])[\p{Cc}\p{Bidi_Control}]/gu;

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Attributes} attributes @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** @param {string} name - Its classes. @param {Child[]} children */
export function div(name, ...children) {
  return h("div", { class: name }, ...children);
}

/** @param {string} name - Its classes. @param {Child[]} children */
export function span(name, ...children) {
  return h("span", { class: name }, ...children);
}

/** @param {string} id - Of an element in index.html. */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** @param {HTMLFormElement} form @returns {Record<string, string>} */
export function valuesOf(form) {
  return Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
}

/**
 * Gives an element new children, but keeps the nodes that stay. The focus, a selection and typed text then survive.
 * @param {Element} parent @param {Child[]} children
 */
export function update(parent, ...children) {
  const olds = [...parent.childNodes];
  const news = nodes(children);
  olds.slice(news.length).forEach((old) => old.remove());
  news.forEach((fresh, index) => {
    const old = olds[index];
    if (!old) parent.append(fresh);
    else if (old.nodeName !== fresh.nodeName) old.replaceWith(fresh);
    else if (old instanceof Element && fresh instanceof Element) updateElement(old, fresh);
    else if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
  });
}

/** @param {Element} old @param {Element} fresh */
function updateElement(old, fresh) {
  for (const name of old.getAttributeNames()) {
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const name of HANDLERS) Reflect.set(old, name, Reflect.get(fresh, name));
  update(old, [...fresh.childNodes]);
}

/** @template {Element} E @param {E} element @param {Attributes} attributes @param {Child[]} children */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (HANDLERS.includes(name)) Reflect.set(element, name, value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== undefined && value !== false) element.setAttribute(name, String(value));
  }
  nodes(children).forEach((node) => element.append(node));
  return element;
}

/**
 * An absent child leaves an empty node, so that `update` finds its siblings in their places.
 * @param {Child[]} children
 */
function nodes(children) {
  return children.flat(2).map((child) => {
    if (child instanceof Node) return child;
    const text = child || child === 0 ? String(child) : "";
    return new Text(text.replace(DECEPTIVE, (found) => `\\u{${found.charCodeAt(0).toString(16)}}`));
  });
}
