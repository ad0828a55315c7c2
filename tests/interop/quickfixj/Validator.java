import java.io.BufferedReader;
import java.io.InputStreamReader;
import quickfix.DataDictionary;
import quickfix.Message;

/** Checks each line of standard input as a session of QuickFIX/J checks a message, and prints "valid" or the mistake. */
public final class Validator {
  public static void main(String[] arguments) throws Exception {
    DataDictionary older = new DataDictionary("FIX42.xml"), newer = new DataDictionary("FIX44.xml");
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      DataDictionary dictionary = line.startsWith("8=FIX.4.2") ? older : newer;
      try {
        dictionary.validate(new Message(line, dictionary, true));
        System.out.println("valid");
      } catch (Exception mistake) {
        System.out.println(mistake + " in " + line.replace('\u0001', '|'));
      }
    }
  }
}
