// The best levels of the book.  Each event has all of them, so none can be left over from before.

import { Depth } from "./depth.js";
import { byId, drawing, row } from "./dom.js";
import { decimalsOf, grouped, inSteps } from "./figures.js";

/** Levels of each side in the ladder. */
const SHOWN = 12;
/** A level with this many times the median quantity is a wall.  On its scale, no other level could be seen. */
const WALL_TIMES = 500;

export class Book {
  constructor() {
    this.begin();
    this.own = new Set();
    /** The market's row of `/markets`. */
    this.terms = null;
    // The rows stay, and only their texts change: a click needs the same element from its beginning to its end.
    this.rows = { bids: byId("bids"), asks: byId("asks") };
    for (const table of Object.values(this.rows)) {
      table.append(...Array.from({ length: SHOWN }, () => row(["\u00a0", "", ""])));
    }
    this.draw = drawing(() => this.render());
    this.depth = new Depth(this.draw);
  }

  /** Forget the levels, and up to which update they are known. */
  begin() {
    this.found = { lastUpdateId: -1 };
  }

  /** Show an event, or a reading of the book, unless a later one is known. */
  take(found) {
    if (found.lastUpdateId < this.found.lastUpdateId) return;
    this.found = found;
    this.draw();
  }

  /** The best levels of a side, each with the total up to it. */
  best(side) {
    let total = 0;
    return (this.found[side] ?? []).map((level) => {
      const { price, qty: quantity } = inSteps({ price: level[0], qty: level[1] }, this.terms);
      total = Number((total + Number(quantity)).toPrecision(12));
      return { price, quantity, total };
    });
  }

  render() {
    const [bids, asks] = [this.best("bids"), this.best("asks")];
    const scaled = beforeWalls(bids, asks);
    const most = Math.max(0, ...scaled.flatMap((side) => side.slice(0, SHOWN)).map(({ total }) => total));
    this.ladder(bids, asks, most);
    this.depth.show(bids, asks, scaled.flat());
  }

  ladder(bids, asks, most) {
    // The best prices of both sides meet in the middle.
    [...this.rows.bids.rows].forEach((line, place) => this.fill(line, bids[place], most));
    [...this.rows.asks.rows].reverse().forEach((line, place) => this.fill(line, asks[place], most));
    byId("spread").textContent = this.found.bids ? spread(bids, asks) : "";
  }

  fill(line, level, most) {
    const { price, quantity, total } = level ?? { price: "", quantity: "", total: 0 };
    const texts = level ? [price, quantity, total.toFixed(decimalsOf(quantity))].map(grouped) : ["\u00a0", "", ""];
    texts.forEach((text, place) => {
      const { firstChild } = line.cells[place];
      if (firstChild.data !== text) firstChild.data = text;
    });
    line.className = price && this.own.has(Number(price)) ? "mine" : "";
    line.dataset.price = price;
    line.style.setProperty("--share", total ? `${100 * Math.min(1, total / most)}%` : "0");
  }
}

/** The levels of each side that set the scale: those in front of its first wall. */
function beforeWalls(...sides) {
  const quantities = sides.flat().map(({ quantity }) => Number(quantity));
  const median = quantities.sort((one, other) => one - other)[Math.floor((quantities.length - 1) / 2)];
  const near = sides.map((levels) => {
    const wall = levels.findIndex(({ quantity }) => quantity > WALL_TIMES * median);
    return wall < 0 ? levels : levels.slice(0, wall);
  });
  return near.flat().length ? near : sides;
}

function spread([bid], [ask]) {
  if (!bid || !ask) return `no orders on ${bid || ask ? "one side" : "either side"}`;
  const distance = grouped(Math.abs(ask.price - bid.price).toFixed(decimalsOf(ask.price)));
  // An auction collects orders that cross.
  return `${ask.price - bid.price < 0 ? "crossed by" : "spread"} ${distance}`;
}
