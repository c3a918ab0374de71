// Produces records with sarama's default settings, except for the codec: produce-lines BOOTSTRAP TOPIC.
// Each input line is a codec, a key and a value, separated by tabs. An empty value is a tombstone.
package main

import (
	"bufio"
	"log"
	"os"
	"strings"

	"github.com/IBM/sarama"
)

func main() {
	byCodec := map[string][]*sarama.ProducerMessage{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		fields := strings.Split(lines.Text(), "\t")
		message := &sarama.ProducerMessage{Topic: os.Args[2], Key: sarama.StringEncoder(fields[1])}
		if fields[2] != "" {
			message.Value = sarama.StringEncoder(fields[2])
		}
		byCodec[fields[0]] = append(byCodec[fields[0]], message)
	}
	check(lines.Err())
	for codec, messages := range byCodec {
		config := sarama.NewConfig()
		// A SyncProducer requires it.
		config.Producer.Return.Successes = true
		check(config.Producer.Compression.UnmarshalText([]byte(codec)))
		producer, err := sarama.NewSyncProducer(strings.Split(os.Args[1], ","), config)
		check(err)
		check(producer.SendMessages(messages))
		check(producer.Close())
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
