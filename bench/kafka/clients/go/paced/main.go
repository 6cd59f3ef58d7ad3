// Produces 1 KB records round robin at a fixed rate with franz-go, consumes them, and prints the figures as JSON.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	broker := flag.String("broker", "", "bootstrap server")
	topic := flag.String("topic", "", "an empty topic")
	partitions := flag.Int("partitions", 1, "of the topic")
	rate := flag.Int("rate", 5000, "records per second")
	seconds := flag.Int("seconds", 12, "duration")
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	producer, err := kgo.NewClient(kgo.SeedBrokers(*broker), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	check(err)
	value := make([]byte, 1000)
	send := func(count int) []float64 {
		latencies, began := make([]float64, count), time.Now()
		for n := range count {
			due := began.Add(time.Duration(n) * time.Second / time.Duration(*rate))
			time.Sleep(time.Until(due))
			record := &kgo.Record{Topic: *topic, Partition: int32(n % *partitions), Value: value}
			producer.Produce(ctx, record, func(_ *kgo.Record, err error) {
				check(err)
				latencies[n] = time.Since(due).Seconds() * 1e3
			})
		}
		check(producer.Flush(ctx))
		slices.Sort(latencies)
		return latencies
	}
	// Opens a segment in each partition.
	send(*partitions)
	latencies := send(*rate * *seconds)
	producer.Close()

	total, began := *partitions+len(latencies), time.Now()
	consumer, err := kgo.NewClient(kgo.SeedBrokers(*broker), kgo.ConsumeTopics(*topic))
	check(err)
	defer consumer.Close()
	for left := total; left > 0; {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		left -= fetches.NumRecords()
	}
	fmt.Printf(`{"p50_ms": %.1f, "p99_ms": %.1f, "consume_mb_s": %.0f}`+"\n",
		latencies[len(latencies)/2], latencies[len(latencies)*99/100], float64(total)/1e3/time.Since(began).Seconds())
}
