import java.time.LocalDateTime;
import java.time.ZoneOffset;
import quickfix.ApplicationAdapter;
import quickfix.DefaultMessageFactory;
import quickfix.FileLogFactory;
import quickfix.FileStoreFactory;
import quickfix.Message;
import quickfix.Session;
import quickfix.SessionID;
import quickfix.SessionSettings;
import quickfix.SocketInitiator;
import quickfix.field.MsgType;
import quickfix.field.TransactTime;

/**
 * Sends what it is told through QuickFIX/J, whether it is connected or not, and prints what its application sees.
 *
 * <p>It prints "ready", and reads the path of its settings. Each further line is a message, such as "D 11=a 55=ACME". It prints
 * "logon", "logout", each message that it gets, and "REJECTS" before a message with which the library rejects one.
 */
public final class Blotter extends ApplicationAdapter {
  static void main() throws Exception {
    DefaultMessageFactory messages = new DefaultMessageFactory();
    IO.println("ready");
    SessionSettings settings = new SessionSettings(IO.readln());
    SocketInitiator initiator =
        new SocketInitiator(new Blotter(), new FileStoreFactory(settings), settings, new FileLogFactory(settings), messages);
    initiator.start();
    for (String line = IO.readln(); line != null; line = IO.readln()) {
      String[] words = line.split("[ =]");
      Message message = new Message();
      message.getHeader().setField(new MsgType(words[0]));
      message.setField(new TransactTime(LocalDateTime.now(ZoneOffset.UTC)));
      for (int at = 1; at < words.length; at += 2) {
        message.setString(Integer.parseInt(words[at]), words[at + 1]);
      }
      Session.sendToTarget(message, initiator.getSessions().getFirst());
    }
    initiator.stop();
  }

  @Override
  public void onLogon(SessionID session) {
    IO.println("logon");
  }

  @Override
  public void onLogout(SessionID session) {
    IO.println("logout");
  }

  @Override
  public void fromApp(Message message, SessionID session) {
    IO.println(message);
  }

  @Override
  public void toAdmin(Message message, SessionID session) {
    if (message.toString().contains("\u000135=3\u0001")) {
      IO.println("REJECTS " + message);
    }
  }
}
