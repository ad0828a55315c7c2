import java.io.BufferedReader;
import java.io.InputStreamReader;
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
  public static void main(String[] arguments) throws Exception {
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    DefaultMessageFactory messages = new DefaultMessageFactory();
    System.out.println("ready");
    SessionSettings settings = new SessionSettings(lines.readLine());
    SocketInitiator initiator =
        new SocketInitiator(new Blotter(), new FileStoreFactory(settings), settings, new FileLogFactory(settings), messages);
    initiator.start();
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      String[] words = line.split("[ =]");
      Message message = new Message();
      message.getHeader().setField(new MsgType(words[0]));
      message.setField(new TransactTime(LocalDateTime.now(ZoneOffset.UTC)));
      for (int at = 1; at < words.length; at += 2) {
        message.setString(Integer.parseInt(words[at]), words[at + 1]);
      }
      Session.sendToTarget(message, initiator.getSessions().get(0));
    }
    initiator.stop();
  }

  @Override
  public void onLogon(SessionID session) {
    System.out.println("logon");
  }

  @Override
  public void onLogout(SessionID session) {
    System.out.println("logout");
  }

  @Override
  public void fromApp(Message message, SessionID session) {
    System.out.println(message);
  }

  @Override
  public void toAdmin(Message message, SessionID session) {
    if (message.toString().contains("\u000135=3\u0001")) {
      System.out.println("REJECTS " + message);
    }
  }
}
