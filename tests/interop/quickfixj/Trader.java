import java.io.FileInputStream;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.util.concurrent.CountDownLatch;
import quickfix.ApplicationAdapter;
import quickfix.DefaultMessageFactory;
import quickfix.FieldNotFound;
import quickfix.FileLogFactory;
import quickfix.FileStoreFactory;
import quickfix.Message;
import quickfix.Session;
import quickfix.SessionID;
import quickfix.SessionSettings;
import quickfix.SocketInitiator;
import quickfix.field.ClOrdID;
import quickfix.field.ExecID;
import quickfix.field.ExecType;
import quickfix.field.MsgType;
import quickfix.field.OrdType;
import quickfix.field.OrderQty;
import quickfix.field.Price;
import quickfix.field.Side;
import quickfix.field.Symbol;
import quickfix.field.TimeInForce;
import quickfix.field.TransactTime;
import quickfix.fix44.NewOrderSingle;

/**
 * Buys one lot of ACME at a time through QuickFIX/J, whether it is connected or not.
 *
 * <p>Argument: the settings. Each line on standard input is a number of orders to send. Each message about an order is a
 * line on standard output: its type, its ClOrdID and, if it has one, its ExecID. The program logs out when standard input
 * ends.
 */
public final class Trader extends ApplicationAdapter {
  private static final int PAUSE_MS = 5;

  private final CountDownLatch loggedOn = new CountDownLatch(1);

  static void main(String[] arguments) throws Exception {
    SessionSettings settings = new SessionSettings(new FileInputStream(arguments[0]));
    Trader trader = new Trader();
    SocketInitiator initiator =
        new SocketInitiator(
            trader, new FileStoreFactory(settings), settings, new FileLogFactory(settings), new DefaultMessageFactory());
    initiator.start();
    trader.loggedOn.await();
    SessionID session = initiator.getSessions().getFirst();
    int sent = 0;
    for (String line = IO.readln(); line != null; line = IO.readln()) {
      for (int last = sent + Integer.parseInt(line); sent < last; Thread.sleep(PAUSE_MS)) {
        sent++;
        Session.sendToTarget(order("order-" + sent), session);
      }
    }
    initiator.stop();
  }

  private static Message order(String name) {
    LocalDateTime now = LocalDateTime.now(ZoneOffset.UTC);
    NewOrderSingle order =
        new NewOrderSingle(new ClOrdID(name), new Side(Side.BUY), new TransactTime(now), new OrdType(OrdType.LIMIT));
    order.set(new Symbol("ACME"));
    order.set(new OrderQty(1));
    order.set(new Price(99.95));
    order.set(new TimeInForce(TimeInForce.GOOD_TILL_CANCEL));
    return order;
  }

  @Override
  public void onLogon(SessionID session) {
    loggedOn.countDown();
  }

  @Override
  public void fromApp(Message message, SessionID session) throws FieldNotFound {
    String type = message.getHeader().getString(MsgType.FIELD);
    boolean isReport = type.equals(MsgType.EXECUTION_REPORT);
    IO.println(
        (isReport ? message.getString(ExecType.FIELD) : type)
            + " "
            + message.getString(ClOrdID.FIELD)
            + (isReport ? " " + message.getString(ExecID.FIELD) : ""));
  }

  @Override
  public void fromAdmin(Message message, SessionID session) throws FieldNotFound {
    if (message.getHeader().getString(MsgType.FIELD).equals(MsgType.REJECT)) {
      IO.println("REJECT " + message);
    }
  }

  @Override
  public void toAdmin(Message message, SessionID session) {
    // What QuickFIX/J does not accept from the gateway.
    try {
      if (message.getHeader().getString(MsgType.FIELD).equals(MsgType.REJECT)) {
        IO.println("REJECTS " + message);
      }
    } catch (FieldNotFound impossible) {
      throw new IllegalStateException(impossible);
    }
  }
}
