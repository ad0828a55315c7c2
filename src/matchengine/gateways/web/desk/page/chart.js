// Candles and volumes.  Falling candles are filled, so they differ in more than their colour.

import { byId, drawing, element } from "./dom.js";
import { inFull } from "./figures.js";
import { drawLines } from "./lines.js";
import { Plot, axis, colour, exactly } from "./plot.js";
import uPlot from "./uplot/uPlot.esm.js";

const CANDLE_PX = 9;
const AXIS_PX = 80;
const LABEL_PX = 60;
const VOLUME_SHARE = 0.16;
/** The axis stretches to a line by at most this part of the candles' range, on each side.  More would flatten them. */
const LINE_REACH = 0.25;
const [MINUTE_MS, DAY_MS] = [60_000, 86_400_000];
/** Candles that are read. */
export const MAX_CANDLES = 500;

const [START, OPEN, HIGH, LOW, CLOSE, VOLUME, END] = [0, 1, 2, 3, 4, 5, 6];
const FIGURES = ["open", "high", "low", "close", "volume"];

const isDown = (candle) => candle[CLOSE] < candle[OPEN];
const ink = (candle) => (isDown(candle) ? "sell" : "buy");

export class Chart {
  constructor() {
    this.begin();
    this.shown = [];
    this.linesByOwner = {};
    this.draw = drawing(() => this.render());
    this.plot = new Plot(byId("chart"), this.options(), this.draw);
  }

  /** Forget the candles, until others are known. */
  begin() {
    this.candles = [];
    this.isKnown = false;
  }

  /** Show candles as `klines` has them. */
  show(found) {
    this.candles = found.map((candle) => candle.slice(0, END + 1).map(Number));
    this.isKnown = true;
    byId("chart-empty").textContent = found.why ?? "No trades yet.";
    this.draw();
  }

  /** The newest candle, or a new state of it. */
  take({ t, o, h, l, c, v, T }) {
    if (!this.isKnown) return;
    const candle = [t, o, h, l, c, v, T].map(Number);
    const last = this.candles.at(-1);
    if (last && last[START] > t) return;
    if (last?.[START] === t) this.candles.pop();
    this.candles.push(candle);
    if (this.candles.length > MAX_CANDLES) this.candles.shift();
    this.draw();
  }

  /** Replace the lines of one part of the page; see `drawLines`. */
  setLines(owner, lines) {
    this.linesByOwner[owner] = lines;
    byId("chart").setAttribute("aria-label", ["Candles", ...this.lines.map(({ text }) => text)].join("; "));
    this.draw();
  }

  get lines() {
    return Object.values(this.linesByOwner).flat();
  }

  render() {
    this.room = Math.max(1, Math.floor((this.plot.width - AXIS_PX) / CANDLE_PX));
    this.shown = this.candles.slice(-this.room);
    const last = this.shown.at(-1);
    if (last) this.lengthMs = last[END] + 1 - last[START];
    byId("chart-empty").hidden = !this.isKnown || this.shown.length > 0;
    // uPlot leaves out a bar without a height, and a candle that closes where it opened needs its line.
    const ends = this.shown.map((candle) => candle[CLOSE] * (1 + 1e-12));
    this.plot.show([this.column(START), this.column(VOLUME), this.column(HIGH), ends]);
    this.describe();
  }

  column(field) {
    return this.shown.map((candle) => candle[field]);
  }

  options() {
    const hollow = (candle) => (isDown(candle) ? "sell" : "paper");
    return {
      ms: 1,
      padding: [8, 0, 0, 0],
      series: [
        {},
        { ...this.bars(CANDLE_PX - 3, () => 0, ink), scale: "volume", alpha: 0.35 },
        this.bars(1, (candle) => candle[LOW], ink),
        { ...this.bars(CANDLE_PX - 3, (candle) => candle[OPEN], hollow), width: 1 },
      ],
      scales: {
        x: { range: () => this.times() },
        y: { range: () => this.prices() },
        volume: { range: (_plot, _least, most) => [0, (most || 1) / VOLUME_SHARE] },
      },
      axes: [
        axis({ size: 24, space: 90, grid: { show: false }, values: (plot, times) => this.labels(plot, times) }),
        axis({ size: AXIS_PX, space: 48, side: 1, values: exactly }),
      ],
      hooks: {
        draw: [(plot) => drawLines(plot, this.lines)],
        setCursor: [
          ({ cursor }) => {
            this.pointed = cursor.idx;
            this.describe();
          },
        ],
      },
    };
  }

  /** A series with a bar for each candle, from `foot(candle)` to the value in its column. */
  bars(widthPx, foot, fill) {
    const colours = (nameOf) => ({ values: () => this.shown.map(nameOf).map(colour) });
    const disp = {
      y0: { values: () => this.shown.map(foot) },
      y1: { values: (plot, series) => plot.data[series] },
      fill: colours(fill),
      stroke: colours(ink),
    };
    return { width: 0, points: { show: false }, paths: uPlot.paths.bars({ size: [0.8, widthPx], disp }) };
  }

  /** The newest candle is at the right edge, and each has the same width, however many there are. */
  times() {
    if (!this.shown.length) return [null, null];
    const end = this.shown.at(-1)[START] + this.lengthMs / 2;
    return [end - this.room * this.lengthMs, end];
  }

  /** With room for the volumes below. */
  prices() {
    if (!this.shown.length) return [null, null];
    const lowest = Math.min(...this.column(LOW));
    const highest = Math.max(...this.column(HIGH));
    const reach = LINE_REACH * (highest - lowest);
    const near = this.lines.map(({ price }) => price).filter((price) => price > lowest - reach && price < highest + reach);
    const low = Math.min(lowest, ...near);
    const high = Math.max(highest, ...near);
    const margin = (high - low) / 50 || high / 100;
    return [low - margin - (high - low + 2 * margin) * 1.3 * VOLUME_SHARE, high + margin];
  }

  labels(plot, times) {
    const clock = { timeStyle: this.lengthMs < MINUTE_MS ? "medium" : "short", hourCycle: "h23" };
    const areDays = times[1] - times[0] >= DAY_MS;
    const { format } = new Intl.DateTimeFormat(undefined, areDays ? { month: "short", day: "numeric" } : clock);
    // A label at the left edge would be cut.
    return times.map((time) => (plot.valToPos(time, "x") < LABEL_PX / 2 ? "" : format(time)));
  }

  /** The candle at the pointer, or else the newest one. */
  describe() {
    const candle = this.shown[this.pointed] ?? this.shown.at(-1);
    // Without a candle the parts are blank, and keep their room.
    const parts = candle ? inWords(candle) : ["", ...FIGURES].fill("\u00a0");
    byId("candle").replaceChildren(...parts.map((part) => element("span", {}, `${part} `)));
  }
}

function inWords([start, ...figures]) {
  const time = new Date(start).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });
  return [time, ...FIGURES.map((name, at) => `${name} ${inFull(figures[at])}`)];
}
