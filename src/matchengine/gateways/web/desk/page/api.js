// Requests to the gateway, with or without a key, and sockets that come back after every failure.

import { timeOf } from "./dom.js";

const SILENT_MS = 15_000;
const SHORTEST_PAUSE_MS = 250;
const LONGEST_PAUSE_MS = 4_000;
/** How long a signed request may be in flight; the longest time that the gateway allows. */
const WINDOW_MS = 60_000;
/** More than the gateway needs for any answer.  Through a network that is gone, a browser waits for many minutes. */
const TIMEOUT_MS = 30_000;
const REPEAT_MS = 1000;
const PING = "ping";
/** The code with which the gateway turns a request away unread, because its signature is too old. */
const TOO_OLD = -1021;
/** The status of a timeout at a proxy, after which the request may still take effect. */
const TIMED_OUT = 408;
/** The statuses of a request beyond a limit, which has had no effect. */
const OVER_LIMIT = [418, 429];
/** A limit turns a request away unread, and the page cannot see whether that was the browser's own resend. */
const MAYBE_RESENT = "If the connection broke, an earlier attempt may have taken effect, so check before you try again";
/** The code for what is beyond the retention of the journal. */
export const NOT_KEPT = -1127;

/** A request has failed.  Without a `status` there was no answer, and it is not known what has become of it. */
export class RequestError extends Error {
  constructor({ code, msg, detail, data }, status) {
    // The `msg` is Binance's, for programs.
    super(detail ?? msg);
    if (data?.retryAfter) {
      const endMs = Date.now() + data.retryAfter - data.serverTime;
      this.message = `${this.message.replace(/\.$/, "")}; refused until ${timeOf(endMs)}`;
    }
    Object.assign(this, { code, data, status });
  }
}

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Parse JSON.  A field with an integer that a float would round, such as an order id of futures, becomes a string. */
const parse = (text) => JSON.parse(text.replace(/("\w+":)(\d{16,})(?=[,}])/g, '$1"$2"'));

/** The gateway counts the page apart from bots, and lets it send `explain` and `extended` under Binance's rules too. */
const PAGE_HEADER = "X-Matchengine-Page";
let ownHeaders = { [PAGE_HEADER]: "1" };

/** From now on the page spends only the limit of this key, and not that of the visitors at its address. */
export function useKey(signer) {
  ownHeaders = signer.headers;
}

/**
 * Equal bytes are one click, and the clock of a test venue may stand still.  So each request has a slightly different
 * window.
 */
const randomWindow = () => (WINDOW_MS - Math.random() * 1000).toFixed(3);

async function ask(address, method = "GET", headers = ownHeaders) {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const response = await fetch(address, { method, headers, signal }).catch(() => null);
  const body = await response?.text().then(parse).catch(() => null);
  if (response && !response.ok) throw new RequestError(body ?? { msg: response.statusText }, response.status);
  if (!body) throw new RequestError({ msg: "the gateway does not answer" });
  return body;
}

export const get = (path, values = {}) => ask(`${path}?${new URLSearchParams(values)}`);

/** For the failure of a request for a list: no rows, with the reason as `why`, if they are no longer kept. */
export function noneKept(error) {
  if (error.code !== NOT_KEPT) throw error;
  const since = new Date(error.data.completeSince).toLocaleString();
  return Object.assign([], { why: `No longer kept; complete since ${since}.` });
}

/** Signs requests with a key.  The secret is imported so that it cannot be read back from here. */
export class Signer {
  static async create(key, secret) {
    const msg = "browsers allow that only over HTTPS, or on localhost. The venue file needs https = true";
    if (!crypto.subtle) throw new RequestError({ msg });
    const algorithm = { name: "HMAC", hash: "SHA-256" };
    const bytes = new TextEncoder().encode(secret);
    const signer = new Signer(key, await crypto.subtle.importKey("raw", bytes, algorithm, false, ["sign"]));
    // Only with this signature does a public request count for the key.
    signer.headers = { [PAGE_HEADER]: await signer.signature("page"), "X-MBX-APIKEY": key };
    return signer;
  }

  constructor(key, secret) {
    this.key = key;
    this.secret = secret;
    /** Called with the error if a read is refused for its key. */
    this.onRefused = () => {};
  }

  /** The gateway's clock counts, and that of this machine may be wrong.  Requests that start together ask once. */
  async serverTime() {
    this.asking ??= ask("/api/v3/time", "GET", this.headers).finally(() => (this.asking = null));
    return (await this.asking).serverTime;
  }

  async signature(text) {
    const bytes = await crypto.subtle.sign("HMAC", this.secret, new TextEncoder().encode(text));
    return Array.from(new Uint8Array(bytes), (byte) => byte.toString(16).padStart(2, "0")).join("");
  }

  /** A function that sends the request, with the same bytes each time. */
  async signed(method, path, values) {
    const timestamp = await this.serverTime();
    const query = new URLSearchParams({ ...values, recvWindow: randomWindow(), timestamp }).toString();
    const address = `${path}?${query}&signature=${await this.signature(query)}`;
    return () => ask(address, method, this.headers);
  }

  async read(path, values = {}) {
    const send = await this.signed("GET", path, values);
    return send().catch((error) => {
      if (error.status === 401) this.onRefused(error);
      throw error;
    });
  }

  /**
   * Change something, and repeat the request until its outcome is known; `onRepeat()` is called before each
   * repetition.  Returns null if the outcome stays unknown.  After an error the request has had no effect, unless
   * the error says otherwise.
   */
  async change(method, path, values, onRepeat) {
    const send = await this.signed(method, path, values);
    const endMs = Date.now() + WINDOW_MS;
    for (let isRepeated = false; ; isRepeated = true) {
      try {
        return await send();
      } catch (error) {
        // These say nothing about an earlier attempt, which the browser may have made by itself.
        if (error.code === TOO_OLD || (isRepeated && error.status === 401)) return null;
        const isOverLimit = OVER_LIMIT.includes(error.status);
        if (isOverLimit) error.message = `${error.message.replace(/\.$/, "")}. ${MAYBE_RESENT}`;
        const awaitsEarlierOutcome = isRepeated && isOverLimit;
        const isRefusal = error.status < 500 && error.status !== TIMED_OUT;
        if (isRefusal && !awaitsEarlierOutcome) throw error;
      }
      if (Date.now() > endMs) return null;
      onRepeat();
      await sleep(REPEAT_MS);
    }
  }

  /** The parameters of a signed request by WebSocket, which are signed in alphabetical order. */
  async parameters() {
    const serverTime = await this.serverTime();
    const signature = await this.signature(`apiKey=${this.key}&recvWindow=${WINDOW_MS}&timestamp=${serverTime}`);
    return { apiKey: this.key, recvWindow: WINDOW_MS, timestamp: serverTime, signature };
  }
}

/** A socket that connects again when it is closed, or when nothing has come for a time. */
export class Socket {
  /**
   * `onOpen(socket)` is called after each connection, `onMessage(data)` for each message.  With the method `probe`, it
   * asks whether the gateway is still there when there is nothing else to hear.  `onClose(error)` gets the reason.
   */
  constructor(path, { onOpen = () => {}, onMessage, onClose = () => {}, probe = "" }) {
    this.path = path;
    this.handlers = { onOpen, onMessage, onClose };
    this.probe = probe;
    this.pauseMs = SHORTEST_PAUSE_MS;
    this.connect();
  }

  connect() {
    const socket = new WebSocket(`${location.protocol.replace("http", "ws")}//${location.host}${this.path}`);
    this.socket = socket;
    this.beganMs = this.heardMs = Date.now();
    this.timer = setInterval(() => this.look(), 1000);
    socket.onopen = () => this.handlers.onOpen(this);
    socket.onmessage = (event) => {
      this.heardMs = Date.now();
      const message = parse(event.data);
      if (message.id !== PING) this.handlers.onMessage(message);
    };
    socket.onclose = () => this.restart();
  }

  /** A connection through a network that is gone, as after the sleep of a laptop, is never closed by itself. */
  look() {
    const silentMs = Date.now() - this.heardMs;
    if (silentMs > SILENT_MS) this.restart();
    else if (this.probe && silentMs > SILENT_MS / 3 && this.socket.readyState === WebSocket.OPEN) {
      this.send({ id: PING, method: this.probe });
    }
  }

  restart(error = { message: "the gateway does not answer" }) {
    this.end();
    this.handlers.onClose(error);
    // A connection that ends at once, because the market has gone for example, is not tried again and again.
    if (Date.now() - this.beganMs > LONGEST_PAUSE_MS) this.pauseMs = SHORTEST_PAUSE_MS;
    this.timer = setTimeout(() => this.connect(), this.pauseMs);
    this.pauseMs = Math.min(this.pauseMs * 2, LONGEST_PAUSE_MS);
  }

  send(message) {
    this.socket.send(JSON.stringify(message));
  }

  /** Hear nothing more.  The browser itself may wait a minute for the other side before it tells that it has closed. */
  end() {
    clearTimeout(this.timer); // also ends an interval
    const { socket } = this;
    if (!socket) return;
    this.socket = socket.onopen = socket.onmessage = socket.onclose = null;
    socket.close();
  }
}
