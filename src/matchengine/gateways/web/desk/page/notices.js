// Sentences at the foot of the window.  Each has a subject, and replaces the earlier sentence about it.

import { byId, element } from "./dom.js";

const NOTICE_MS = 8000;
/** More would cover a phone's screen. */
const MAX_NOTICES = 3;

/** By their subjects, the oldest first. */
const notices = new Map();

/** Show a sentence: a failure until it is dismissed, anything else for a while.  An empty one withdraws the last. */
export function notify(text, isFailure = false, subject = "answer") {
  const earlier = notices.get(subject);
  // A screen reader would say it again.
  if (earlier?.line.textContent === text) return;
  withdraw(subject);
  if (!text) return;
  if (notices.size === MAX_NOTICES) withdraw(leastImportant());
  const line = element("p", { className: isFailure ? "failure" : "" }, text);
  const timer = isFailure ? null : setTimeout(() => withdraw(subject), NOTICE_MS);
  notices.set(subject, { line, isFailure, timer });
  byId("notice-text").insertBefore(line, null);
  byId("notice").className = "";
}

export const isShown = (subject) => notices.has(subject);

export function dismiss() {
  for (const subject of notices.keys()) withdraw(subject);
}

/** A busy bot's fills must not push a failure out. */
function leastImportant() {
  const subjects = [...notices.keys()];
  return subjects.find((subject) => !notices.get(subject).isFailure) ?? subjects[0];
}

function withdraw(subject) {
  const notice = notices.get(subject);
  if (!notice) return;
  clearTimeout(notice.timer);
  notice.line.remove();
  notices.delete(subject);
  // Only from the eye: a screen reader would not tell of a notice in an element that appears with it.
  if (!notices.size) byId("notice").className = "hidden";
}
