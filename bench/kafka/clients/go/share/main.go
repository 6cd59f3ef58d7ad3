// franz-go's share consumer for share_clients.py, which describes the commands.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type consumer struct {
	client *kgo.Client
	polled []*kgo.Record
	failed chan error
}

var consumers = map[string]*consumer{}

func main() {
	input := bufio.NewScanner(os.Stdin)
	input.Buffer(nil, 1<<20)
	for input.Scan() {
		if result, err := run(strings.Fields(input.Text())); err != nil {
			fmt.Println("error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok" + result)
		}
	}
}

func run(words []string) (string, error) {
	c := consumers[words[1]]
	switch words[0] {
	case "open":
		return "", open(words[1], words[2], words[3], words[4], words[5])
	case "poll":
		return c.poll()
	case "ack":
		return "", c.acknowledge(words[2])
	case "close":
		c.client.Close()
		return "", nil
	}
	return "", fmt.Errorf("unknown command %q", words[0])
}

func open(name, bootstrap, group, topic, recordsMax string) error {
	most, err := strconv.Atoi(recordsMax)
	if err != nil {
		return err
	}
	c := &consumer{failed: make(chan error, 1)}
	acknowledged := func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, result := range results {
			if result.Err != nil {
				select {
				case c.failed <- result.Err:
				default:
				}
			}
		}
	}
	consumers[name] = c
	c.client, err = kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
		kgo.ShareMaxRecords(int32(most)), kgo.ShareAckCallback(acknowledged), kgo.FetchMaxWait(200*time.Millisecond))
	return err
}

func (c *consumer) poll() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	fetches := c.client.PollFetches(ctx)
	if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return "", err
	}
	c.polled = fetches.Records()
	var result strings.Builder
	for _, r := range c.polled {
		fmt.Fprintf(&result, " %d:%d:%d:%x", r.Partition, r.Offset, r.DeliveryCount(), r.Value)
	}
	return result.String(), nil
}

func (c *consumer) acknowledge(types string) error {
	for index, r := range c.polled {
		r.Ack(kgo.AckStatus(types[index] - '0'))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := c.client.FlushAcks(ctx); err != nil {
		return err
	}
	select {
	case err := <-c.failed:
		return err
	default:
		return nil
	}
}
