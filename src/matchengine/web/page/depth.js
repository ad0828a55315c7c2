// The depth curve: how much is bid and offered up to each price.

const HEAD_PX = 18;
const FOOT_PX = 18;
/** The last step of each side needs a width. */
const MARGIN_PX = 8;

/** Draw the levels of both sides, which begin with the best one and have totals. */
export function paintDepth({ context, width, height, colour }, bids, asks) {
  const levels = [...bids, ...asks].sort((one, other) => one.price - other.price);
  if (!levels.length) return;
  const [low, high] = [levels[0].price, levels.at(-1).price];
  const most = Math.max(...levels.map(({ total }) => total));
  const x = (price) => MARGIN_PX + (low === high ? 0.5 : (price - low) / (high - low)) * (width - 2 * MARGIN_PX);
  const y = (total) => height - FOOT_PX - (total / most) * (height - FOOT_PX - HEAD_PX);
  for (const [side, name, edge] of [[bids, "buy", 0], [asks, "sell", width]]) {
    context.textAlign = edge ? "right" : "left";
    context.fillStyle = colour("quiet");
    context.fillText(edge ? high : low, edge, height - 3);
    if (!side.length) continue;
    context.strokeStyle = context.fillStyle = colour(name);
    context.fillText(side.at(-1).total, edge, y(side.at(-1).total) - 5);
    stairs(context, side.map(({ price, total }) => [x(price), y(total)]), edge, y(0));
  }
}

function stairs(context, corners, edge, floor) {
  context.beginPath();
  context.moveTo(corners[0][0], floor);
  corners.forEach(([x, y], place) => {
    context.lineTo(x, y);
    context.lineTo(corners[place + 1]?.[0] ?? edge, y);
  });
  context.stroke();
  context.lineTo(edge, floor);
  context.globalAlpha = 0.16;
  context.fill();
  context.globalAlpha = 1;
}

/** The curve in words, for a screen reader. */
export function describeDepth(bids, asks) {
  const [bid, ask] = [bids.at(-1), asks.at(-1)];
  const buyers = bid ? `${bid.total} bid down to ${bid.price}` : "no bids";
  return `${buyers}, ${ask ? `${ask.total} offered up to ${ask.price}` : "no offers"}`;
}
