// Reading something again and again, but not for a page in the background.

import { RequestError, sleep } from "./api.js";

/** The shortest time between two reads, which keeps the page within its limit of requests. */
const PAUSE_MS = 1000;
const RETRY_MS = 2000;
/** After this time without an answer, what was read before is no longer current. */
const LATE_MS = 5000;

export class Poll {
  /**
   * Calls `read()` now, `everyMs` after each call has ended, and after `soon()`; never twice at a time.  `source` hears
   * whether each call succeeds.
   */
  constructor(read, everyMs, source) {
    this.run(read, everyMs, source);
  }

  async run(read, everyMs, source) {
    for (;;) {
      const wanted = new Promise((resolve) => (this.soon = resolve));
      const late = setTimeout(() => source.fail({ message: "the gateway does not answer" }), LATE_MS);
      let pauseMs = everyMs;
      try {
        await read();
        source.succeed();
      } catch (error) {
        if (!(error instanceof RequestError)) reportError(error);
        source.fail(error);
        pauseMs = RETRY_MS;
      }
      clearTimeout(late);
      await Promise.all([sleep(PAUSE_MS), Promise.race([wanted, sleep(pauseMs)])]);
      if (document.hidden) await new Promise((show) => addEventListener("visibilitychange", show, { once: true }));
    }
  }
}
