// XChange starts, reads the market, follows its streams, and trades. Arguments: the gateway's URL, a key, its secret.
//
// Its user data stream is left out: it needs a listenKey, which Binance has retired, and its address is fixed.

import info.bitrich.xchangestream.binance.BinanceStreamingExchange;
import info.bitrich.xchangestream.core.ProductSubscription;
import java.math.BigDecimal;
import java.math.RoundingMode;
import java.util.concurrent.TimeUnit;
import org.knowm.xchange.binance.dto.marketdata.KlineInterval;
import org.knowm.xchange.binance.dto.trade.BinanceCancelOrderParams;
import org.knowm.xchange.binance.dto.trade.BinanceQueryOrderParams;
import org.knowm.xchange.binance.dto.trade.BinanceTradeHistoryParams;
import org.knowm.xchange.binance.service.BinanceMarketDataService;
import org.knowm.xchange.currency.Currency;
import org.knowm.xchange.currency.CurrencyPair;
import org.knowm.xchange.dto.Order.OrderStatus;
import org.knowm.xchange.dto.Order.OrderType;
import org.knowm.xchange.dto.trade.LimitOrder;
import org.knowm.xchange.dto.trade.MarketOrder;
import org.knowm.xchange.dto.trade.StopOrder;

public class Session extends BinanceStreamingExchange {
  static final CurrencyPair PAIR = CurrencyPair.BTC_USDT;
  static final BigDecimal QUANTITY = new BigDecimal("0.001");
  final String url;

  Session(String url, String key, String secret) {
    this.url = url;
    var specification = getDefaultExchangeSpecification();
    specification.setSslUri(url);
    specification.setHost("127.0.0.1");
    specification.setApiKey(key);
    specification.setSecretKey(secret);
    applySpecification(specification);
  }

  @Override
  protected String getStreamingBaseUri() {
    return url.replace("http", "ws") + "/";
  }

  @Override
  protected String getTradeStreamingBaseUri() {
    return getStreamingBaseUri() + "ws-api/v3";
  }

  static void check(boolean holds, Object seen) {
    if (!holds) throw new AssertionError(seen);
  }

  static boolean same(BigDecimal number, String wanted) {
    return number.compareTo(new BigDecimal(wanted)) == 0;
  }

  void checkTerms() throws Exception {
    var terms = getExchangeMetaData().getInstruments().get(PAIR);
    check(terms.getPriceScale() == 2 && terms.getVolumeScale() == 5, terms);
    check(getExchangeMetaData().getCurrencies().containsKey(Currency.BTC), "no BTC");
    var fee = getAccountService().getDynamicTradingFeesByInstrument().get(PAIR);
    check(same(fee.getTakerFee(), "0.001"), fee);
  }

  void followStreams() {
    connect(ProductSubscription.create().addOrderbook(PAIR).addTrades(PAIR).addTicker(PAIR).build()).blockingAwait();
    var streams = getStreamingMarketDataService();
    var book = streams.getOrderBook(PAIR).skip(5).filter(it -> !it.getBids().isEmpty() && !it.getAsks().isEmpty())
        .timeout(60, TimeUnit.SECONDS).blockingFirst();
    check(book.getBids().getFirst().getLimitPrice().signum() > 0, book);
    check(streams.getTrades(PAIR).timeout(60, TimeUnit.SECONDS).blockingFirst().getPrice().signum() > 0, "trade");
    check(streams.getTicker(PAIR).timeout(60, TimeUnit.SECONDS).blockingFirst().getVolume().signum() > 0, "ticker");
    disconnect().blockingAwait();
  }

  BigDecimal readMarket() throws Exception {
    var market = (BinanceMarketDataService) getMarketDataService();
    check(!market.getOrderBook(PAIR).getAsks().isEmpty(), "no asks");
    check(!market.aggTradesAllProducts(PAIR, null, null, null, 10).isEmpty(), "no trades");
    check(!market.klines(PAIR, KlineInterval.m1).isEmpty(), "no candles");
    check(market.getTickers(null).size() == getExchangeMetaData().getInstruments().size(), "tickers");
    return market.getTicker(PAIR).getLast();
  }

  BigDecimal bitcoins() throws Exception {
    return getAccountService().getAccountInfo().getWallet().getBalance(Currency.BTC).getTotal();
  }

  void trade(BigDecimal last) throws Exception {
    var orders = getTradeService();
    var low = last.multiply(new BigDecimal("0.9")).setScale(2, RoundingMode.DOWN);
    var bid = orders.placeLimitOrder(
        new LimitOrder.Builder(OrderType.BID, PAIR).originalAmount(QUANTITY).limitPrice(low).build());
    var stop = orders.placeStopOrder(new StopOrder.Builder(OrderType.ASK, PAIR).originalAmount(QUANTITY)
        .intention(StopOrder.Intention.STOP_LOSS).stopPrice(low).limitPrice(low).build());
    check(orders.getOpenOrders().getAllOpenOrders().size() == 2, orders.getOpenOrders());
    for (var id : new String[] {bid, stop}) {
      orders.cancelOrder(new BinanceCancelOrderParams(PAIR, id, null));
      var order = orders.getOrder(new BinanceQueryOrderParams(PAIR, id)).iterator().next();
      check(order.getStatus() == OrderStatus.CANCELED, order);
    }

    var expected = bitcoins();
    orders.placeMarketOrder(new MarketOrder(OrderType.BID, QUANTITY, PAIR));
    var fills = orders.getTradeHistory(new BinanceTradeHistoryParams(PAIR)).getUserTrades();
    for (var fill : fills) expected = expected.add(fill.getOriginalAmount()).subtract(fill.getFeeAmount());
    check(!fills.isEmpty() && bitcoins().compareTo(expected) == 0, fills);
  }

  static void main(String[] arguments) {
    // The library's threads would keep the process alive.
    try {
      var session = new Session(arguments[0], arguments[1], arguments[2]);
      session.checkTerms();
      session.followStreams();
      session.trade(session.readMarket());
      System.exit(0);
    } catch (Throwable error) {
      error.printStackTrace();
      System.exit(1);
    }
  }
}
