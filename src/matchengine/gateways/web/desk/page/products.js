// What differs between a pair of the spot market and a futures contract: routes, streams and types of orders.

/** Price levels of each side that are read. */
export const LEVELS = 20;
const DEPTH = `depth${LEVELS}@100ms`;
const INTERVALS = ["1m", "5m", "15m", "1h", "1d"];
const RESTING = ["GTC", "DAY", "GTD"];
const BEFORE_OPENING = ["pre-open", "opening-auction"];
const AUCTIONS = [...BEFORE_OPENING, "closing-auction", "volatility-auction"];

export const SPOT = {
  api: "/api/v3",
  socket: "/page/stream",
  fills: "/api/v3/myTrades",
  cancelAll: "/api/v3/openOrders",
  intervals: ["1s", ...INTERVALS],
  /** The prices that each type has, and its times in force, the usual one first. */
  types: {
    LIMIT: { prices: ["price"], times: [...RESTING, "IOC", "FOK", "OPG", "CLS"] },
    LIMIT_MAKER: { prices: ["price"], times: RESTING },
    MARKET: { prices: [], times: ["IOC", "FOK", "DAY", "OPG", "CLS"] },
    STOP_LOSS: { prices: ["stopPrice"], times: RESTING },
    STOP_LOSS_LIMIT: { prices: ["price", "stopPrice"], times: RESTING },
  },

  /** The names of a market's streams. */
  streams(symbol, interval) {
    return named(symbol, [DEPTH, "lastTrades", "ticker", `kline_${interval}`]);
  },

  /** The path and the parameters of a new order, from the values of the order form. */
  order(values, clientId) {
    // With `extended`, a strict gateway takes the times in force that Binance lacks.
    return ["/api/v3/order", { ...values, newClientOrderId: clientId, extended: true }];
  },

  /** The path and the parameters of an amendment. */
  amendment({ symbol, orderId }, changes) {
    return ["/order", { symbol, orderId, ...changes }];
  },
};

export const FUTURES = {
  api: "/fapi/v1",
  socket: "/page/fstream/stream",
  fills: "/fapi/v1/userTrades",
  cancelAll: "/fapi/v1/allOpenOrders",
  intervals: INTERVALS,
  types: {
    LIMIT: { prices: ["price"], times: ["GTC", "GTX", "GTD", "IOC", "FOK"] },
    MARKET: { prices: [], times: [] },
    STOP_MARKET: { prices: ["stopPrice"], times: [] },
    STOP: { prices: ["price", "stopPrice"], times: ["GTC", "GTD"] },
    TAKE_PROFIT_MARKET: { prices: ["stopPrice"], times: [] },
    TAKE_PROFIT: { prices: ["price", "stopPrice"], times: ["GTC", "GTD"] },
  },

  streams(symbol, interval) {
    return named(symbol.toLowerCase(), [DEPTH, "aggTrade", "ticker", "markPrice@1s", `kline_${interval}`]);
  },

  order({ stopPrice, ...terms }, clientId) {
    // In hedge mode the two sides say whether an order reduces, and the flag is refused.
    if (terms.positionSide !== "BOTH") delete terms.reduceOnly;
    if (!stopPrice) return ["/fapi/v1/order", { ...terms, newClientOrderId: clientId }];
    return ["/fapi/v1/algoOrder", { ...terms, algoType: "CONDITIONAL", triggerPrice: stopPrice, clientAlgoId: clientId }];
  },

  amendment({ symbol, orderId, side, price, quantity }) {
    return ["/fapi/v1/order", { symbol, orderId, side, price, quantity }];
  },
};

const named = (symbol, streams) => streams.map((stream) => `${symbol}@${stream}`);

/** Whether a row of `/markets` is one of its `contracts`. */
export const isContract = (market) => "futuresSymbol" in market;

export const productOf = (market) => (isContract(market) ? FUTURES : SPOT);

/** The times in force of a type that make sense in the market's phase, the usual one first. */
export function timesOf(market, type) {
  const { phase, hasClosingAuction } = market;
  const isAuction = AUCTIONS.includes(phase);
  const isMarket = type === "MARKET";
  const fits = {
    IOC: !isAuction,
    FOK: !isAuction,
    DAY: isAuction || !isMarket,
    OPG: BEFORE_OPENING.includes(phase),
    CLS: phase === "closing-auction" || (hasClosingAuction && !isMarket),
  };
  return productOf(market).types[type].times.filter((time) => !(time in fits) || fits[time]);
}

/** The symbol that a market has in the API of its product. */
export const apiSymbolOf = (market) => market.futuresSymbol ?? market.symbol;
