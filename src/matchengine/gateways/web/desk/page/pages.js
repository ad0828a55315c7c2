// The two buttons below a list that is shown a page at a time.

import { byId } from "./dom.js";

export class PageButtons {
  /** `turns` has a function for the id of each button: first that of the way back. */
  constructor(turns) {
    this.buttons = Object.keys(turns).map(byId);
    for (const button of this.buttons) {
      button.onclick = () => {
        this.allow(false, false);
        this.pressed = button;
        turns[button.id]();
        // On a phone, the page begins far above its buttons.
        const panel = button.closest("section");
        if (panel.getBoundingClientRect().top < 0) panel.scrollIntoView();
      };
    }
  }

  /** Enable the buttons.  That which was pressed has lost the focus while it was disabled, and gets it back. */
  allow(mayGoBack, mayGoOn) {
    const [back, on] = this.buttons;
    back.disabled = !mayGoBack;
    on.disabled = !mayGoOn;
    const heir = this.pressed && [this.pressed, back, on].find((button) => !button.disabled);
    if (!heir) return;
    const hasMovedOn = ![document.body, this.pressed].includes(document.activeElement);
    if (!hasMovedOn) heir.focus({ preventScroll: true });
    this.pressed = null;
  }
}
