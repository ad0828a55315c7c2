// Small helpers for the document.  Nothing here takes HTML, so no text of others can become markup.

export const byId = (id) => document.getElementById(id);

/** A row of a table; a cell is a text, or [text, class]. */
export function row(cells, className = "") {
  const tr = document.createElement("tr");
  tr.className = className;
  for (const cell of cells) {
    const [text, name] = Array.isArray(cell) ? cell : [cell, ""];
    const td = tr.insertCell();
    td.className = name;
    td.append(text);
  }
  return tr;
}

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
export const timeOf = (ms) => clock.format(ms);

/** Runs `draw` before the next picture, once for any number of calls. */
export function drawing(draw) {
  let isWaiting = false;
  return () => {
    if (isWaiting) return;
    isWaiting = true;
    requestAnimationFrame(() => {
      isWaiting = false;
      draw();
    });
  };
}
