// Consumers for bench/zones/traffic.py: franz-go or sarama, and then the arguments of bench/zones/client.py.
package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/Shopify/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "zones"

var values = make(chan []byte, 1000)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func withFranz(brokers []string, zone, group string) {
	ready := func(context.Context, *kgo.Client, map[string][]int32) { fmt.Println("ready") }
	client := must(kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.Rack(zone), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.OnPartitionsAssigned(ready)))
	for {
		client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) { values <- record.Value })
	}
}

type handler struct{}

func (handler) Setup(sarama.ConsumerGroupSession) error   { fmt.Println("ready"); return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (handler) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		values <- message.Value
	}
	return nil
}

func withSarama(brokers []string, zone, group string) {
	config := sarama.NewConfig()
	config.Version, config.RackID, config.Consumer.Offsets.Initial = sarama.V2_8_0_0, zone, sarama.OffsetOldest
	log.Fatal(must(sarama.NewConsumerGroup(brokers, group, config)).Consume(context.Background(), []string{topic}, handler{}))
}

func main() {
	consume := map[string]func([]string, string, string){"franz-go": withFranz, "sarama": withSarama}[os.Args[1]]
	go consume(strings.Split(os.Args[3], ","), os.Args[4], os.Args[5])
	var checksum uint64
	for range must(strconv.Atoi(os.Args[6])) {
		checksum += uint64(crc32.ChecksumIEEE(<-values))
	}
	fmt.Println(checksum)
}
