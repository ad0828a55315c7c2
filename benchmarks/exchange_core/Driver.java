// The flow of a venue through exchange-core, with its risk checks on.  Standard input has batches in the layout of
// docs/layout.md, each behind its size as a u32.  Prints what the second of two passes has cost, as JSON.

import com.sun.management.OperatingSystemMXBean;
import exchange.core2.core.ExchangeApi;
import exchange.core2.core.ExchangeCore;
import exchange.core2.core.common.*;
import exchange.core2.core.common.api.*;
import exchange.core2.core.common.api.binary.BatchAddSymbolsCommand;
import exchange.core2.core.common.cmd.*;
import exchange.core2.core.common.config.*;
import java.lang.management.ManagementFactory;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.*;
import java.util.function.ObjLongConsumer;

public class Driver {
    static final int HEADER_BYTES = 8, COMMAND_BYTES = 48;
    /** The base currency of an instrument has the instrument's number. */
    static final int QUOTE_CURRENCY = 0;
    static final long BALANCE = 1_000_000_000_000L;
    /** In units of the quote currency for each lot. */
    static final long MAKER_FEE = 3, TAKER_FEE = 10;

    public static void main(String[] arguments) throws Exception {
        var input = ByteBuffer.wrap(System.in.readAllBytes()).order(ByteOrder.LITTLE_ENDIAN);
        var flow = new Flow();
        for (int at = 0; at < input.limit(); at += 4 + input.getInt(at)) {
            int batch = at + 4;
            for (int record = 0; record < input.getInt(batch + 4); record++) {
                flow.add(input.slice(batch + HEADER_BYTES + record * COMMAND_BYTES, COMMAND_BYTES).order(input.order()));
            }
        }
        // The first pass lets the JVM compile the code.
        pass(flow);
        System.out.println(pass(flow));
    }

    /** What exchange-core can express.  Stops and icebergs become plain orders, and an amendment keeps its quantity. */
    static class Flow {
        final List<ApiCommand> commands = new ArrayList<>();
        final Set<Integer> instruments = new TreeSet<>();
        final Map<Long, Set<Integer>> currencies = new TreeMap<>();

        void add(ByteBuffer record) {
            int instrument = record.getInt(4);
            long account = record.getInt(8), target = record.getLong(24), price = record.getLong(32);
            switch (record.get(0)) {
                case 'D' -> {
                    instruments.add(instrument);
                    currencies.computeIfAbsent(account, any -> new TreeSet<>(Set.of(QUOTE_CURRENCY))).add(instrument);
                    commands.add(ApiPlaceOrder.builder().uid(account).symbol(instrument).orderId(record.getLong(16))
                            .action(record.get(1) == 1 ? OrderAction.BID : OrderAction.ASK)
                            .orderType(record.get(2) >> 4 == 3 ? OrderType.IOC : OrderType.GTC)
                            // A bid can be moved only up to its reserve price.
                            .price(price).reservePrice(2 * price).size(record.getLong(40)).build());
                }
                case 'F' -> commands.add(new ApiCancelOrder(target, account, instrument));
                case 'G' -> commands.add(new ApiMoveOrder(target, price, account, instrument));
                default -> { }
            }
        }
    }

    /** Counts on exchange-core's thread; the counts are read after a later command has completed. */
    static class Results implements ObjLongConsumer<OrderCommand> {
        long trades;
        CommandResultCode refusal;

        @Override
        public void accept(OrderCommand command, long sequence) {
            var code = command.resultCode;
            if (code.getCode() < 0 && code != CommandResultCode.MATCHING_UNKNOWN_ORDER_ID) {
                refusal = code;
            }
            for (var event = command.matcherEvent; event != null; event = event.nextEvent) {
                trades += event.eventType == MatcherEventType.TRADE ? 1 : 0;
            }
        }
    }

    static String pass(Flow flow) {
        // Its settings for throughput, but its threads neither spin nor own a core: there may be fewer cores.
        var performance = PerformanceConfiguration.throughputPerformanceBuilder().matchingEnginesNum(1).riskEnginesNum(1)
                .threadFactory(Thread::new).waitStrategy(CoreWaitStrategy.BLOCKING).build();
        var processing = new OrdersProcessingConfiguration(
                OrdersProcessingConfiguration.RiskProcessingMode.FULL_PER_CURRENCY,
                OrdersProcessingConfiguration.MarginTradingMode.MARGIN_TRADING_DISABLED);
        var configuration = ExchangeConfiguration.defaultBuilder().performanceCfg(performance)
                .ordersProcessingCfg(processing).build();
        var results = new Results();
        var core = ExchangeCore.builder().resultsConsumer(results).exchangeConfiguration(configuration).build();
        core.startup();
        try {
            setUp(core.getApi(), flow);
            System.gc();
            var system = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);
            long cpuBefore = system.getProcessCpuTime(), began = System.nanoTime();
            core.getApi().submitCommandsSync(flow.commands);
            double wallS = (System.nanoTime() - began) / 1e9, cpuS = (system.getProcessCpuTime() - cpuBefore) / 1e9;
            if (results.refusal != null) {
                throw new IllegalStateException("a command was refused with " + results.refusal);
            }
            return String.format(Locale.ROOT, "{\"messages\": %d, \"trades\": %d, \"wall_s\": %f, \"cpu_s\": %f}",
                    flow.commands.size(), results.trades, wallS, cpuS);
        } finally {
            core.shutdown();
        }
    }

    static void setUp(ExchangeApi api, Flow flow) {
        for (int instrument : flow.instruments) {
            var symbol = CoreSymbolSpecification.builder().symbolId(instrument).type(SymbolType.CURRENCY_EXCHANGE_PAIR)
                    .baseCurrency(instrument).quoteCurrency(QUOTE_CURRENCY).baseScaleK(1).quoteScaleK(1)
                    .makerFee(MAKER_FEE).takerFee(TAKER_FEE).build();
            api.submitBinaryDataAsync(new BatchAddSymbolsCommand(symbol)).join();
        }
        var commands = new ArrayList<ApiCommand>();
        flow.currencies.forEach((account, currencies) -> {
            commands.add(new ApiAddUser(account));
            currencies.forEach(currency -> commands.add(ApiAdjustUserBalance.builder().uid(account).currency(currency)
                    .amount(BALANCE).transactionId(commands.size()).build()));
        });
        api.submitCommandsSync(commands);
    }
}
