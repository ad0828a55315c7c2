// The flow of a venue through exchange-core, with its risk checks on.  Standard input has batches in the layout of
// docs/specifications/layout.md, each behind its size as a u32.  Prints the costs in one thread and in the pipeline, as
// JSON.

import com.lmax.disruptor.RingBuffer;
import com.sun.management.OperatingSystemMXBean;
import exchange.core2.core.ExchangeApi;
import exchange.core2.core.ExchangeCore;
import exchange.core2.core.common.*;
import exchange.core2.core.common.api.*;
import exchange.core2.core.common.api.binary.BatchAddSymbolsCommand;
import exchange.core2.core.common.cmd.*;
import exchange.core2.core.common.config.*;
import exchange.core2.core.processors.*;
import exchange.core2.core.processors.journaling.DummySerializationProcessor;
import java.lang.management.ManagementFactory;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.*;
import java.util.function.Supplier;

public class Driver {
    static final int HEADER_BYTES = 8, COMMAND_BYTES = 48;
    /** The base currency of an instrument has the instrument's number. */
    static final int QUOTE_CURRENCY = 0;
    static final long BALANCE = 1_000_000_000_000L;
    /** In units of the quote currency for each lot. */
    static final long MAKER_FEE = 3, TAKER_FEE = 10;
    /** Its settings for throughput, but no thread owns a core: there may be fewer cores than threads. */
    static final PerformanceConfiguration PERFORMANCE = PerformanceConfiguration.throughputPerformanceBuilder()
            .matchingEnginesNum(1).riskEnginesNum(1).threadFactory(Thread::new).waitStrategy(CoreWaitStrategy.YIELDING)
            .build();
    static final ExchangeConfiguration CONFIGURATION = ExchangeConfiguration.defaultBuilder().performanceCfg(PERFORMANCE)
            .ordersProcessingCfg(new OrdersProcessingConfiguration(
                    OrdersProcessingConfiguration.RiskProcessingMode.FULL_PER_CURRENCY,
                    OrdersProcessingConfiguration.MarginTradingMode.MARGIN_TRADING_DISABLED))
            .build();

    static void main() throws Exception {
        var input = ByteBuffer.wrap(System.in.readAllBytes()).order(ByteOrder.LITTLE_ENDIAN);
        var flow = new Flow();
        for (int at = 0; at < input.limit(); at += 4 + input.getInt(at)) {
            int batch = at + 4;
            for (int record = 0; record < input.getInt(batch + 4); record++) {
                flow.add(input.slice(batch + HEADER_BYTES + record * COMMAND_BYTES, COMMAND_BYTES).order(input.order()));
            }
        }
        System.out.printf("{\"in one thread\": %s, \"its pipeline\": %s}%n",
                measure(OneThread::new, flow), measure(Pipeline::new, flow));
    }

    /** What exchange-core can express.  Stops and icebergs become plain orders, and an amendment keeps its quantity. */
    static class Flow {
        final List<ApiCommand> commands = new ArrayList<>();
        final Set<Integer> instruments = new TreeSet<>();
        final Map<Integer, Set<Integer>> currencies = new TreeMap<>();
        final Map<Long, Long> orderIds = new HashMap<>();

        /** Orders are numbered as they come, which suits exchange-core's radix tree better than the hashes of texts. */
        long orderId(long clientId) {
            return orderIds.computeIfAbsent(clientId, _ -> orderIds.size() + 1L);
        }

        void add(ByteBuffer record) {
            int instrument = record.getInt(4), account = record.getInt(8);
            long id = record.getLong(16), target = record.getLong(24), price = record.getLong(32);
            switch (record.get(0)) {
                case 'D' -> {
                    instruments.add(instrument);
                    currencies.computeIfAbsent(account, _ -> new TreeSet<>(Set.of(QUOTE_CURRENCY))).add(instrument);
                    commands.add(ApiPlaceOrder.builder().uid(account).symbol(instrument).orderId(orderId(id))
                            .action(record.get(1) == 1 ? OrderAction.BID : OrderAction.ASK)
                            .orderType(record.get(2) >> 4 == 3 ? OrderType.IOC : OrderType.GTC)
                            // A bid can be moved only up to its reserve price.
                            .price(price).reservePrice(2 * price).size(record.getLong(40)).build());
                }
                case 'F' -> commands.add(new ApiCancelOrder(orderId(target), account, instrument));
                case 'G' -> commands.add(new ApiMoveOrder(orderId(target), price, account, instrument));
                default -> { }
            }
        }

        /** The instruments, the accounts, and balances that never run out. */
        List<ApiCommand> settings() {
            var settings = new ArrayList<ApiCommand>();
            for (int instrument : instruments) {
                var symbol = CoreSymbolSpecification.builder().symbolId(instrument)
                        .type(SymbolType.CURRENCY_EXCHANGE_PAIR).baseCurrency(instrument).quoteCurrency(QUOTE_CURRENCY)
                        .baseScaleK(1).quoteScaleK(1).makerFee(MAKER_FEE).takerFee(TAKER_FEE).build();
                settings.add(new ApiBinaryDataCommand(instrument, new BatchAddSymbolsCommand(symbol)));
            }
            currencies.forEach((account, own) -> {
                settings.add(new ApiAddUser(account));
                own.forEach(currency -> settings.add(ApiAdjustUserBalance.builder().uid(account).currency(currency)
                        .amount(BALANCE).transactionId(settings.size()).build()));
            });
            return settings;
        }
    }

    /** A new exchange, and the counts of its results. */
    abstract static class Exchange implements AutoCloseable {
        long trades;
        CommandResultCode refusal;

        /** Returns when all commands have their results. */
        abstract void execute(List<? extends ApiCommand> commands);

        void count(OrderCommand command, long sequence) {
            var code = command.resultCode;
            if (code.getCode() < 0 && code != CommandResultCode.MATCHING_UNKNOWN_ORDER_ID) {
                refusal = code;
            }
            for (var event = command.matcherEvent; event != null; event = event.nextEvent) {
                trades += event.eventType == MatcherEventType.TRADE ? 1 : 0;
            }
        }

        @Override
        public void close() { }
    }

    /** As exchange-core is meant to run: each stage has a thread. */
    static class Pipeline extends Exchange {
        final ExchangeCore core = new ExchangeCore(this::count, CONFIGURATION);

        Pipeline() {
            core.startup();
        }

        @Override
        void execute(List<? extends ApiCommand> commands) {
            core.getApi().submitCommandsSync(commands.stream());
        }

        @Override
        public void close() {
            core.shutdown();
        }
    }

    /** The same stages one after the other, which spares them the waiting for each other. */
    static class OneThread extends Exchange {
        final RingBuffer<OrderCommand> ring = RingBuffer.createSingleProducer(OrderCommand::new, 1024);
        final ExchangeApi api = new ExchangeApi(ring, PERFORMANCE.getBinaryCommandsLz4CompressorFactory().get());
        final SharedPool pool = new SharedPool(64, 16, 1);
        final RiskEngine risk = new RiskEngine(0, 1, DummySerializationProcessor.INSTANCE, pool, CONFIGURATION);
        final MatchingEngineRouter matching = new MatchingEngineRouter(
                0, 1, DummySerializationProcessor.INSTANCE, PERFORMANCE.getOrderBookFactory(), pool, CONFIGURATION);
        long next;

        @Override
        void execute(List<? extends ApiCommand> commands) {
            for (var each : commands) {
                api.submitCommand(each);
                for (; next <= ring.getCursor(); next++) {
                    var command = ring.get(next);
                    command.matcherEvent = null;
                    risk.preProcessCommand(next, command);
                    matching.processOrder(next, command);
                    risk.handlerRiskRelease(next, command);
                    count(command, next);
                }
            }
        }
    }

    /** What the flow costs in a new exchange.  Its first half has gone through another one, for the JVM's compiler. */
    static String measure(Supplier<Exchange> exchanges, Flow flow) {
        try (var exchange = exchanges.get()) {
            exchange.execute(flow.settings());
            exchange.execute(flow.commands.subList(0, flow.commands.size() / 2));
        }
        try (var exchange = exchanges.get()) {
            exchange.execute(flow.settings());
            System.gc();
            var system = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);
            long cpuBefore = system.getProcessCpuTime(), began = System.nanoTime();
            exchange.execute(flow.commands);
            double wallS = (System.nanoTime() - began) / 1e9, cpuS = (system.getProcessCpuTime() - cpuBefore) / 1e9;
            if (exchange.refusal != null) {
                throw new IllegalStateException("a command was refused with " + exchange.refusal);
            }
            // The CPU time of a process is counted in ticks, so that of a tiny flow can be 0.
            return String.format(Locale.ROOT, "{\"messages\": %d, \"trades\": %d, \"wall_s\": %f, \"cpu_s\": %f}",
                    flow.commands.size(), exchange.trades, wallS, cpuS > 0 ? cpuS : wallS);
        }
    }
}
