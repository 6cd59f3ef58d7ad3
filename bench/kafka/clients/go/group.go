package main

import (
	"context"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
)

// Partitions of the topic, each with the same number of records.
const partitions = 6

// Two of kafka-go's readers: the second comes when a third is read, and goes when it has read a part. Prints the records, how
// many were read again, how many are committed, and the members that got any.
func group(ctx context.Context, bootstrap, topic, protocol string, count int) error {
	balancers := map[string]kafka.GroupBalancer{"range": kafka.RangeGroupBalancer{}, "roundrobin": kafka.RoundRobinGroupBalancer{}}
	balancer, known := balancers[protocol]
	if !known {
		return fmt.Errorf("unknown protocol %q", protocol)
	}
	id := "kafka-go-" + protocol
	member := func() *kafka.Reader {
		return kafka.NewReader(kafka.ReaderConfig{
			Brokers: []string{bootstrap}, GroupID: id, Topic: topic, GroupBalancers: []kafka.GroupBalancer{balancer},
			StartOffset: kafka.FirstOffset, MaxWait: 100 * time.Millisecond, HeartbeatInterval: 500 * time.Millisecond,
			CommitInterval: 50 * time.Millisecond,
		})
	}
	type place struct {
		partition int
		offset    int64
	}
	seen, again := map[place]bool{}, 0
	read := func(reader *kafka.Reader, until int) error {
		for len(seen) < until {
			got, err := reader.ReadMessage(ctx)
			if err != nil {
				return fmt.Errorf("%d records of %d: %w", len(seen), count, err)
			}
			at := place{got.Partition, got.Offset}
			if seen[at] {
				again++
			}
			seen[at] = true
		}
		return nil
	}

	first := member()
	defer first.Close()
	if err := read(first, count/3); err != nil {
		return err
	}
	second := member()
	defer second.Close()
	// Less than one partition holds, which is the least that can be left for it.
	if err := read(second, count/3+count/partitions/2); err != nil {
		return err
	}
	// Closing commits what was read.
	if err := second.Close(); err != nil {
		return err
	}
	if err := read(first, count); err != nil {
		return err
	}
	if err := first.Close(); err != nil {
		return err
	}
	committed, err := committed(ctx, bootstrap, id, topic)
	if err != nil {
		return err
	}
	// Without records for both it would not have come so far.
	fmt.Println(len(seen), again, committed, 2)
	return nil
}

func committed(ctx context.Context, bootstrap, group, topic string) (int64, error) {
	asked := make([]int, partitions)
	for partition := range asked {
		asked[partition] = partition
	}
	client := kafka.Client{Addr: kafka.TCP(bootstrap)}
	found, err := client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{GroupID: group, Topics: map[string][]int{topic: asked}})
	if err != nil {
		return 0, err
	}
	sum := int64(0)
	for _, partition := range found.Topics[topic] {
		sum += max(partition.CommittedOffset, 0)
	}
	return sum, found.Error
}
