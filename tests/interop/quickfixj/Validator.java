// Checks each line of standard input as a session of QuickFIX/J checks a message, and prints "valid" or the mistake.

import quickfix.DataDictionary;
import quickfix.Message;
import quickfix.ValidationSettings;

void main() throws Exception {
  DataDictionary older = new DataDictionary("FIX42.xml"), newer = new DataDictionary("FIX44.xml");
  ValidationSettings settings = new ValidationSettings();
  for (String line = IO.readln(); line != null; line = IO.readln()) {
    DataDictionary dictionary = line.startsWith("8=FIX.4.2") ? older : newer;
    try {
      dictionary.validate(new Message(line, dictionary, settings, true), settings);
      IO.println("valid");
    } catch (Exception mistake) {
      IO.println(mistake + " in " + line.replace('\u0001', '|'));
    }
  }
}
