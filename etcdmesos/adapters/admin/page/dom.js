// Updates the DOM to match a description.  Only differences are applied, so the selection, open menus
// and the focus are kept.  Strings are always inserted as text, never as HTML.

const SVG = "http://www.w3.org/2000/svg";

/** Describes an element.  A name such as ".value" sets a property.  Null and false children are skipped. */
export function h(tag, attributes, ...children) {
  return { tag, attributes: attributes ?? {}, children: flat(children) };
}

/** Gives `element` exactly these children. */
export function show(element, ...children) {
  const wanted = flat(children);
  while (element.childNodes.length > wanted.length) element.lastChild.remove();
  wanted.forEach((child, index) => {
    const there = element.childNodes[index];
    if (there && fits(there, child)) update(there, child);
    else if (there) there.replaceWith(made(child, element));
    else element.append(made(child, element));
  });
}

function flat(children) {
  return children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false);
}

function fits(node, wanted) {
  if (wanted.tag === undefined) return node.nodeType === Node.TEXT_NODE;
  return node.localName === wanted.tag && (node.key ?? null) === (wanted.attributes.key ?? null);
}

function made(wanted, parent) {
  if (wanted.tag === undefined) return document.createTextNode(String(wanted));
  const drawn = wanted.tag === "svg" || parent.namespaceURI === SVG;
  const element = drawn ? document.createElementNS(SVG, wanted.tag) : document.createElement(wanted.tag);
  element.key = wanted.attributes.key;
  update(element, wanted);
  return element;
}

function update(node, wanted) {
  if (wanted.tag === undefined) {
    if (node.data !== String(wanted)) node.data = String(wanted);
    return;
  }
  if (node.description === wanted) return;
  node.description = wanted;
  show(node, wanted.children); // first, because the value of a select needs its options
  for (const { name } of [...node.attributes]) {
    // The browser sets `open` when the user expands an element.
    if (!(name in wanted.attributes) && name !== "open") node.removeAttribute(name);
  }
  for (const [name, value] of Object.entries(wanted.attributes)) {
    if (name === "key") continue;
    if (name.startsWith("on")) node[name] = value;
    else if (name.startsWith(".")) {
      if (node[name.slice(1)] !== value) node[name.slice(1)] = value;
    } else if (value === false || value === null || value === undefined) node.removeAttribute(name);
    else if (node.getAttribute(name) !== String(value)) node.setAttribute(name, value === true ? "" : value);
  }
}
