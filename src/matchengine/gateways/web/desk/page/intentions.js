// The names under which an operator's changes take effect once: the number of a deposit, or the id of a request for a
// key.  A name is stored before its change is sent, so that it outlives a reload and the tab.

/** The status of a refusal of the change itself.  That of a key or of a limit says nothing of an earlier attempt. */
const REFUSED = 400;

export class Intention {
  /** Two changes are one intention if they have the same `terms`, until one of them has had an answer. */
  constructor(...terms) {
    this.place = `matchengine-unanswered ${JSON.stringify(terms)}`;
  }

  /** Call `send(name)` with the name of the attempt that has had no answer, or else with that from `makeName()`. */
  async carryOut(makeName, send) {
    const name = localStorage.getItem(this.place) ?? (await makeName());
    localStorage.setItem(this.place, name);
    try {
      const answer = await send(name);
      localStorage.removeItem(this.place);
      return answer;
    } catch (error) {
      if (error.status === REFUSED) localStorage.removeItem(this.place);
      throw error;
    }
  }
}
