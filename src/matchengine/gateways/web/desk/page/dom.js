// Small helpers for the document.  Nothing here takes HTML, so no text of others can become markup.

export const byId = (id) => document.getElementById(id);

/** An element with these properties, and with texts or elements in it. */
export function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

/** A row of a table; a cell is a text or an element, or one of them and a class. */
export function row(cells, className = "") {
  const cellOf = ([content, name = ""]) => element("td", { className: name }, content);
  return element("tr", { className }, ...cells.map((cell) => cellOf([cell].flat())));
}

/** The content of a cell, with a small line below it. */
export const withNote = (content, note) => element("span", {}, content, element("span", { className: "note" }, note));

/** Set a text, unless it is there: a screen reader would say it again. */
export function setText(id, text) {
  if (byId(id).textContent !== text) byId(id).textContent = text;
}

/** Set the choices of a select, unless they are there: its list would close. */
export function setOptions(select, values) {
  const { value, options } = select;
  if (JSON.stringify(values) === JSON.stringify(Array.from(options, (option) => option.value))) return;
  select.replaceChildren(...values.map((each) => new Option(each, each, false, each === value)));
}

/** `SOME_NAME`, `some-name` or `some name` as "Some name". */
export const inWords = (name) => name[0].toUpperCase() + name.slice(1).toLowerCase().replace(/[_-]/g, " ");

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const calendar = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });
let aheadMs = 0;
const isToday = (ms) => new Date(ms).toDateString() === new Date(Date.now() + aheadMs).toDateString();

/** The market's time decides which day is today.  On a test venue, it is not the browser's time. */
export function setMarketTime(ms) {
  aheadMs = ms - Date.now();
}

/** The time of the day, after the date unless that is today. */
export const timeOf = (ms) => (isToday(ms) ? clock.format(ms) : `${calendar.format(ms)}, ${clock.format(ms)}`);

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
