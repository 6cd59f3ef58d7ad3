// Uses sarama 1.38 with its default settings, which send OffsetCommit v1 and DescribeConfigs v0.
//
//	sarama BOOTSTRAP consume TOPIC COUNT   reads COUNT records in a group, prints their offsets and commits
//	sarama BOOTSTRAP topics                prints NAME:PARTITIONS:RETENTION_MS for each topic that sets retention.ms
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/Shopify/sarama"
)

const patience = 60 * time.Second

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 4 && args[1] == "consume":
		err = consume(args[0], args[2], args[3])
	case len(args) == 2 && args[1] == "topics":
		err = topics(args[0])
	default:
		err = errors.New("usage: sarama BOOTSTRAP consume TOPIC COUNT | sarama BOOTSTRAP topics")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type handler struct{ left int }

func (*handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println(message.Offset)
		session.MarkMessage(message, "")
		if h.left--; h.left == 0 {
			break
		}
	}
	return nil
}

func consume(bootstrap, topic, count string) error {
	left, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup([]string{bootstrap}, topic, config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	// The session commits the marked offsets when it ends.
	return errors.Join(group.Consume(ctx, []string{topic}, &handler{left}), ctx.Err(), group.Close())
}

func topics(bootstrap string) error {
	admin, err := sarama.NewClusterAdmin([]string{bootstrap}, sarama.NewConfig())
	if err != nil {
		return err
	}
	defer admin.Close()
	listed, err := admin.ListTopics()
	for name, topic := range listed {
		if retention := topic.ConfigEntries["retention.ms"]; retention != nil {
			fmt.Printf("%s:%d:%s\n", name, topic.NumPartitions, *retention)
		}
	}
	return err
}
