"""A strategy for nautilus_trader that follows the cues, in the node that its page configures."""

from datetime import timedelta

from configured import node
from cues import give, given
from nautilus_trader.model.enums import OrderSide, OrderType
from nautilus_trader.trading import Strategy


class CuedStrategy(Strategy):
    def on_start(self):
        (self.instrument,) = (each for each in self.cache.instruments() if each.raw_symbol.value == "BTCUSDT")
        self.market = self.instrument.id
        self.quantity = self.instrument.make_qty("0.01")
        self.trip, self.has_bought, self.resting = 1, False, None
        self.subscribe_quote_ticks(self.market)
        self.subscribe_trade_ticks(self.market)
        self.clock.set_timer("cues", timedelta(seconds=0.2), callback=self.follow_cues)

    def follow_cues(self, _event):
        has_data = self.cache.has_quote_ticks(self.market) and self.cache.has_trade_ticks(self.market)
        if has_data and not self.has_bought and given("buy", self.trip):
            self.has_bought = True
            self.submit_order(self.order_factory.market(self.market, OrderSide.BUY, self.quantity))
        elif self.resting is not None and given("sell", self.trip):
            self.cancel_order(self.resting)
            self.resting = None

    def on_order_filled(self, event):
        if event.is_buy and self.cache.order(event.client_order_id).is_closed:
            price = self.instrument.make_price(float(event.last_px) * 1.02)
            self.submit_order(
                self.order_factory.limit(self.market, OrderSide.SELL, self.quantity, price, post_only=True)
            )

    def on_order_accepted(self, event):
        order = self.cache.order(event.client_order_id)
        if order.order_type == OrderType.LIMIT:
            self.resting = order
            give("resting", self.trip, order.price)

    def on_order_canceled(self, event):
        self.close_all_positions(self.market)

    def on_position_closed(self, event):
        give("profit", self.trip, event.realized_pnl.as_decimal())
        self.trip, self.has_bought, self.resting = self.trip + 1, False, None


node.trader.add_strategy(CuedStrategy())
node.run()
