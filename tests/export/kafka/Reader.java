// Prints the committed records of topics with Kafka's own consumer: Reader BROKER TOPIC...
// Fails if a record is not in the partition that Kafka's own producer would choose for its key.

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.utils.Utils;

void main(String[] arguments) {
    Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0], "isolation.level", "read_committed", "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
        for (var topic : Arrays.copyOfRange(arguments, 1, arguments.length)) {
            var partitions = consumer.partitionsFor(topic).stream()
                    .map(each -> new TopicPartition(topic, each.partition()))
                    .toList();
            consumer.assign(partitions);
            var ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(each -> consumer.position(each) < ends.get(each))) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    int hash = Utils.toPositive(Utils.murmur2(Utils.utf8(record.key())));
                    if (record.partition() != hash % partitions.size()) {
                        throw new AssertionError("in the wrong partition: " + record);
                    }
                    IO.println(topic + "\t" + record.key() + "\t" + record.value());
                }
            }
        }
    }
}
