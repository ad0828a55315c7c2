"""Random batches with what the newest level adds: balances, the trading day, and more kinds of orders."""

from exchange_tools import batch, limits_batch, rules_batch, terms
from random_batches import BANDS, DAY, EDGES, FEES, FOK, GTC, IOC, PHASE, SCHEDULE, SHARES, Market

from matchengine.exchange.codec import CommandRecord, Conditions, pack_batch_header
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.layout import COMMAND, KIND_TIME, TERMS_FLAGS_AT
from matchengine.exchange.levels import (
    ACCOUNT_FEES,
    BALANCES,
    CLOSING_TIMES,
    CONDITIONS,
    FROZEN_SPOT_ORDERS,
    KEPT_CHOICES,
    LIMITED_AMOUNTS,
    LOSS_ACTIVATIONS,
    OPEN_ORDER_LIMITS,
    REDEMPTIONS,
)
from matchengine.exchange.money_codec import (
    AssetNaming,
    FundingRequest,
    RedemptionTerms,
    pack_asset,
    pack_bust,
    pack_freeze,
    pack_funding,
    pack_naming,
    pack_payout,
    pack_redemption,
)
from matchengine.exchange.types import (
    A_DAY,
    MAX_INT64,
    NO_OWN_RATE,
    WHOLE_RATE,
    AttributeFlag,
    CommandType,
    ConditionFlag,
    ExecType,
    Limit,
    MovementKind,
    OrderFlag,
    OrdType,
    Phase,
    Rule,
    Side,
    TimeInForce,
)

BASE, QUOTE = 1, 2
DAYS = (Rule.CALENDAR, Rule.END_DAY)
STATUSES = (ConditionFlag.ONLY_NEW, ConditionFlag.ONLY_PARTIALLY_FILLED)
LIMIT_FIELDS = ("max_orders", "max_stop_orders", "max_oco_pairs")
MINIMUMS = (Rule.MIN_QUANTITY, Rule.MIN_AMOUNT)


class MoneyMarket(Market):
    """Accounts have enough for a few orders, so that holds matter.

    Trades are busted only if the caller appends the full reports of each batch to ``recorded``.
    """

    def __init__(self, chance, recorded=()):
        super().__init__(chance)
        self.recorded, self.level = recorded, 0
        #: The exchange's ids of open orders, by account and client id.
        self.order_ids = {}

    def vary(self):
        self.makers += [self._take_profit, self._activated, self._by_amount, self._new_stop_price, self._for_uncrossing]
        super().vary()
        self.rules += self.pick(([], [FEES], [DAYS], [FEES, SCHEDULE]))
        self.has_assets, self.wealth = self.chance.random() < 0.75, self.pick((1, 3, 3, 10, 1000))
        self.max_fee = self.pick((0, 500, 20_000, WHOLE_RATE))
        self.lasting = self.pick((self.lasting, (GTC, DAY)))

    def _themes(self):
        stops = [self._take_profit, self._activated, self._trailing_stop, self._stop]
        buyers = [self._market, self._by_amount, self._immediate]
        return [
            *self.chance.sample(super()._themes(), 5),
            ([*stops, self._new_stop_price, self._replace, self._market], [], []),
            ([self._oco, self._oco, self._new_stop_price, self._reduce, self._replace], [MINIMUMS], []),
            ([*buyers, self._iceberg, self._floating], [SHARES, FEES], []),
            ([*buyers, *stops], [BANDS, BANDS], []),
            (
                [*3 * [self._for_uncrossing], self._replace, self._stop],
                [PHASE, PHASE, (Rule.MAX_AMOUNT,)],
                [Limit.MAX_ORDER_AMOUNT],
            ),
            ([self._for_auction, self._for_uncrossing, self._oco, self._floating], [PHASE, SCHEDULE, DAYS], []),
        ]

    # --- orders ----------------------------------------------------------------------------

    def _flagged(self, flags, records):
        """The records of a command, whose attributes get flags."""
        records = records if len(records) > COMMAND.size else terms() + records
        flags = self.chance.randrange(9) if self._is_odd() else flags
        return records[:TERMS_FLAGS_AT] + bytes([flags]) + records[TERMS_FLAGS_AT + 1 :]

    def _take_profit(self, **more):
        return self._flagged(AttributeFlag.TAKE_PROFIT, self._stop(**more))

    def _activated(self, **more):
        flags = AttributeFlag.ACTIVATION
        # The histories of released levels are pinned, so they draw no further number.
        if self.level >= LOSS_ACTIVATIONS:
            flags |= self.pick((0, AttributeFlag.AFTER_LOSS))
        return self._flagged(flags, self._trailing_stop(least=self.pick(self.prices), **more))

    def _oco(self):
        if self.chance.random() < 0.7:
            return super()._oco()
        account, name, instrument, side, *_ = self._open_order()
        return self.pick((self._take_profit, self._activated))(place=(account, instrument, side), partner=name)

    def _by_amount(self):
        if self.level >= LIMITED_AMOUNTS and self.chance.random() < 0.5:
            order = self._new(OrdType.LIMIT, self.pick((*8 * [IOC], GTC, FOK)), quantity=self._amount())
            return self._flagged(AttributeFlag.BY_AMOUNT, order)
        order = self._new(OrdType.MARKET, self.pick((IOC, IOC, GTC, DAY)), quantity=self._amount())
        return self._flagged(AttributeFlag.BY_AMOUNT, order)

    def _for_uncrossing(self):
        return self._new(OrdType.MARKET, self.pick((None, None, TimeInForce.AT_THE_OPENING, TimeInForce.AT_THE_CLOSE)))

    def _new_stop_price(self):
        account, name, *_, leaves = self._open_order()
        change = COMMAND.pack(CommandType.REPLACE, 0, 0, 65, 0, account, 0, 0, name, 0, self.pick((leaves, 1)))
        return terms(stop=self.pick(self.prices)) + self.pick((change, change, self._replace()))

    def _replace(self):
        record = super()._replace()
        if self.level < KEPT_CHOICES or self.chance.random() < 0.5:
            return record
        return record[:2] + bytes([self.chance.randint(7, 15)]) + record[3:]

    # --- conditions ------------------------------------------------------------------------

    def command(self):
        if self.level < CONDITIONS or self.chance.random() < 0.7:
            return super().command()
        records = super().command() if self.chance.random() < 0.8 else self._new_stop_price()
        if records[-COMMAND.size] != CommandType.NEW:
            return self._on_order(records)
        makers = (self._cancelling, self._cancelling, self._unless_reached, self._order_list)
        return self.pick(makers)(records)

    def follow(self, engine, time):
        super().follow(engine, time)
        open_orders = (each for account in self.accounts[:3] for each in engine.open_orders(account, 0, 30))
        self.order_ids = {(each.account, each.cl_ord_id): each.order_id for each in open_orders}

    def _with(self, records, *flags, **fields):
        """The records of a command with conditions, which have each of ``flags`` by chance."""
        fields["flags"] = fields.get("flags", 0) | sum(flag for flag in flags if self.chance.random() < 0.3)
        # The histories of lower levels have stored digests, so those draw the same numbers as without limits.
        limits = LIMIT_FIELDS if self.level >= OPEN_ORDER_LIMITS else ()
        if limits and records[-COMMAND.size] == CommandType.NEW and self.chance.random() < 0.4:
            fields |= {name: self.pick((0, 0, 1, 2, 3, 8, 2**32 - 1)) for name in limits}
        if self._is_odd():
            name = self.pick(("flags", "order_id", "orig_cl_ord_id", "other_leg_price", *limits))
            fields[name] = self.pick(EDGES if name == "other_leg_price" else (0, 1, self.chance.randrange(512)))
        return records[: -COMMAND.size] + Conditions(**fields).pack() + records[-COMMAND.size :]

    def _ids(self, account, name):
        """The exchange's id and the client id by which a command names an order; either may be 0 or wrong."""
        order_id, other = self.order_ids.get((account, name), 0), self.pick((1, *self.order_ids.values()))
        return self.pick(((0, name), (order_id, 0), (order_id, 0), (order_id, name), (other, name), (other, 0)))

    def _on_order(self, records):
        fields = [*COMMAND.unpack(records[-COMMAND.size :])]
        order_id, fields[8] = self._ids(fields[5], fields[8])
        flags = [self.pick(STATUSES)]
        flags += [ConditionFlag.ONLY_LOWER, ConditionFlag.REJECT_IF_REACHED] if fields[0] == CommandType.REPLACE else []
        return self._with(records[: -COMMAND.size] + COMMAND.pack(*fields), *flags, order_id=order_id)

    def _cancelling(self, records):
        fields = [*COMMAND.unpack(records[-COMMAND.size :])]
        account, name, instrument, *_ = self._open_order()
        fields[4:6], (order_id, name) = (instrument, account), self._ids(account, name)
        return self._with(
            records[: -COMMAND.size] + COMMAND.pack(*fields),
            *(ConditionFlag.ALLOW_CANCEL_FAILURE, ConditionFlag.CANCEL_IF_TOO_FAST, ConditionFlag.REJECT_IF_REACHED),
            self.pick(STATUSES),
            flags=ConditionFlag.CANCEL_FIRST,
            order_id=order_id,
            orig_cl_ord_id=name,
        )

    def _unless_reached(self, records):
        records = self.pick((records, self._stop(), self._take_profit(), self._activated()))
        return self._with(records, self.pick((0, ConditionFlag.LINKED)), flags=ConditionFlag.REJECT_IF_REACHED)

    def _order_list(self, records):
        """A stop, its other leg, and a change of it; or other linked commands."""
        stop = self.pick((self._stop, self._stop, self._trailing_stop, self._activated, self._limit))()
        account, name, instrument, side, *_ = first = self.orders[-1]
        limit = self._new(OrdType.LIMIT, flags=OrderFlag.POST_ONLY, place=(account, instrument, side), partner=name)
        renaming = self._amendment(CommandType.REPLACE, first, 192, self._name())
        linked = self.pick(([limit], [limit, renaming], [limit, renaming], [records, self._cancel()]))
        stop = self._with(stop, other_leg_price=self.pick((0, self.pick(self.prices))))
        return stop + b"".join(self._with(each, flags=ConditionFlag.LINKED) for each in linked)

    # --- what operators send ---------------------------------------------------------------

    def _rule(self, rule):
        if rule in (Rule.MAKER_FEE, Rule.TAKER_FEE) and self.chance.random() < 0.7:
            rebates = (-1, -self.max_fee, -WHOLE_RATE) * (rule == Rule.MAKER_FEE)
            return [(rule, self.pick((self.max_fee, self.max_fee // 3, *rebates)))]
        return super()._rule(rule)

    def aside(self, engine, time):
        self.level = engine.level
        if engine.level >= BALANCES and not engine.assets:
            yield from ((packed, time) for packed in self._opening(engine))
        if engine.level >= BALANCES and self.chance.random() < 0.15:
            yield self._administration(engine), max(time - self.pick((0, 5 * self.pace, A_DAY)), 0)
        if engine.level >= BALANCES and self.recorded and self.chance.random() < 0.2:
            yield from ((packed, time) for packed in self._bust())
        if engine.level >= ACCOUNT_FEES and self.chance.random() < 0.3:
            yield from ((packed, time) for packed in self._own_rates())
        if engine.level >= ACCOUNT_FEES and self.chance.random() < 0.02:
            yield from ((packed, time) for packed in self._other_fee_terms(engine))
        if engine.level >= FROZEN_SPOT_ORDERS and self.chance.random() < 0.05:
            account = self.pick(engine.frozen_accounts() or self.accounts)
            yield pack_freeze(account, is_frozen=not engine.is_frozen(account)), time
        if engine.level >= CLOSING_TIMES:
            yield from ((packed, time) for packed in self._closing_times(engine, time))

    def _closing_times(self, engine, time):
        """Sets a closing time now and then, and soon moves or removes one that has passed."""
        pick, instrument = self.pick, self.pick(self.instruments)
        has_ended = instrument <= len(engine.instruments) and 0 < engine.rule(instrument, Rule.CLOSES_AT) <= engine.time
        if self.chance.random() > (0.5 if has_ended else 0.06):
            return
        soon = min(time + self.pace * pick((1, 2, 3, 5, 9)), MAX_INT64)
        closes_at = pick((*4 * [soon], 0, 0, pick((-1, 1, min(time, MAX_INT64), MAX_INT64))))
        phases = [(Rule.PHASE, pick((Phase.CONTINUOUS, Phase.CONTINUOUS, Phase.PRE_OPEN)))] * has_ended
        yield self._odd_setting(rules_batch((Rule.CLOSES_AT, closes_at), *phases, instrument=instrument))

    def _own_rates(self):
        """Batches that set or remove the fee rates of some accounts, whatever orders those have open."""
        rates = (NO_OWN_RATE, 0, 1, self.max_fee // 7, self.max_fee, self.max_fee, self.max_fee + 1)
        rebates = (-1, -self.max_fee // 2, -WHOLE_RATE)
        for account in self._some(self.accounts, 3):
            maker = Limit.MAKER_FEE, self.pick(EDGES if self._is_odd() else rates + rebates)
            taker = Limit.TAKER_FEE, self.pick(EDGES if self._is_odd() else rates)
            limits = self.pick(([maker], [taker], [maker, taker]))
            yield limits_batch(account, *limits, instrument=self.pick(self.instruments))

    def _other_fee_terms(self, engine):
        """Batches that empty a book, and change its maximum rate and its fee mode under the accounts' own rates."""
        number = self.instruments[0]
        assets = engine.instrument_assets(number) if number <= len(engine.instruments) else None
        if assets is None:
            return
        cancels = (CommandRecord(CommandType.CANCEL_ALL, instrument=number, account=each) for each in self.accounts)
        yield batch(*(cancel.pack() for cancel in cancels))
        yield rules_batch((Rule.MAKER_FEE, 0), (Rule.TAKER_FEE, 0), instrument=number)
        max_fee = self.pick((self.max_fee // 5, self.max_fee))
        is_received = self.chance.random() < 0.3
        yield pack_naming(AssetNaming(number, assets.base, assets.quote, assets.fee_account, max_fee, is_received))

    def _bust(self):
        """Of any trade, also one that is busted already, or whose instrument has changed."""
        reports = unpack_full_reports(self.pick(self.recorded))
        if fills := [report for report in reports if report.exec_type == ExecType.TRADE]:
            trade_id, cover = self.pick(fills).trade_id, self.pick((None, 77, *self.accounts[:2]))
            yield pack_bust([fill for fill in fills if fill.trade_id == trade_id], cover)

    def _opening(self, engine):
        """Batches that add two assets, name them for the instruments without orders, and fund the accounts."""
        if not self.has_assets:
            return
        yield pack_asset("BASE", self.pick((0, 8, 18)))
        yield pack_asset("QUOTE", self.pick((2, 3, 9, 18)))
        for each in engine.instruments:
            # An asset may be the base of one instrument and the quote of another.
            base, quote = self.pick((*5 * [(BASE, QUOTE)], (QUOTE, BASE)))
            fee_account = self.pick((77, 77, *self.accounts[:1]))
            yield pack_naming(
                AssetNaming(each.number, base, quote, fee_account, self.max_fee, self.chance.random() < 0.3)
            )
        yield pack_funding([self._request(engine, account, side) for account in self.accounts for side in Side])

    def _administration(self, engine):
        """A batch that moves money, ends a day, or repairs the time."""
        pick, kinds = self.pick, (MovementKind.DEPOSIT, MovementKind.TRANSFER, MovementKind.WITHDRAWAL_RESERVED)
        if self.chance.random() < 0.3 or not self.has_assets:
            return pick((pack_batch_header(KIND_TIME, 0), rules_batch((Rule.END_DAY, 1))))
        requests = [self._request(engine, pick(self.accounts), pick(list(Side)), pick(kinds)) for _ in range(4)]
        ends = (MovementKind.WITHDRAWAL_POSTED, MovementKind.WITHDRAWAL_VOIDED)
        requests += [FundingRequest(pick(ends), each.source, each.number) for each in engine.open_withdrawals()[:1]]
        return pack_funding(requests)

    def _request(self, engine, account, side, kind=MovementKind.DEPOSIT):
        """It is about what some orders of a side hold."""
        assets = (
            engine.instrument_assets(self.instruments[0]) if self.instruments[0] <= len(engine.instruments) else None
        )
        if assets is None:
            return FundingRequest(kind, "bank", 0, account, side, self._quantity())
        asset, unit = (assets.base, assets.base_per_lot)
        if side == Side.BUY:
            asset, unit = assets.quote, assets.quote_per_amount * self.pick(self.prices)
        amount = min(unit * self._quantity() * self.wealth + self.pick((0, 0, 1, 7)), 10**38 // 3)
        other = self.pick(self.accounts) if kind == MovementKind.TRANSFER else 0
        return FundingRequest(kind, "bank", 0, account, asset, amount, other)


class RedeemingMarket(MoneyMarket):
    """Tries to redeem the base asset as soon as the books have a few orders, and goes on with a page at a time."""

    def aside(self, engine, time):
        yield from super().aside(engine, time)
        if engine.level < REDEMPTIONS or not engine.assets:
            return
        if engine.unfinished_redemptions():
            yield pack_payout(BASE, self._some(engine.holders(BASE) or [0], 2)), time
        elif engine.totals()[0] > 8 and self.chance.random() < 0.3:
            price = self.pick((0, 1, 10**9))
            yield pack_redemption(RedemptionTerms(BASE, price, QUOTE, self.pick(self.accounts))), time
