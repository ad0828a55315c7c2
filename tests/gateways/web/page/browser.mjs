// As much of a browser as the page needs.  Sockets and answers of the gateway are in the hands of the tests.

class Element {
  children = [];
  dataset = {};
  style = { setProperty() {} };
  value = "";
  /** As a form, it has every field that is asked for. */
  elements = new Proxy({}, { get: (fields, name) => (fields[name] ??= new Element()) });

  get rows() {
    return this.children;
  }
  get cells() {
    return this.children;
  }
  get options() {
    return this.children;
  }
  get firstChild() {
    return this.children[0];
  }
  get textContent() {
    return this.children.map((child) => child.data ?? child.textContent).join(" ").replaceAll("\u00a0", "").trim();
  }
  set textContent(text) {
    this.children = [{ data: String(text) }];
  }
  append(...children) {
    this.children.push(...children.map((child) => (typeof child === "object" ? child : { data: String(child) })));
  }
  replaceChildren(...children) {
    this.children = [];
    this.append(...children);
  }
  insertBefore(child, next) {
    child.remove = () => this.children.splice(this.children.indexOf(child), 1);
    this.children.splice(next ? this.children.indexOf(next) : Infinity, 0, child);
  }
  addEventListener(kind, listener) {
    this[`on${kind}`] = listener;
  }
  closest() {
    return this;
  }
  setAttribute() {}
  reset() {}
  close() {}
  showModal() {}
}

const elements = {};
export const byId = (id) => (elements[id] ??= new Element());

/** All sockets of the page, newest last. */
export const sockets = [];

class FakeSocket {
  static OPEN = 1;
  readyState = 1;
  sent = [];

  constructor(address) {
    this.address = address;
    sockets.push(this);
  }
  send(text) {
    this.sent.push(JSON.parse(text));
  }
  hear(message) {
    this.onmessage?.({ data: JSON.stringify(message) });
  }
  /** The other side is gone, so that the browser does not tell yet that this is closed. */
  close() {}
}

/** Requests that wait for an answer: `[path, options, answer]`. */
export const requests = [];

/** Let everything happen that can happen now. */
export async function turns() {
  for (let turn = 0; turn < 20; turn += 1) await new Promise(setImmediate);
}

/** Answer the requests whose path begins so; returns how many there were. */
export async function answer(path, body, status = 200) {
  await turns();
  const found = requests.filter(([wanted]) => wanted.replace(/^\/(api\/v3\/)?/, "").startsWith(path));
  for (const each of found) {
    requests.splice(requests.indexOf(each), 1);
    each[2](Response.json(body, { status }));
  }
  await turns();
  return found.length;
}

const storage = (items = new Map()) => ({
  getItem: (name) => items.get(name) ?? null,
  setItem: (name, value) => items.set(name, String(value)),
  removeItem: (name) => items.delete(name),
});
Object.assign(globalThis, {
  document: Object.assign(new Element(), {
    getElementById: byId,
    createElement: () => new Element(),
    documentElement: new Element(),
    body: new Element(),
  }),
  location: { protocol: "http:", host: "gateway", hash: "" },
  history: { replaceState: (_state, _title, hash) => (location.hash = hash) },
  sessionStorage: storage(),
  // No element gets a size, so nothing is plotted.
  ResizeObserver: class {
    observe() {}
  },
  MutationObserver: class {
    observe() {}
  },
  FormData: class {
    constructor({ elements }) {
      return Object.entries(elements).map(([name, { value }]) => [name, value]);
    }
  },
  Option: Element,
  WebSocket: FakeSocket,
  matchMedia: () => new Element(),
  getComputedStyle: () => ({ getPropertyValue: () => "" }),
  requestAnimationFrame: queueMicrotask,
  addEventListener() {},
  fetch: (path, options) => new Promise((resolve) => requests.push([path, options, resolve])),
});
const subtle = { importKey: async () => "key", sign: async () => new ArrayBuffer(32) };
Object.defineProperties(globalThis, {
  crypto: { value: { subtle, randomUUID: () => "a-name" } },
  localStorage: { value: storage() },
});
