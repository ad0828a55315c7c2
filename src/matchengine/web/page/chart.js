// Candles and volumes on a canvas.  Falling candles are filled, so they differ in more than their colour.

import { painting } from "./canvas.js";
import { byId } from "./dom.js";

const CANDLE_PX = 9;
const AXIS_PX = 64;
const FOOT_PX = 20;
const VOLUME_SHARE = 0.18;
/** Candles that are read. */
export const MOST = 500;

const [START, OPEN, HIGH, LOW, CLOSE, VOLUME] = [0, 1, 2, 3, 4, 5];

export class Chart {
  constructor() {
    this.canvas = byId("chart");
    this.begin();
    this.pointed = null;
    this.draw = painting(this.canvas, (surface) => this.render(surface));
    this.canvas.addEventListener("pointermove", (event) => this.point(event.offsetX));
    this.canvas.addEventListener("pointerleave", () => this.point(null));
  }

  /** Forget the candles, until others are known. */
  begin() {
    this.candles = [];
    this.isKnown = false;
  }

  /** Show candles as `klines` has them. */
  show(found) {
    this.candles = found.map((candle) => candle.slice(0, 6).map(Number));
    this.isKnown = true;
    this.draw();
  }

  /** The newest candle, or a new state of it. */
  take({ t, o, h, l, c, v }) {
    if (!this.isKnown) return;
    const candle = [t, o, h, l, c, v].map(Number);
    const last = this.candles.at(-1);
    if (last && last[START] > t) return;
    if (last?.[START] === t) this.candles.pop();
    this.candles.push(candle);
    if (this.candles.length > MOST) this.candles.shift();
    this.draw();
  }

  point(x) {
    this.pointed = x;
    this.draw();
  }

  render(surface) {
    const shown = this.candles.slice(-Math.max(1, Math.floor((surface.width - AXIS_PX) / CANDLE_PX)));
    byId("chart-empty").hidden = !this.isKnown || shown.length > 0;
    if (!shown.length) {
      byId("candle").textContent = "";
      return;
    }
    const frame = new Frame(surface, shown);
    frame.axes();
    shown.forEach((candle, place) => frame.candle(candle, place));
    const pointed = this.pointed === null ? shown.length - 1 : Math.floor((this.pointed - frame.left) / CANDLE_PX);
    const candle = shown[Math.min(Math.max(pointed, 0), shown.length - 1)];
    if (this.pointed !== null) frame.mark(shown.indexOf(candle));
    byId("candle").textContent = describe(candle);
  }
}

function describe([start, open, high, low, close, volume]) {
  const time = new Date(start).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" });
  return `${time}  open ${open}  high ${high}  low ${low}  close ${close}  volume ${volume}`;
}

/** One picture: its scales and colours. */
class Frame {
  constructor({ context, width, height, colour }, candles) {
    this.context = context;
    this.candles = candles;
    this.right = width - AXIS_PX;
    this.left = Math.max(0, this.right - candles.length * CANDLE_PX);
    this.bottom = height - FOOT_PX;
    this.top = 8;
    this.floor = this.bottom * (1 - VOLUME_SHARE);
    this.low = Math.min(...candles.map((candle) => candle[LOW]));
    this.high = Math.max(...candles.map((candle) => candle[HIGH]));
    this.volume = Math.max(...candles.map((candle) => candle[VOLUME])) || 1;
    this.colour = colour;
  }

  y(price) {
    const range = this.high - this.low || this.high || 1;
    const middle = this.high === this.low ? 0.5 : (price - this.low) / range;
    return this.floor - 6 - middle * (this.floor - 6 - this.top);
  }

  axes() {
    const { context } = this;
    context.fillStyle = this.colour("quiet");
    context.strokeStyle = this.colour("line");
    context.textBaseline = "middle";
    for (const price of steps(this.low, this.high)) {
      const y = Math.round(this.y(price)) + 0.5;
      context.beginPath();
      context.moveTo(0, y);
      context.lineTo(this.right, y);
      context.stroke();
      context.fillText(String(price), this.right + 8, y);
    }
    context.textBaseline = "alphabetic";
    const every = Math.ceil(90 / CANDLE_PX);
    for (let place = 0; place + every <= this.candles.length + every / 2; place += every) {
      context.fillText(this.time(this.candles[place][START]), this.left + place * CANDLE_PX, this.bottom + FOOT_PX - 5);
    }
  }

  time(ms) {
    const length = this.candles.length > 1 ? this.candles[1][START] - this.candles[0][START] : 0;
    if (length >= 86_400_000) return new Date(ms).toLocaleDateString(undefined, { month: "short", day: "numeric" });
    const timeStyle = length < 60_000 ? "medium" : "short";
    return new Date(ms).toLocaleTimeString(undefined, { timeStyle, hourCycle: "h23" });
  }

  candle([, open, high, low, close, volume], place) {
    const { context } = this;
    const left = this.left + place * CANDLE_PX + 1.5;
    const middle = left + (CANDLE_PX - 3) / 2;
    const [top, bottom] = [this.y(Math.max(open, close)), this.y(Math.min(open, close))];
    const isDown = close < open;
    context.strokeStyle = context.fillStyle = this.colour(isDown ? "sell" : "buy");
    context.beginPath();
    context.moveTo(middle, this.y(high));
    context.lineTo(middle, top);
    context.moveTo(middle, bottom);
    context.lineTo(middle, this.y(low));
    context.stroke();
    const body = [left, top, CANDLE_PX - 3, Math.max(bottom - top, 1)];
    if (isDown) context.fillRect(...body);
    else context.strokeRect(...body);
    const tall = (volume / this.volume) * (this.bottom - this.floor - 4);
    context.globalAlpha = 0.35;
    context.fillRect(left, this.bottom - tall, CANDLE_PX - 3, tall);
    context.globalAlpha = 1;
  }

  mark(place) {
    const { context } = this;
    context.strokeStyle = this.colour("quiet");
    context.strokeRect(this.left + place * CANDLE_PX - 0.5, this.top - 4, CANDLE_PX + 1, this.bottom - this.top + 4);
  }
}

/** Round prices between two others, at most six of them. */
function steps(low, high) {
  if (low === high) return [low];
  const rough = (high - low) / 5;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = [1, 2, 5, 10].map((part) => part * power).find((part) => part >= rough);
  const decimals = Math.max(0, -Math.floor(Math.log10(step)));
  const found = [];
  for (let price = Math.ceil(low / step); price * step <= high; price += 1) found.push((price * step).toFixed(decimals));
  return found;
}
