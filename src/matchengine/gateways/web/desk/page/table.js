// A table that follows a list.  Only cells that differ are replaced, so a button does not vanish under a finger, and
// keeps the focus.

import { byId, element, row } from "./dom.js";
import { once } from "./once.js";

/** The state of a button is no reason to replace it. */
const isSame = (cell, old) => (cell.className === "actions" ? cell.textContent === old.textContent : cell.isEqualNode(old));

export class Table {
  /**
   * `columns` has for each heading a function from an item to its cell, as `row` takes it.  `key(item)` tells which
   * rows are the same, and `none` is shown if there are none.  `actions` has for the text of each button a function
   * of the item, `offers(item)` chooses among these texts, and `name(item)` completes them for a screen reader.
   */
  constructor(id, columns, { key = () => "", none = "", actions, offers = () => Object.keys(actions), name } = {}) {
    const button = (item) => (value) => element("button", { value, ariaLabel: `${value} ${name(item)}` }, value);
    const buttons = (item) => [element("span", {}, ...offers(item).map(button(item))), "actions"];
    this.columns = Object.entries(actions ? { ...columns, Actions: buttons } : columns);
    this.key = (item) => String(key(item));
    this.none = none;
    this.items = [];
    this.caption = element("caption", {});
    this.body = element("tbody", { onclick: ({ target }) => target.value && this.act(actions, target) });
    const heads = this.columns.map(([text]) => element("th", { className: text === "Actions" ? "actions" : "" }, text));
    byId(id).replaceChildren(this.caption, element("thead", {}, element("tr", {}, ...heads)), this.body);
  }

  act(actions, button) {
    const item = this.items[button.closest("tr").sectionRowIndex];
    once(button, button.ariaLabel, () => actions[button.value](item));
  }

  /** Show these items.  If there are none, their `why` may tell the reason. */
  show(items) {
    const { body } = this;
    const keys = items.map(this.key);
    this.items = items;
    this.caption.textContent = items.length ? "" : (items.why ?? this.none);
    for (const old of [...body.rows]) if (!keys.includes(old.dataset.key)) old.remove();
    items.forEach((item, place) => {
      const [old, line] = [body.rows[place], this.rowOf(item)];
      if (old?.dataset.key !== keys[place]) return body.insertBefore(line, old ?? null);
      [...line.cells].forEach((cell, at) => isSame(cell, old.cells[at]) || old.cells[at].replaceWith(cell));
    });
    while (body.rows.length > items.length) body.lastChild.remove();
  }

  /** Show nothing, until the items are known. */
  clear() {
    this.show(Object.assign([], { why: "Reading …" }));
  }

  rowOf(item) {
    const line = row(this.columns.map(([, cellOf]) => cellOf(item)));
    line.dataset.key = this.key(item);
    // On a phone a row is a card, in which each cell has its heading.
    this.columns.forEach(([heading], at) => (line.cells[at].dataset.heading = heading));
    return line;
  }
}
