// The charts of a backtest's report, which all show one span of time.  chart_data.py describes the data.

const data = JSON.parse(document.getElementById("data").textContent);
const MINUTE = 60_000;
const MIN_SPAN = 1000;
const whole = { min: data.began, max: Math.max(data.ended, data.began + MINUTE) };
const KINDS = { b: "buy", s: "sell", l: "liquidation" };
/** The corners of each marker, in pixels from its fill. */
const MARKERS = {
  buy: [[0, 0], [5, 10], [-5, 10]],
  sell: [[0, 0], [5, -10], [-5, -10]],
  liquidation: [[0, -8], [8, 0], [0, 8], [-8, 0]],
};
/** Fills of one kind in a square of this many pixels share a marker. */
const MARKER_CELL = 4;

const plots = [];
let span = whole;

const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
const inFull = (number) => number.toLocaleString("en-US", { maximumSignificantDigits: 12 });
const timeText = (time) => new Date(time).toISOString().slice(0, 19).replace("T", " ");

function totals(differences) {
  let total = 0;
  return differences.map((difference) => (total += difference));
}

/** The position of the first of the sorted times that is not before `time`. */
function firstFrom(times, time) {
  let low = 0;
  let high = times.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (times[middle] < time) low = middle + 1;
    else high = middle;
  }
  return low;
}

// --- the span of time ---

function show(middle, length) {
  const width = Math.min(Math.max(length, MIN_SPAN), whole.max - whole.min);
  const min = Math.min(Math.max(middle - width / 2, whole.min), whole.max - width);
  span = { min, max: min + width };
  for (const plot of plots) plot.setScale("x", span);
}

function zoom(factor, middle = (span.min + span.max) / 2) {
  show(middle, (span.max - span.min) * factor);
}

function showSelection(plot) {
  const { left, width } = plot.select;
  if (width < 5) return;
  const from = plot.posToVal(left, "x");
  const to = plot.posToVal(left + width, "x");
  plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  show((from + to) / 2, to - from);
}

function timeLabels(_plot, times, _axis, _space, step) {
  return times.map((time) => {
    const text = timeText(time);
    if (text.endsWith("00:00:00")) return text.slice(0, 10);
    return text.slice(11, step < MINUTE ? 19 : 16);
  });
}

// --- what all charts share ---

/** `chart` has uPlot's columns and series, and functions that draw more, describe a place, and widen the values. */
function addPlot(figure, chart) {
  const element = figure.querySelector(".plot");
  const size = () => ({ width: element.clientWidth, height: element.clientHeight });
  const axis = { stroke: colour("market"), grid: { stroke: colour("line"), width: 1 }, ticks: { show: false } };
  const labelWidth = (_plot, labels) => 16 + 7 * Math.max(6, ...(labels ?? []).map((label) => label.length));
  const options = {
    ...size(),
    ms: 1,
    padding: [10, 36, 0, 0],
    tzDate: (time) => uPlot.tzDate(new Date(time), "Etc/UTC"),
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { setScale: false }, bind: { dblclick: () => null } },
    scales: { x: { ...span }, y: { range: (plot, min, max) => uPlot.rangeNum(...chart.widen(plot, min, max), 0.1, true) } },
    axes: [
      { ...axis, size: 30, space: 90, values: timeLabels },
      { ...axis, size: labelWidth, values: (_plot, values) => values.map(inFull) },
    ],
    series: [{}, ...chart.series.map((series) => ({ points: { show: false }, ...series }))],
    bands: chart.bands,
    hooks: {
      draw: [chart.draw],
      setSelect: [showSelection],
      setCursor: [(plot) => plot.cursor.left >= 0 && tell(figure, chart.describe(plot))],
    },
  };
  const plot = new uPlot(options, chart.columns, element);
  plots.push(plot);
  new ResizeObserver(() => plot.setSize(size())).observe(element);
  const actions = { in: () => zoom(0.25), out: () => zoom(4), all: () => zoom(Infinity), ...chart.actions };
  for (const button of figure.querySelectorAll("button")) button.onclick = actions[button.dataset.action];
  plot.over.ondblclick = actions.all;
}

function tell(figure, text) {
  figure.querySelector("output").textContent = text;
}

/** Let `paint` draw inside the axes, in pixels of the page. */
function paintInside(plot, paint) {
  const { ctx, bbox } = plot;
  ctx.save();
  ctx.translate(bbox.left, bbox.top);
  ctx.scale(uPlot.pxRatio, uPlot.pxRatio);
  paint(ctx, bbox.width / uPlot.pxRatio, bbox.height / uPlot.pxRatio);
  ctx.restore();
}

// --- the equity ---

function equityChart() {
  const [times, equity] = data.equity;
  return {
    columns: uPlot.join([data.buyAndHold, data.equity]),
    series: [
      { stroke: colour("market"), spanGaps: true },
      { stroke: colour("equity"), width: 1.5, spanGaps: true },
    ],
    widen: (_plot, min, max) => [min ?? equity[0], max ?? equity[0]],
    draw: (plot) => paintInside(plot, (ctx, width, height) => {
      const [left, right] = data.drawdown.map((time) => Math.min(Math.max(plot.valToPos(time, "x"), 0), width));
      ctx.fillStyle = `${colour("sell")}20`;
      ctx.fillRect(left, 0, right - left, height);
    }),
    describe(plot) {
      const at = Math.min(firstFrom(times, plot.posToVal(plot.cursor.left, "x")), times.length - 1);
      return `${timeText(times[at])}: ${inFull(equity[at])}`;
    },
  };
}

// --- a market ---

/** A candle is drawn at its end: its close, and its range as a step that reaches back to its start. */
function priceColumns({ tick, firstPrice, lastPrice, first, length, steps, moves, above, below }) {
  const closes = totals(moves);
  const prices = (distances, sign) => closes.map((close, at) => (close + sign * distances[at]) * tick);
  const columns = [totals(steps).map((step) => first + (step + 1) * length), prices(above, 1), prices(below, -1), prices(above, 0)];
  columns.forEach((column, at) => column.unshift(at ? firstPrice : whole.min));
  if (columns[0].at(-1) < whole.max) columns.forEach((column, at) => column.push(at ? lastPrice : whole.max));
  return columns;
}

class Fills {
  constructor({ steps, prices, quantities, kinds }) {
    this.times = totals(steps);
    this.prices = prices.map(Number);
    this.text = (at) => `${timeText(this.times[at])}: ${this.kind(at)} ${quantities[at]} at ${prices[at]}`;
    this.kind = (at) => KINDS[kinds[at]];
    /** The fill that the buttons have reached. */
    this.chosen = -1;
  }

  * visible() {
    const end = firstFrom(this.times, span.max + 1);
    for (let at = firstFrom(this.times, span.min); at < end; at++) yield at;
  }

  isVisible(at) {
    return span.min <= this.times[at] && this.times[at] <= span.max;
  }

  place(plot, at) {
    return [plot.valToPos(this.times[at], "x"), plot.valToPos(this.prices[at], "y")];
  }

  draw(plot, ctx) {
    const colours = Object.fromEntries(Object.keys(MARKERS).map((kind) => [kind, colour(kind)]));
    const drawn = new Set();
    for (const at of this.visible()) {
      const [x, y] = this.place(plot, at);
      const kind = this.kind(at);
      const cell = `${kind} ${Math.round(x / MARKER_CELL)} ${Math.round(y / MARKER_CELL)}`;
      if (drawn.has(cell)) continue;
      drawn.add(cell);
      ctx.fillStyle = colours[kind];
      ctx.beginPath();
      for (const [right, down] of MARKERS[kind]) ctx.lineTo(x + right, y + down);
      ctx.fill();
    }
    if (this.isVisible(this.chosen)) {
      ctx.strokeStyle = colour("equity");
      ctx.lineWidth = 2;
      ctx.beginPath();
      ctx.arc(...this.place(plot, this.chosen), 13, 0, 2 * Math.PI);
      ctx.stroke();
    }
  }

  /** The fill within a few pixels of the pointer that is nearest to it, or -1. */
  nearest(plot) {
    const { left, top } = plot.cursor;
    const end = firstFrom(this.times, plot.posToVal(left + 12, "x"));
    let best = { at: -1, distance: 24 };
    for (let at = firstFrom(this.times, plot.posToVal(left - 12, "x")); at < end; at++) {
      const [x, y] = this.place(plot, at);
      const distance = Math.hypot(x - left, y - top);
      if (distance < best.distance) best = { at, distance };
    }
    return best.at;
  }

  /** Choose the neighbour of the chosen fill, or else the first one from the middle of the chart. */
  step(direction) {
    const isZoomed = span.max - span.min < whole.max - whole.min;
    const start = isZoomed ? (span.min + span.max) / 2 : direction > 0 ? -Infinity : Infinity;
    const from = this.isVisible(this.chosen) ? this.chosen : firstFrom(this.times, start) - (direction > 0);
    this.chosen = Math.min(Math.max(from + direction, 0), this.times.length - 1);
  }
}

function priceChart(figure, market) {
  const columns = priceColumns(market.candles);
  const fills = new Fills(market.fills);
  const range = { width: 0, paths: uPlot.paths.stepped({ align: -1 }) };

  function step(direction) {
    if (!fills.times.length) return tell(figure, "This market has no fills.");
    fills.step(direction);
    show(fills.times[fills.chosen], Math.min(span.max - span.min, 60 * market.candles.length));
    tell(figure, `${fills.text(fills.chosen)} (fill ${inFull(fills.chosen + 1)} of ${inFull(fills.times.length)})`);
  }

  return {
    columns,
    series: [range, range, { stroke: colour("market") }],
    bands: [{ series: [1, 2], fill: colour("line") }],
    actions: { previous: () => step(-1), next: () => step(1) },
    widen(_plot, min, max) {
      // A span within one candle has no point of its own.
      const around = Math.min(firstFrom(columns[0], span.max), columns[0].length - 1);
      let low = Math.min(min ?? Infinity, columns[2][around]);
      let high = Math.max(max ?? 0, columns[1][around]);
      for (const at of fills.visible()) {
        low = Math.min(low, fills.prices[at]);
        high = Math.max(high, fills.prices[at]);
      }
      return [low, high];
    },
    draw: (plot) => paintInside(plot, (ctx) => fills.draw(plot, ctx)),
    describe(plot) {
      const fill = fills.nearest(plot);
      if (fill >= 0) return fills.text(fill);
      const [time, high, low, close] = columns.map((column) => column[plot.cursor.idx ?? 0]);
      return `${timeText(time)}: close ${inFull(close)}, low ${inFull(low)}, high ${inFull(high)}`;
    },
  };
}

// --- the page ---

const priceFigures = document.querySelectorAll("[data-chart=prices]");
addPlot(document.querySelector("[data-chart=equity]"), equityChart());
priceFigures.forEach((figure, at) => addPlot(figure, priceChart(figure, data.markets[at])));

for (const row of document.querySelectorAll("tr[data-market]")) {
  const [market, from, to] = ["market", "from", "to"].map((name) => Number(row.dataset[name]));
  row.onclick = () => {
    show((from + to) / 2, 1.5 * (to - from) + 10 * data.markets[market].candles.length);
    priceFigures[market].scrollIntoView({ block: "center" });
  };
  row.onkeydown = (event) => event.key === "Enter" && row.click();
}
