// What the charts share: a sharp canvas in the colours of the page.

import { drawing } from "./dom.js";

/** As `drawing`; it also draws when the size of the canvas or the colours of the system change. */
export function painting(canvas, paint) {
  const draw = drawing(() => paint(emptied(canvas)));
  new ResizeObserver(draw).observe(canvas);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);
  return draw;
}

function emptied(canvas) {
  const { width, height } = canvas.getBoundingClientRect();
  canvas.width = width * devicePixelRatio;
  canvas.height = height * devicePixelRatio;
  const context = canvas.getContext("2d");
  context.scale(devicePixelRatio, devicePixelRatio);
  const style = getComputedStyle(canvas);
  context.font = `12px ${style.fontFamily}`;
  return { context, width, height, colour: (name) => style.getPropertyValue(`--${name}`) };
}
