// Light or dark: as the system has it, until the visitor chooses.

import { byId } from "./dom.js";

const STORED = "matchengine-theme";

/** Give the button its function.  `onChange()` has to draw again what is no part of the document. */
export function offerThemes(onChange = () => {}) {
  const { style } = document.documentElement;
  style.colorScheme = localStorage.getItem(STORED) ?? "";
  byId("theme").onclick = () => {
    const isDark = style.colorScheme ? style.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    style.colorScheme = isDark ? "light" : "dark";
    localStorage.setItem(STORED, style.colorScheme);
    onChange();
  };
}
