// One intention acts once, and on what was meant.  A click that is held back says so.

import { notify } from "./notices.js";

/** The usual limit of a double click, and more than a person needs to see that a list has moved. */
const REACTION_MS = 500;
const FINGER_PX = 30;
const HELD_BACK = "held back";
const MOVED = "Not sent: the list moved under the pointer. Look again, and click what you mean.";

/** The forms and buttons whose requests have no answer yet. */
const unanswered = new WeakSet();
/** The buttons that have just taken another's place under the pointer. */
const intruders = new WeakSet();
/** Where the pointer is, the `button` of a list that it is on, and whether it `isPressed`. */
let aim = {};
let lastClick;

export const isUnanswered = (control) => unanswered.has(control);

/** Run the `action` of a form or a button, unless its last one is still running.  `name` says what was asked for. */
export async function once(control, name, action) {
  if (unanswered.has(control)) return holdBack(name);
  notify("", false, HELD_BACK);
  unanswered.add(control);
  try {
    return await action();
  } finally {
    unanswered.delete(control);
  }
}

export function holdBack(name) {
  notify(`${name}: not sent, because the request before it had no answer yet.`, true, HELD_BACK);
}

/** Keep double clicks, a held Enter key and moving lists from all buttons of the document. */
export function guardButtons() {
  document.addEventListener("click", judgeClick, true);
  document.addEventListener("keydown", (event) => event.repeat && event.key === "Enter" && event.preventDefault(), true);
  for (const kind of ["pointermove", "pointerdown", "pointerup"]) document.addEventListener(kind, takeAim, true);
  // Any change can move a list, also one in a panel above it.
  new MutationObserver(checkAim).observe(document.body, { subtree: true, childList: true, attributeFilter: ["hidden"] });
}

const listButtonOf = (target) => target?.closest("td button");

function takeAim({ clientX: x, clientY: y, target, buttons }) {
  aim = { x, y, button: listButtonOf(target), isPressed: buttons > 0 };
}

function checkAim() {
  if (!aim.button) return;
  const button = listButtonOf(document.elementFromPoint(aim.x, aim.y));
  if (button === aim.button) return;
  // A press that ends on another element is no click at all.
  if (aim.isPressed) notify(MOVED, true, HELD_BACK);
  aim.button = button;
  if (!button || intruders.has(button)) return;
  intruders.add(button);
  button.ariaDisabled = "true";
  setTimeout(() => {
    intruders.delete(button);
    button.ariaDisabled = null;
  }, REACTION_MS);
}

function judgeClick(event) {
  const isRepeated = event.detail > 1 || isSecondTap(event);
  lastClick = event;
  const button = event.target.closest("button");
  // A key acts on the button that has the focus, wherever that has moved.
  const isByKey = event.detail === 0;
  if (!button || isByKey) return;
  if (isRepeated) notify("A double click counts as one click.", false, HELD_BACK);
  else if (intruders.has(button)) notify(MOVED, true, HELD_BACK);
  else return;
  event.preventDefault();
  event.stopPropagation();
}

/** Not every browser counts taps as it counts clicks. */
function isSecondTap({ pointerType, timeStamp, clientX, clientY }) {
  if (pointerType !== "touch" || !lastClick) return false;
  const distancePx = Math.hypot(clientX - lastClick.clientX, clientY - lastClick.clientY);
  return distancePx < FINGER_PX && timeStamp - lastClick.timeStamp < REACTION_MS;
}
